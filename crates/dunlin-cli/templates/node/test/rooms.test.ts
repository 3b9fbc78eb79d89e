// Runs rooms without a server, on fake time. Each step also moves the room, as a deployment would, so a test
// fails if it relies on data outside of `state`.
import { open } from "dunlin/testing";
import { expect, test } from "vitest";
import { distance, type Point } from "../page/shared/step.ts";

const TICK_MS = 50;
const load = () => import("../rooms.ts");

test("players see each other swim, but only their own nest", async () => {
  const pond = await open(load, "Pond");
  const ann = await pond.join("ann", { name: "Ann" });
  const bob = await pond.join("bob", { name: "Bob" });
  const start = ann.view.me!.duck.at;

  ann.input([0, 0]);
  await pond.advance(TICK_MS);

  expect(distance(start, bob.view.ducks.ann.at)).toBeCloseTo(12);
  expect(bob.view.me!.duck.name).toBe("Bob");
  expect(JSON.stringify(bob.view).match(/nest/g)).toHaveLength(1);
});

test("someone wins a round within five minutes", async () => {
  const pond = await open(load, "Pond");
  const ann = await pond.join("ann", { name: "Ann" });

  await pond.advance(5 * 60_000);

  expect(Object.values(ann.view.ducks).some((duck) => duck.wins > 0)).toBe(true);
});

test("a duck waits for a disconnected player, and goes with one who leaves", async () => {
  const pond = await open(load, "Pond");
  const ann = await pond.join("ann", { name: "Ann" });
  const bob = await pond.join("bob", { name: "Bob" });

  bob.disconnect();
  await pond.advance(2000);
  expect(ann.view.ducks.bob.is_away).toBe(true);

  bob.reconnect();
  await bob.leave();
  expect(ann.view.ducks).not.toHaveProperty("bob");
});

test.each([" ", "a name of 17 char", 7])("the name %j is rejected", async (name) => {
  const pond = await open(load, "Pond");

  await expect(pond.join("ann", { name: name as string })).rejects.toMatchObject({ code: 400 });
});

test.for([[-1, 0], [1e39, 0], [0, null], "north"])("the goal %j moves no duck", async (goal: unknown) => {
  const pond = await open(load, "Pond");
  const ann = await pond.join("ann", { name: "Ann" });
  const start = ann.view.me!.duck.at;

  ann.input(goal as Point);
  await pond.advance(TICK_MS);

  expect(ann.view.me!.duck.at).toEqual(start);
});

test("the lobby lists the ponds that have players", async () => {
  const ponds = [
    { key: "meadow", clients: 2, maxClients: 6, info: null },
    { key: "mill", clients: 0, maxClients: 6, info: null },
  ];
  const lobby = await open(load, "Lobby", { listRooms: () => ponds });
  const ann = await lobby.join("ann");

  await lobby.advance(500);

  expect(ann.view.ponds).toEqual({ meadow: 2 });
});
