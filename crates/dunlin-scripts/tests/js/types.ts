// What the types of `dunlin` and `dunlin/testing` accept and reject. This file is only compiled.

import { type ApiError, channels, type Client, Room, rooms, synced, users } from "dunlin";
import { open, serve } from "dunlin/testing";
import type { InferApi } from "../../../../clients/web/infer.js";
import { League, Match } from "./rooms/handles.ts";

type Rooms = InferApi<typeof import("./rooms/first.ts")>["rooms"];
const load = () => import("./rooms/first.ts");

const table = await open(load, "Table", { options: { stake: 2 } });
const ann = await table.join("ann", { password: "x", mood: "shy" }, { claims: { role: "host" } });
const bob = await (await open(load, "Race")).join("bob");
const saga = await (await open(load, "Saga")).move(() => import("./rooms/migrated.ts"));

(await ann.request("kick", "bob")) satisfies number;
(await table.call("resize", 1)) satisfies null;
(await ann.request("samples")).deck.left satisfies number;
(await ann.request("samples")).bytes satisfies Uint8Array;
ann.joined.hasKey satisfies boolean;
ann.view.samples.at satisfies string;
saga.state.hero.win() satisfies number;
bob.input(1);

// A test and a page see the same state.
declare const page: Rooms["Table"];
ann.view satisfies typeof page;
page satisfies typeof ann.view;

// `synced` keeps a part's type.
class Field extends Room {
  state = { trees: new Map<string, number>(), edits: 0 };
  sync = { trees: synced(() => this.state.trees, { version: () => this.state.edits, precision: 0.01 }) };
  syncPrivate = {
    name: synced((client: Client) => client.sessionId, { version: (client) => client.isConnected }),
    id: synced((client) => client.userId, { precision: "float32" }),
  };
}
const cat = await (await open(async () => ({ Field }), "Field")).join("cat");
cat.view.trees satisfies Record<string, number>;
cat.view.name satisfies string;
// @ts-expect-error: a version can't be an object
synced(() => 1, { version: () => ({}) });

// This is Node's `fetch`, not that of QuickJS.
(await fetch("")).arrayBuffer();

// @ts-expect-error: a wrong service
open(load, "Tabel");
// @ts-expect-error: a wrong option of `onCreate`
open(load, "Table", { options: { stake: "2" } });
// @ts-expect-error: a wrong option of `onAuth`
table.join("ann", { password: 1 });
// @ts-expect-error: a wrong message
ann.request("kik", "bob");
// @ts-expect-error: a wrong payload
ann.request("kick", 7);
// @ts-expect-error: a missing payload
ann.request("kick");
// @ts-expect-error: a wrong part
bob.view.stepz;
// @ts-expect-error: clients get no methods
ann.view.samples.player.win;
// @ts-expect-error: a wrong field
saga.state.heroes;
// @ts-expect-error: a wrong input
bob.input("far");
// @ts-expect-error: this room takes no inputs
ann.input(1);

// Handles take their types from the room's class.
const match = await rooms.create(Match, { league: "north", stake: 1 });
(await match.call("stake")) satisfies number;
(await match.call("raise", { by: 1 })).by satisfies readonly number[];
(await rooms.get(League, "north").call("report", { match: match.key, winner: "ann" })) satisfies null;
(await (await rooms.open(League, "north")).call("challenge", "bob")).stake satisfies number;
(await rooms.list(Match, { limit: 5 }))[0].info.league satisfies string;
(await rooms.list(League))[0].info.anything;
(await rooms.saved(Match)) satisfies string[];
(await users.rooms("ann", Match))[0].isConnected satisfies boolean;
(await channels.publish("news:all", "news", 1, { id: "1" })) satisfies string;
declare const failure: ApiError;
failure.status satisfies number;

// A name has no types.
(await (await rooms.create("Table", 7)).call("anything", [1])).anything;
(await rooms.open("Table", "a", { stake: 1 })).call("anything");

// @ts-expect-error: a missing option of `onCreate`
rooms.create(Match, { league: "north" });
// @ts-expect-error: no options at all
rooms.open(Match, "a");
// @ts-expect-error: a wrong message
match.call("rise", { by: 1 });
// @ts-expect-error: a wrong payload
match.call("raise", { by: "1" });
// @ts-expect-error: a missing payload
match.call("raise");
// @ts-expect-error: a wrong result
(await match.call("stake")) satisfies string;
// @ts-expect-error: a wrong field of the info
(await rooms.list(Match))[0].info.mode;
// @ts-expect-error: a wrong info
new Match().setInfo({ league: 1 });
// @ts-expect-error: a client may have no user
users.push(ann.userId, "news");

// Only the server sees server messages.
type Requests = InferApi<typeof import("./rooms/handles.ts")>["requests"];
"Match.stake" satisfies keyof Requests;
// @ts-expect-error: a page can't call one
"Match.raise" satisfies keyof Requests;
const served = (await serve(() => import("./rooms/handles.ts"))).room("Match", "a");
(await served.call("raise", { by: 1 })).stake satisfies number;
(await served.call("stake")) satisfies number;
// @ts-expect-error: nor can a test's client
(await served.join("ann")).request("raise", { by: 1 });
// @ts-expect-error: a wrong payload
served.call("raise", 1);
