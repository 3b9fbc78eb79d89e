// Runs the rooms of docs/typescript-rooms.md and its recipes, with a move after each step.
import { ApiError, rooms } from "dunlin";
import { open, serve } from "dunlin/testing";
import { expect, test, vi } from "vitest";
import { archive, ban, challenge, profile, replay } from "../accounts.ts";
import { sessionLogin, userOf } from "../sessions.ts";

test("a chat greets, relays, lists and kicks", async () => {
  const chat = await open(() => import("../chat.ts"), "Chat", { key: "pond" });
  const ann = await chat.join("ann", {}, { claims: { role: "moderator" } });
  const bob = await chat.join("bob");

  await ann.request("say", "hello");
  await expect(ann.request("say", "x".repeat(201))).rejects.toMatchObject({ code: 400, reason: "bad_text" });
  await expect(bob.request("kick", ann.sessionId)).rejects.toMatchObject({ code: 403 });
  expect(bob.view.lines).toEqual(["hello"]);
  expect(bob.events.map(({ data }) => data)).toEqual(["1 others are in pond", { from: "ann" }]);

  bob.disconnect();
  expect(await ann.request("who")).toMatchObject([{ isConnected: true }, { userId: "bob", isConnected: false }]);
  await ann.request("kick", bob.sessionId);
  expect(ann.events.slice(1)).toEqual([{ name: "left", data: { user: "bob", why: "removed" } }]);
});

test("the login reads a session, and passes ordinary requests on", () => {
  const request = { session: { userId: "ann", role: "moderator" } };
  expect(userOf(request)).toEqual({ userId: "ann", claims: { role: "moderator" } });

  const next = vi.fn();
  sessionLogin()(request, {}, next);
  expect(next).toHaveBeenCalledOnce();
});

test("a radio relays bytes, and nothing else", async () => {
  const radio = await open(() => import("../radio.ts"), "Radio");
  const ann = await radio.join("ann");
  const bob = await radio.join("bob");

  await ann.request("speak", Uint8Array.of(55));
  await expect(ann.request("speak", [55] as never)).rejects.toMatchObject({ code: 400 });
  expect(bob.events).toEqual([{ name: "heard", data: { from: "ann", sound: Uint8Array.of(55) } }]);
});

test("a club admits only the tickets that its backend knows", async () => {
  vi.stubEnv("SCRIPT_PROFILES_URL", "http://profiles.test/me");
  const fetch = vi.fn().mockResolvedValueOnce(Response.json({ name: "Ann" })).mockResolvedValue(new Response("", { status: 401 }));
  vi.stubGlobal("fetch", fetch);
  const club = await open(() => import("../club.ts"), "Club");

  expect((await club.join("ann", { ticket: "good" })).joined).toBe("Hello, Ann");
  expect(fetch).toHaveBeenCalledWith("http://profiles.test/me", { headers: { authorization: "Bearer good" } });
  await expect(club.join("bob", { ticket: "bad" })).rejects.toMatchObject({ code: 403 });
  vi.unstubAllGlobals();
});

test("a hero keeps its methods, weapon and room, and shows only its level", async () => {
  const dungeon = await open(() => import("../dungeon.ts"), "Dungeon");
  const ann = await dungeon.join("ann");

  await ann.request("attack");
  await ann.request("attack");

  expect(ann.events.map(({ data }) => data)).toEqual([2, 4]);
  expect(ann.view).toEqual({ heroes: { ann: { level: 3 } }, joinedAt: expect.stringMatching(/Z$/) });
  expect(dungeon.warnings).toEqual([]);
});

test("a chess game keeps its history", async () => {
  const board = await open(() => import("../board.ts"), "Board");
  const ann = await board.join("ann");

  for (const move of ["e4", "e5"]) await ann.request("move", move);
  await expect(ann.request("move", "e5")).rejects.toMatchObject({ code: 400 });

  expect(board.state.game.history()).toEqual(["e4", "e5"]);
});

test("a puck keeps its speed", async () => {
  const rink = await open(() => import("../rink.ts"), "Rink");
  const ann = await rink.join("ann");

  ann.input(1);
  await rink.advance(1000);
  await rink.advance(1000);

  expect(ann.view.x).toBeCloseTo(2);
});

test("a quiz blocks each user separately, repeats its timer until it's canceled, and ends", async () => {
  const quiz = await open(() => import("../quiz.ts"), "Quiz");
  const ann = await quiz.join("ann");
  const bob = await quiz.join("bob");

  await ann.request("buzz");
  await bob.request("buzz");
  await expect(ann.request("buzz")).rejects.toMatchObject({ code: 429 });
  await quiz.advance(21_000);
  expect(await ann.request("buzz")).toBe(1000);
  expect(ann.view).toEqual({ question: 2, due: 40_000 });

  await ann.request("pause");
  await quiz.advance(279_000);
  expect(ann.view).toEqual({ question: 2, due: null });
  expect(quiz.hasEnded).toBe(true);
});

test("a standoff ends only if a player stays away", async () => {
  const standoff = await open(() => import("../standoff.ts"), "Standoff");
  const ann = await standoff.join("ann");
  const bob = await standoff.join("bob");

  bob.disconnect();
  await standoff.advance(50_000);
  expect(ann.view.away).toEqual(["bob"]);
  await bob.reconnect();
  await standoff.advance(50_000);
  expect([ann.view.away, standoff.hasEnded]).toEqual([[], false]);

  bob.disconnect();
  await standoff.advance(51_000);
  expect(standoff.hasEnded).toBe(true);
});

test("a standoff's clock outlasts a seat, and stops if the player joins again", async () => {
  for (const returns of [true, false]) {
    const standoff = await open(() => import("../standoff.ts"), "Standoff", { resumeGrace: 30_000 });
    await standoff.join("ann");
    const bob = await standoff.join("bob");

    bob.disconnect();
    await standoff.advance(36_000);
    expect([bob.isMember, standoff.hasEnded]).toEqual([false, false]);
    if (returns) await standoff.join("bob");
    await standoff.advance(15_000);
    expect(standoff.hasEnded).toBe(!returns);
  }
});

test("a player who leaves a standoff forfeits, unless they return or have another tab", async () => {
  const standoff = await open(() => import("../standoff.ts"), "Standoff");
  await expect(standoff.join(undefined)).rejects.toMatchObject({ code: 401 });
  await standoff.join("ann");
  await (await standoff.join("ann")).leave();
  await (await standoff.join("bob")).leave();
  await standoff.advance(49_000);

  const bob = await standoff.join("bob");
  await standoff.advance(60_000);
  expect(standoff.hasEnded).toBe(false);

  await bob.leave();
  await standoff.advance(50_000);
  expect(standoff.hasEnded).toBe(true);
});

test("a table has its mode's size until it's locked and hidden", async () => {
  const table = await open(() => import("../table.ts"), "Table", { options: { mode: "duo" } });
  const ann = await table.join("ann");
  expect([table.info, table.maxClients]).toEqual([{ mode: "duo" }, 2]);

  await ann.request("start");

  await expect(table.join("bob")).rejects.toMatchObject({ reason: "full" });
  expect(table.isListed).toBe(false);
});

test("a league opens and lists matches, and trusts only their reports", async () => {
  const server = await serve(() => import("../league.ts"), { call: () => 1200 });
  const ann = await (await server.open("League", { key: "north" })).join("ann");
  const [free, full] = [await ann.request("open"), await ann.request("open")];
  await rooms.create("Match", { league: "south" });
  const [bob] = await Promise.all(["bob", "cid"].map((name) => server.room("Match", full).join(name)));

  expect(await ann.request("vacancies")).toEqual([free]);
  expect([await ann.request("rating"), await ann.request("arenas")]).toEqual([1200, []]);
  await expect(ann.request("report" as never, "forged" as never)).rejects.toMatchObject({ code: 404 });
  await bob.request("resign");
  expect(ann.events).toEqual([{ name: "finished", data: full }]);
});

test("routes open, find and read postal games, and ban a player", async () => {
  const server = await serve(() => import("../postal.ts"), { channels: ["games"], call: () => 1200 });
  for (const key of ["b", "a"]) await challenge(key, ["ann", "bob"]);
  const game = server.room("Postal", "a");
  const bob = await game.join("bob");

  await expect(game.join("eve")).rejects.toMatchObject({ code: 403 });
  await expect(bob.request("move", "e5")).rejects.toMatchObject({ code: 409 });
  await bob.request("think");
  expect(server.published("games:a")).toEqual([{ name: "thinking", data: "bob" }]);
  expect([await archive(), await archive("a"), await replay("c")]).toEqual([["a", "b"], ["b"], null]);
  await expect(replay("")).rejects.toThrow("can't be empty");
  expect(await profile("bob")).toEqual({ rating: 1200, isOnline: true, plays: ["Postal"] });

  await ban("bob");
  await server.settle();
  expect([bob.kickReason, bob.isMember]).toEqual(["banned", false]);
});

test("a match warns if its league is gone", async () => {
  const warn = vi.spyOn(console, "warn").mockImplementation(() => {});
  const call = () => Promise.reject(new ApiError(404, "no such room", "no_room"));
  const match = await open(() => import("../league.ts"), "Match", { options: { league: "north" }, call });
  const ann = await match.join("ann");

  await ann.request("resign");

  expect(warn).toHaveBeenCalledWith("cannot report a match", 404, "no_room");
});

test("a vault admits only those who know its first player's password", async () => {
  const vault = await open(() => import("../vault.ts"), "Vault");
  await vault.join("ann", { password: "sesame" });

  await expect(vault.join("eve", { password: "barley" })).rejects.toMatchObject({ code: 403, reason: "password" });
  await expect(vault.join("eve", { password: 7 as never })).rejects.toMatchObject({ code: 400 });
  expect((await vault.join("bob", { password: "sesame" })).isMember).toBe(true);
});

test("an island rounds its boat's position, and shows a new tree", async () => {
  const island = await open(() => import("../island.ts"), "Island");
  const ann = await island.join("ann");

  await ann.request("row");
  await ann.request("plant", { x: 1, y: 2 });

  expect(ann.view).toEqual({ boat: { x: 0.33, y: 0 }, trees: { 0: { x: 1, y: 2 } } });
});

test("a farm keeps its apples through a crash", async () => {
  const farm = await open(() => import("../farm.ts"), "Farm");
  const ann = await farm.join("ann");
  await ann.request("pick");

  await farm.crash();

  expect(await ann.request("pick")).toBe(2);
});

test("a zone loads a bag once, and saves it when its player leaves", async () => {
  const fetch = vi.fn(async (url: string, request?: RequestInit) => Response.json(request ? {} : ["rope"]));
  vi.stubGlobal("fetch", fetch);
  const zone = await open(() => import("../zone.ts"), "Zone");
  const firstTab = await zone.join("ann");
  const ann = await zone.join("ann");
  await firstTab.leave();
  expect(fetch).toHaveBeenCalledOnce();

  await ann.leave();

  expect(fetch.mock.calls.at(-1)?.[1]).toEqual({ method: "PUT", body: '["rope"]' });
  expect(zone.state.bags.size).toBe(0);
  vi.unstubAllGlobals();
});

test("a zone keeps a bag that it cannot save", async () => {
  const fetch = async (url: string, request?: RequestInit) => (request ? new Response(null, { status: 500 }) : Response.json(["rope"]));
  vi.stubGlobal("fetch", fetch);
  const zone = await open(() => import("../zone.ts"), "Zone");
  const ann = await zone.join("ann");

  await expect(ann.leave()).rejects.toThrow("cannot save a bag: 500");

  expect(zone.state.bags.get("ann")).toEqual(["rope"]);
  vi.unstubAllGlobals();
});

test("a shutdown waits for the report of an exception, and a rejected report is logged", async () => {
  const hooks = { env: { REPORTS_URL: "http://reports.test/" }, onError: vi.fn(), onShutdown: vi.fn() };
  let respond = (_: Response) => {};
  const fetch = vi.fn(() => new Promise<Response>((resolve) => (respond = resolve)));
  const warn = vi.spyOn(console, "warn").mockImplementation(() => {});
  vi.stubGlobal("fetch", fetch);
  vi.resetModules();
  vi.doMock("dunlin", () => hooks);
  await import("../reports.ts");
  vi.doUnmock("dunlin");

  hooks.onError.mock.calls[0][0](new Error("oops"), { handler: "onJoin" });
  const hasStopped = vi.fn();
  const stopping = hooks.onShutdown.mock.calls[0][0]().then(hasStopped);
  await new Promise((resolve) => setImmediate(resolve));
  expect(hasStopped).not.toHaveBeenCalled();

  respond(new Response(null, { status: 401 }));
  await stopping;
  expect(warn).toHaveBeenCalledWith("report rejected", 401);
  warn.mockRestore();
  expect(fetch).toHaveBeenCalledWith("http://reports.test/", { method: "POST", body: '{"error":"Error: oops","handler":"onJoin"}' });
  vi.unstubAllGlobals();
});

test("a ladder rates its players, and shows its teams to a spectator", async () => {
  const { Ladder } = await import("../ladder.ts");
  expect([{ rating: 7 }, {}].map((claims) => Ladder.ratingOf({ claims } as never))).toEqual([7, 1500]);

  const teams = [[{ userId: "ann", rating: 7 }, "bob"], ["cat", "dan"]];
  const ladder = await open(() => import("../ladder.ts"), "Ladder", { match: { mode: "doubles", teams } });
  const zoe = await ladder.watch("zoe");
  for (const user of ["ann", "bob", "cat", "dan"]) await ladder.join(user);
  expect(zoe.view.title).toBe("doubles: ann (7) and bob (0) against cat (0) and dan (0)");
});
