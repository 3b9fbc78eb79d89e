// A grid of values and directions: each value arrives as specified, or causes an error that names its path. It runs
// with the web client against both engines, and in `dunlin/testing`. So do the names of other frameworks.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, describe, test } from "node:test";
import { Room } from "dunlin";
import { open } from "dunlin/testing";
import { sync } from "../../../../clients/web/sync.js";
import { Project } from "./project.js";
import { eventually } from "./real-node.js";
import { make, show } from "./rooms/courier.ts";

const SAME = Symbol("arrives unchanged");
const CYCLE = "((list) => (list.push(list), list))([])";

/** An expression, what a handler receives, and what a client sees. A pattern is an error's message. */
const VALUES = [
  [`{ b: [1.5, "😀\\\\", true, null], a: {} }`, SAME, SAME],
  [`[2 ** 53, 2 ** 60, 1e20, -1e300, 0.12345678901234568]`, SAME, SAME],
  [`JSON.parse('{"__proto__": 1, "toJSON": 2, "$": 3}')`, SAME, SAME],
  [`{ a: 1, b: undefined }`, `{ a: 1 }`, `{ a: 1 }`],
  [`Object.assign(Object.create(null), { a: 1 })`, SAME, SAME],
  [`-0`, `0`, `0`],
  [`"😀".slice(0, 1)`, `"\ufffd"`, `"\ufffd"`],

  [`Uint8Array.of(55)`, SAME, SAME],
  [`new Uint8Array(0)`, SAME, SAME],
  [`Uint8Array.of(0, 251, 255, 254, 0, 1).subarray(1, 5)`, SAME, SAME],
  [`[{ a: Uint8Array.of(1, 2) }, Uint8Array.of(1, 2, 3)]`, SAME, SAME],
  [`Uint8Array.of(1, 2).buffer`, `Uint8Array.of(1, 2)`, `Uint8Array.of(1, 2)`],
  [`{ $bytes: "AQID", more: 1 }`, SAME, SAME],
  [`{ $bytes: "no Base64" }`, SAME, SAME],
  [`{ $bytes: "AQID" }`, /the wire form of bytes/, /the wire form of bytes/],

  [`new Map([["a", Uint8Array.of(1)]])`, /Map: use .*fromEntries/, `{ a: Uint8Array.of(1) }`],
  [`new Map([[{}, 1]])`, /Map/, /a Map with a key .*\[\.\.\.map]/],
  [`new Map([[1, 1], ["1", 2]])`, /Map/, /keys are equal as text/],
  [`new Set([1])`, /Set: use .*\[\.\.\.set]/, `[1]`],
  [`new Date(0)`, /Date: use .*getTime/, `"1970-01-01T00:00:00.000Z"`],
  [`new Date(NaN)`, /Date/, /an invalid Date/],
  [`2n ** 64n`, /bigint: use/i, `"18446744073709551616"`],
  [`Float32Array.of(0.5)`, /Float32Array: use .*Uint8Array/, `[0.5]`],
  [`new Point()`, /Point: use .*plain object/, /Point: give its class a `toJSON`/],
  [`[undefined]`, /undefined: use null/, `[null]`],
  [`new Array(1)`, /undefined: use null/, `[null]`],

  [`NaN`, /NaN: use null/, /NaN: use null/],
  [`-Infinity`, /-Infinity: use null/, /-Infinity: use null/],
  [`new DataView(new ArrayBuffer(1))`, /DataView/, /DataView: use .*Uint8Array/],
  [`new RangeError("x")`, /RangeError/, /RangeError: use a plain object/],
  [`/x/`, /RegExp/, /RegExp/],
  [`new WeakMap()`, /WeakMap/, /WeakMap/],
  [`[Promise.resolve()]`, /Promise/, /Promise: `await` it/],
  [`() => {}`, /function/i, /function/],
  [`Symbol()`, /symbol/i, /symbol/],
  [CYCLE, /circular/, /\.0`, which is a circular reference/],
];

/** QuickJS lacks these. */
const NODE_VALUES = [
  [`Buffer.from([1, 2])`, `Uint8Array.of(1, 2)`, `Uint8Array.of(1, 2)`],
  [`new Blob(["x"])`, /Blob: use .*arrayBuffer/, /Blob: use .*arrayBuffer/],
];

/** Each way returns what has arrived, as `show` describes it, or the text of an error. */
const TO_HANDLERS = {
  request: async (room, source) => room.request("note", make(source)),
  notify: async (room, source) => {
    await room.notify("note", make(source));
    return room.takeLast();
  },
  input: async (room, source) => {
    room.input(make(source));
    return room.takeLast();
  },
  join: (room, source) => room.join({ extra: make(source) }),
  ...Object.fromEntries(["call", "setTimer", "setDeadline", "setTurnDeadline"].map((way) => [way, pass(way, "takeLast")])),
};

const TO_CLIENTS = {
  response: (room, source) => room.respond("respond", source).then(show),
  "response to a room": (room, source) => room.respond("relay", source),
  send: pass("send", "takeEvent"),
  broadcast: pass("broadcast", "takeEvent"),
  setInfo: pass("setInfo", "takeInfo"),
};

function pass(way, take) {
  return async (room, source, expected) => {
    const outcome = await room.request("pass", [way, source]);
    return outcome === "done" ? room[take](expected) : outcome;
  };
}

/** Inputs and infos are stored as values, which sorts their keys. */
const sorted = (text) => [...text].sort().join("");

async function check(room, name, way, source, expected) {
  // A server rejects this key from a client, which tests/scripts/payloads.rs checks.
  if (source.includes("__proto__") && ["request", "notify", "input", "join"].includes(name)) return;

  for (const wrap of [(text) => text, (text) => `{ at: [${text}] }`]) {
    const wanted = expected instanceof RegExp ? undefined : show(make(wrap(expected === SAME ? source : expected)));
    const outcome = await way(room, wrap(source), wanted).catch((error) => `${error.message} ${error.logged ?? ""}`);
    const label = `${name} of ${wrap(source)}: ${outcome}`;

    if (wanted === undefined) {
      assert.match(outcome, expected, label);
      assert.match(outcome, wrap("") ? /cannot send `?\w+[\w.]*\.at\.0/ : /cannot send/, label);
    } else if (name === "input" || name === "setInfo") {
      assert.equal(sorted(outcome), sorted(wanted), label);
    } else {
      assert.equal(outcome, wanted, label);
    }
  }
}

class FakeRoom {
  async start() {
    const load = () => import("./rooms/courier.ts");
    const other = await open(load, "Courier", { moves: false });
    const call = (route, body) => other.call(route.split(".")[1], body);
    this.room = await open(load, "Courier", { moves: false, call, listRooms: () => [] });
    this.client = await this.room.join("ann");
  }

  stop() {}
  request = (name, data) => this.client.request(name, data);
  respond = this.request;
  notify = this.request;
  input = (input) => this.client.input(input);
  takeEvent = () => show(this.client.events.pop().data);
  takeInfo = () => show(this.room.info);
  view = async (expected) => assert.deepEqual(this.client.view, expected);

  async join(options) {
    const client = await this.room.join("bob", options);
    await client.leave();
    return client.joined;
  }

  async takeLast() {
    await this.room.advance(200);
    return this.request("takeLast");
  }

  /** Returns which of three members receive a broadcast. */
  async recipientsOf(code) {
    const clients = [this.client, await this.room.join("bob"), await this.room.join("cat")];
    await this.request("run", code);
    return clients.map(({ events }) => events.splice(0).length);
  }
}

class RealRoom {
  #events = [];
  #inputCount = 0;

  constructor(node) {
    this.node = node;
  }

  async start() {
    const source = readFileSync(new URL("rooms/courier.ts", import.meta.url), "utf8");
    this.project = new Project({ "package.json": '{"type":"module"}', "rooms.ts": `${source}\nexport { Courier as Game };` });
    this.server = this.project.dunlin("serve", { main: "rooms.ts", node: this.node });

    this.other = await this.#connect("other");
    this.client = await this.#connect("a", this.#events);
  }

  async #connect(key, events = []) {
    const client = await this.project.join(this.server);
    client.on("parcel", (data) => events.push(data));
    await client.request("Courier.join", key);
    return client;
  }

  stop = () => this.project.remove();
  request = (name, data) => this.client.request(`Courier.${name}`, data);
  notify = (name, data) => this.client.notify(`Courier.${name}`, data);
  join = (options) => this.request("join", { room: "a", ...options });
  takeLast = () => eventually(async () => (await this.request("takeLast")) || assert.fail("nothing has arrived"));
  takeEvent = () => show(this.#events.pop());

  input(input) {
    this.notify("inputs", { first: this.#inputCount + 1, inputs: [input] });
    this.#inputCount++;
  }

  respond(name, source) {
    return this.request(name, source).catch(async (error) => {
      assert.equal(error.code, 500);
      const logged = [await this.other.request("Courier.takeErrors"), await this.request("takeErrors")];
      throw Object.assign(error, { logged });
    });
  }

  takeInfo(expected) {
    return eventually(async () => {
      const info = show(await this.request("info"));
      assert.equal(sorted(info), sorted(expected ?? info));
      return info;
    });
  }

  async view(expected) {
    const state = sync(this.client, "Courier.join", "a");
    await eventually(() => assert.deepEqual(state.value?.kept, expected.kept));
    state.close();
  }

  async recipientsOf(code) {
    const events = [this.#events, [], []];
    const clients = [this.client, await this.#connect("a", events[1]), await this.#connect("a", events[2])];
    await this.request("run", code);
    for (const client of clients) await client.request("Courier.takeLast");
    return events.map((list) => list.splice(0).length);
  }
}

const HOSTS = {
  "dunlin/testing": () => new FakeRoom(),
  Node: () => new RealRoom([process.execPath]),
  QuickJS: () => new RealRoom([]),
};

/** Code for a handler, and the problem with it. */
const FOREIGN = [
  [`this.broadcast("x", 1, { afterNextPatch: true })`, /`broadcast` has no option `afterNextPatch`: use `afterSync`/],
  [`client.send("x", 1, { except: client })`, /`send` has no option `except`/],
  [`client.send("x", 1, { aftersync: true })`, /`send` has no option `aftersync`: it has `afterSync`/],
  [`this.broadcast("x", 1, [client])`, /the options of `broadcast` must be an object with `except`/],
  [`this.listRooms("Courier", { mode: "duel" }).then(() => {})`, /`listRooms` has no options: filter/],
  [`this.setTimer("ring", 1e6, null, { repeat: true })`, /`setTimer` has no options: .*set it again/],
  [`this.roomId`, /dunlin has no `this.roomId`: use `this.key`/],
  [`this.metadata`, /dunlin has no `this.metadata`: .*`setInfo`/],
  [`client.auth`, /dunlin has no `client.auth`: .*`onJoin`/],
  [`client.id`, /dunlin has no `client.id`: use `userId`/],
  [`this.broadcast(1)`, /an event's name must be a string/],
  [`this.broadcast("x", 1, { except: [client.sessionId] })`, /`except` needs a client or a list of clients/],
  [`this.onMessage("x", () => {})`, /add an entry to `messages`/],
  [`this.maxClients = 2`, /set `maxClients` in `static options`/],
  [`client.userData = {}`, /a `Map` by `client.userId`/],
  [`client.leave(4000)`, /`leave` takes no code/],
];

for (const [name, create] of Object.entries(HOSTS)) {
  describe(name, () => {
    const room = create();
    before(() => room.start());
    after(() => room.stop());

    const values = name === "QuickJS" ? VALUES : [...VALUES, ...NODE_VALUES];
    for (const [column, ways] of [[1, TO_HANDLERS], [2, TO_CLIENTS]]) {
      for (const [way, send] of Object.entries(ways)) {
        test(`${way}: each value arrives as specified, or names its path`, async () => {
          for (const row of values) await check(room, way, send, row[0], row[column]);
        });
      }
    }

    test("a call keeps its keys, and their order", async () => {
      const source = `{ z: 1, "$serde_json::private::RawValue": "[1]", a: 2 }`;
      assert.equal(await TO_HANDLERS.call(room, source), show(make(source)));
      assert.equal(await room.request("relay", source), show(make(source)));
    });

    test("bytes from a client can be kept in the state", async () => {
      await room.request("keep", { voice: Uint8Array.of(1, 255) });
      await room.view({ kept: { voice: [1, 255] } });
    });

    test("`except` takes a list of clients", async () => {
      const code = `this.broadcast("parcel", 1, { except: [client, this.clients.at(-1)] })`;
      assert.deepEqual((await room.recipientsOf(code)).sort(), [0, 0, 1]);
    });

    test("another framework's option or member throws, with our name for it", async () => {
      for (const [code, problem] of FOREIGN) assert.match(await room.request("run", code), problem);
    });
  });
}

test("dunlin/testing warns of hooks that the class never calls", async () => {
  class Game extends Room {
    onBeforePatch() {}
    onConnect() {}
    onUpdate() {}
    onHit() {}
    lock = () => this.onHit();
  }

  const { warnings } = await open(async () => ({ Game }), "Game", { moves: false });
  assert.deepEqual(warnings.map((warning) => warning.match(/`(\w+)`/)[1]).sort(), ["onBeforePatch", "onConnect", "onUpdate"]);
});

/** Hides the handshake's `sys.bytes`, so that the client sends bytes unchanged, as other languages' clients do. */
class RawBytesSocket extends WebSocket {
  constructor(url) {
    super(url);
    const renameField = ({ data }) => {
      const handshake = Buffer.from(data);
      handshake.write('"other":', handshake.indexOf('"bytes":'));
    };
    this.addEventListener("message", renameField, { once: true });
  }
}

for (const name of ["Node", "QuickJS"]) {
  describe(`the wire, on ${name}`, () => {
    const room = HOSTS[name]();
    before(() => room.start());
    after(() => room.stop());

    async function sendText(method, text) {
      const client = await room.project.join(room.server, { WebSocket: RawBytesSocket });
      await client.request("Courier.join", "a");
      const response = await client.request(`Courier.${method}`, Buffer.from(text), { binary: true });
      return Buffer.from(response).toString();
    }

    test("bytes are tagged Base64, whatever is escaped", async () => {
      assert.equal(await sendText("note", String.raw`[{"\u0024bytes":"\u002B/8="}]`), '"[Uint8Array(251,255)]"');
      assert.equal(await sendText("echo", '{"$bytes":"+/8="}'), '{"$bytes":"+/8="}');
      await assert.rejects(sendText("note", "\x01\x02"), { code: 400, message: /with bytes as \{"\$bytes":"BASE64"}/ });
    });

    test("an integer that JavaScript would round is rejected", async () => {
      for (const method of ["echo", "join", "create", "inputs"]) {
        const text = '{"room":"a","first":1,"inputs":[-9007199254740993]}';
        await assert.rejects(sendText(method, text), { code: 400, message: /would round the integer 9007199254740993: send it/ });
      }
      const exact = String.raw`[9223372036854776000,0.90071992547409931,"\"9007199254740993"]`;
      assert.deepEqual(JSON.parse(await sendText("echo", exact)), JSON.parse(exact));
    });

    test("a key that an input or an info can't keep is rejected", async () => {
      const source = `{ "$serde_json::private::RawValue": "[1]" }`;
      await assert.rejects(room.request("inputs", { first: 1, inputs: [make(source)] }), { code: 400, message: /is reserved/ });
      assert.match(await room.request("pass", ["setInfo", `{ z: 1, ...${source} }`]), /is reserved/);
      assert.match(await room.request("pass", ["setInfo", source]), /unsupported nesting of RawValue/);
      assert.match(await TO_HANDLERS.call(room, source), /unsupported nesting of RawValue/);
    });

    test("a timer's data can't make its room unsavable", async () => {
      const set = (timer) => room.request("run", `this.setDeadline("ring:${timer}", 1e6, "x".repeat(300_000))`);
      assert.deepEqual([await set("a"), await set("a")], ["done", "done"]);
      assert.match(await set("b"), /timers would have 6000\d+ bytes of data, over the limit of 524288: keep/);
    });

    test("an event that no send queue holds is logged with its name", async () => {
      room.notify("run", `this.broadcast("huge", "x".repeat(1_100_000))`);
      await room.server.printed(/^(?=.*too large for a client's send queue)(?=.*"route":"huge").*"bytes":11000/m);
    });
  });
}
