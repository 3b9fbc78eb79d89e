// The playground's API document has the types that a project writes out, and allows any value for the others.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Describer } from "../../js/describe/document.js";
import loadTypeScript from "../../vendor/typescript.min.js";

const ts = loadTypeScript();
const STRING = { type: "string" };
const NUMBER = { type: "number" };

const object = (properties, required = Object.keys(properties)) => ({ type: "object", properties, required });

/** Describes the service `Game`, whose script is /app/rooms.ts. */
function describe(files, service = {}, describer = new Describer(ts, (path) => files[path.replace("/app/", "")])) {
  const game = { name: "Game", parts: [], messages: [], modes: [], serverCreates: false, ...service };
  const names = ["join", "joinExisting", "create", "find", "inputs", ...game.messages].map((method) => `Game.${method}`);
  const routes = Object.fromEntries([...names, "Queue.wait"].map((name) => [name, { kind: "request", in: true }]));
  return describer.describe("/app/rooms.ts", { document: { routes, events: {}, rooms: {} }, services: [game] });
}

const game = (members, rest = "") => `${rest}\nexport class Game extends Room { ${members} }`;

function payloadOf(type, rest = "", files = {}) {
  const script = game(`messages = { go: (client: Client, data: ${type}) => {} };`, rest);
  return describe({ "rooms.ts": script, ...files }, { messages: ["go"] }).routes["Game.go"].in;
}

const TYPES = [
  ["readonly [x: number, y: number]", { type: "array", prefixItems: [NUMBER, NUMBER] }],
  ['"up" | -1 | true | null', { anyOf: [{ const: "up" }, { const: -1 }, { const: true }, { type: "null" }] }],
  ["{ a: string; __b?: Array<number> }", object({ a: STRING, __b: { type: "array", items: NUMBER } }, ["a"])],
  ["Record<string, number>", { type: "object", additionalProperties: NUMBER }],
  ["Partial<{ a: string }> & { b: number }", object({ a: STRING, b: NUMBER }, ["b"])],
  ['string & { brand: "id" }', STRING],
  ["Move", object({ id: STRING, to: NUMBER }), "interface Base { id: string } interface Move extends Base { to: number }"],
  ["Hand", { enum: [0, 5, 6] }, "enum Hand { Rock, Paper = 5, Scissors }"],
  ["Tree", object({ children: { type: "array", items: {} } }), "type Tree = { children: Tree[] };"],
  ["z.infer<typeof Move>", {}],
  ["Move", {}, 'import type { Move } from "a-package";'],
];
for (const [type, schema, rest = ""] of TYPES) {
  test(`a payload of ${type} has its schema, given \`${rest}\``, () => assert.deepEqual(payloadOf(type, rest), schema));
}

test("a name means what its own file imports, even through a cycle of exports", () => {
  const files = {
    "shared/index.ts": 'export * from "./index.ts"; export * from "../types.js";',
    "types.ts": "type Id = number; export type Card = { id: Id };",
  };
  assert.deepEqual(payloadOf("Own", 'import type { Card as Own } from "./shared"; type Id = string;', files), object({ id: NUMBER }));
});

test("types that double at each level give a small schema", () => {
  const levels = Array.from({ length: 40 }, (_, level) => `type T${level} = [T${level + 1}, T${level + 1}];`);
  assert(JSON.stringify(payloadOf("T0", levels.join(""))).length < 20_000);
});

test("a join takes the key and the options of all its hooks, also of a base class", () => {
  const script = `class Base extends Room { static onAuth(client: Client, options: { name: string }) {} }
    class Own extends Base { onCreate(options: { size?: number }) {} } export { Own as Game };`;
  const { routes, rooms } = describe({ "rooms.ts": script }, { parts: ["board"] });
  assert.deepEqual(routes["Game.join"].room, { target: "enter", field: "room" });
  assert.deepEqual(Object.keys(routes["Game.join"].in.properties), ["room", "name", "size"]);
  assert.deepEqual(Object.keys(routes["Game.joinExisting"].in.properties), ["room", "name"]);
  assert.deepEqual(routes["Game.create"].in, object({ name: STRING, size: NUMBER }, ["name"]));
  assert.deepEqual(rooms.Game.parts, { board: true });
});

test("a class that can't be read still has its key, and takes any other field", () => {
  const { routes } = describe({ "rooms.ts": "export const Game = makeRoom();" }, { messages: ["go"] });
  assert.deepEqual([routes["Game.join"].in.required, routes["Game.join"].in.additionalProperties], [["room"], true]);
  assert.deepEqual(routes["Game.go"].in, {});
});

test("a message has its doc comment, and no payload if its handler takes none", () => {
  const { routes } = describe({ "rooms.ts": game("messages = {\n/** Passes. */\npass(client: Client) {} };") }, { messages: ["pass"] });
  assert.deepEqual(routes["Game.pass"], { kind: "request", docs: "Passes.", in: { type: "null" }, room: { target: "member" } });
});

test("routes that reject every client are omitted, and the queue offers the modes", () => {
  const { routes } = describe({ "rooms.ts": game("") }, { serverCreates: true, modes: ["ranked"] });
  assert.deepEqual([routes["Game.create"], routes["Game.find"], routes["Game.join"].room.target], [undefined, undefined, "join"]);
  assert.deepEqual(routes["Queue.wait"].in.properties.mode, { enum: ["Game.ranked"] });
});

test("only a class that declares events must declare all of them", () => {
  const tick = 'onTick() { this.broadcast("tick"); users.push("ann", "mail"); list.push("a", "b"); }';
  assert.deepEqual(describe({ "rooms.ts": game(tick) }).events, { tick: true, mail: true });
  assert.deepEqual(describe({ "rooms.ts": game(`declare events: { over: string }; ${tick}`) }).events, { over: STRING, mail: true });
});

test("an edit of an imported type is read", () => {
  const files = { "rooms.ts": game("onInput(client: Client, key: Key) {}", 'import type { Key } from "./keys.ts";') };
  const describer = new Describer(ts, (path) => files[path.replace("/app/", "")]);
  for (const type of ["string", "number"]) {
    files["keys.ts"] = `export type Key = ${type};`;
    assert.deepEqual(describe(files, {}, describer).routes["Game.inputs"].in.properties.inputs.items, { type });
  }
});
