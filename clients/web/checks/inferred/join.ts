// join.ts: what `joinRoom` and its hooks accept and reject. It is checked, not run.
import { interpolate } from "@dunlin/client/predict";
import { useSyncStatus, useSynced } from "@dunlin/client/react";
import { useRoom } from "@dunlin/client/react-room";
import { joinRoom, watchRooms } from "@dunlin/client/room";
import type { Bare, Duel } from "./rooms.js";

/** Compiles only if the argument has exactly the type `T`, and so not `any`. */
declare function exactly<T>(): <U>(value: U, ...proof: (<V>() => V extends T ? 1 : 2) extends <V>() => V extends U ? 1 : 2 ? [] : [never]) => void;

const duel = await joinRoom<Duel>("Duel", { entered: (reply) => exactly<number>()(reply) }).ready();

// State.
duel.subscribe((view, status) => view && status.queue && exactly<string | null>()(view.name));
exactly<number | undefined>()(interpolate(duel, (view) => view.deck.size).frame(0));
// @ts-expect-error: the part is unknown.
duel.value?.heros;

// Messages.
exactly<readonly ("rock" | "paper")[]>()(await duel.request("pick", "rock", { timeout: 100 }));
exactly<null>()(await duel.request("resign"));
duel.notify("inputs", { first: 1, inputs: [{ x: 1 }] });
// @ts-expect-error: the message is unknown.
duel.request("pik", "rock");
// @ts-expect-error: the payload is wrong.
duel.request("pick", 7);
// @ts-expect-error: the payload is missing.
duel.notify("pick");
// @ts-expect-error: the class has no messages.
joinRoom<Bare>("Bare").request("pick");

// Events.
duel.on("over", ({ winners }) => exactly<readonly string[]>()(winners));
joinRoom<Bare>("Bare").on("anything", () => {});
// @ts-expect-error: the event is unknown.
duel.on("ovr", () => {});

// Options.
joinRoom<typeof Duel>("Duel", { create: true, data: { token: "t", color: "red", rounds: 3 } });
joinRoom<Duel>("Duel", { data: { token: "t" } });
// @ts-expect-error: `onAuth` needs a token.
joinRoom<typeof Duel>("Duel", { data: { color: "red" } });
// @ts-expect-error: the option is unknown.
joinRoom<typeof Duel>("Duel", { data: { token: "t", colr: "red" } });
// @ts-expect-error: the option has another type.
joinRoom<Duel>("Duel", { data: { color: 7 } });

// Without a class, anything goes.
joinRoom("Duel", { data: { a: 1 } }).request("anything");

// Lists and hooks.
exactly<string | undefined>()(watchRooms<{ mode: string }>("Duel").value?.rooms.a.info.mode);
const held = useRoom<Duel>("Duel", { client: null });
exactly<number | undefined>()(useSynced(held, (view) => view.deck.size));
exactly<number | undefined>()(useSyncStatus(held).queue?.waitedSecs);
