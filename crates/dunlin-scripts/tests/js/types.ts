// What the types of `dunlin/testing` accept and reject. This file is only compiled.

import { type Client, Room, synced } from "dunlin";
import { open } from "dunlin/testing";
import type { InferApi } from "../../../../clients/web/infer.js";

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
