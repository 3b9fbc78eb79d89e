// A client's keys can't change the built-ins that all rooms on Node share, and packages still work with those.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { createProject, serve } from "./web-server.js";

const ROOMS = `import { createRequire } from "node:module";
import { inherits, inspect } from "node:util";
import { Room } from "dunlin";
const require = createRequire(import.meta.url);

const owners = [Object.prototype, Array.prototype, Function.prototype, Object, Array];
const members = () => owners.flatMap((owner) => Object.getOwnPropertyNames(owner).map((name) => name === "caller" || name === "arguments" || owner[name]));
let original;

/** What code that loads late may do with the built-ins. */
function override() {
  Object.assign = Object.assign || (() => {});
  function List() { this.length = 0; }
  inherits(List, Array);
  List.prototype.constructor = List;
  const list = new List();
  list.push("a");

  const [object, array, method, copy] = [{}, [], () => {}, {}];
  object.toString = array.push = method.call = () => "own";
  copy.__proto__ = array.__proto__;
  const join = require("call-bound")("Array.prototype.join");
  return [list.length, String(object), array.push(), method.call(), Object.keys(object), Object.getPrototypeOf(copy) === Array.prototype, join([1, 2]), inspect({ a: [1] })];
}

export class Game extends Room {
  onJoin() { original ??= members(); }
  messages = {
    set: (_, [table, first, second]) => void (table[first][second] = 1),
    sweep(_, path) {
      for (const table of [{}, []]) {
        const owner = path.reduce((outer, key) => outer?.[key], table);
        for (const name of Object.getOwnPropertyNames(owner ?? {})) {
          for (const value of [1, {}, () => {}]) try { owner[name] = value; } catch {}
          try { delete owner[name]; } catch {}
        }
      }
    },
    isIntact: () => members().length === original.length && members().every((member, index) => member === original[index]),
    override,
  };
}`;

/** @param {import("node:test").TestContext} t */
async function joinTwoRooms(t) {
  const server = await serve(t, createProject(t, { "rooms.js": ROOMS }), { main: "rooms.js" });
  const [ann, bob] = [server.connect({}), server.connect({})];
  await ann.ready();
  await ann.request("Game.join", "a");
  await bob.ready();
  await bob.request("Game.join", "b");
  return { server, ann, bob };
}

test("a client's key overwrites no built-in method, and the log names the cure", async (t) => {
  const { server, ann, bob } = await joinTwoRooms(t);

  await assert.rejects(ann.request("Game.set", [{}, "constructor", "keys"]), { code: 500 });
  assert.equal(await bob.request("Game.isIntact"), true);
  await server.run.printed(/cannot overwrite the built-in `keys`.*use a Map/);

  for (const path of [["__proto__"], ["constructor"], ["toString", "__proto__"]]) {
    await ann.request("Game.sweep", path);
    assert.equal(await bob.request("Game.isIntact"), true, String(path));
  }
});

test("packages that load late can override inherited methods, and extend Array", async (t) => {
  const { ann } = await joinTwoRooms(t);

  assert.deepEqual(await ann.request("Game.override"), [1, "own", "own", "own", ["toString"], true, "1,2", "{ a: [ 1 ] }"]);
});

test("V8 keeps its fast paths for the closed built-ins", () => {
  const code = `import { closeIntrinsics } from "${import.meta.resolve("../../js/node/intrinsics.js")}";
    closeIntrinsics();
    const areFast = [Object, Array, Function.prototype].every((owner) => %HasFastProperties(owner));
    console.log(areFast, %ArraySpeciesProtector(), %ArrayIteratorProtector(), %NoElementsProtector());`;

  const output = execFileSync(process.execPath, ["--allow-natives-syntax", "--input-type=module"], { input: code, encoding: "utf8" });
  assert.equal(output, "true true true true\n");
});

test("a client's key changes no class that a state can hold", async (t) => {
  const rooms = `import { Room } from "dunlin";
    class Unit { attack() { return 1; } }
    class Hero extends Unit {}
    export class Game extends Room {
      static known = { Hero };
      state = { hero: new Hero() };
      messages = {
        set: (_, [path, name]) => void (path.reduce((outer, key) => outer[key], this.state.hero)[name] = true),
        read: () => [new Hero().attack(), "isAdmin" in new Hero()],
      };
    }`;
  const server = await serve(t, createProject(t, { "rooms.js": rooms }), { main: "rooms.js" });
  const ann = server.connect({});
  await ann.ready();
  await ann.request("Game.join", "a");

  for (const path of [["__proto__"], ["__proto__", "__proto__"]]) {
    for (const name of ["isAdmin", "attack"]) await assert.rejects(ann.request("Game.set", [path, name]), { code: 500 });
  }
  assert.deepEqual(await ann.request("Game.read"), [1, false]);
});
