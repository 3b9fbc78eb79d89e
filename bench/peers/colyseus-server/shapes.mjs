// The Colyseus peer of the area `shapes`. bench/shapes/rooms has dunlin's side.
//
// Usage: node shapes.mjs HOST PORT
import { Room, Server, matchMaker } from "@colyseus/core";
import { ArraySchema, Encoder, MapSchema, schema, t } from "@colyseus/schema";
import { WebSocketTransport } from "@colyseus/ws-transport";

import { BURST, range, scatter, shortLine, unit } from "../../shapes/rooms/samples.mjs";

// The default can't hold the largest states.
Encoder.BUFFER_SIZE = 2 << 20;

const Line = schema({ id: t.uint32(), user: t.string(), text: t.string(), at: t.uint32() }, "Line");
const Position = schema({ x: t.uint32(), y: t.uint32() }, "Position");
const Unit = schema({ id: t.uint32(), owner: t.string(), health: t.uint8(), position: Position }, "Unit");
const State = schema(
  { units: t.array(Unit), lines: t.array(Line), names: t.array("string"), keys: t.map("uint32"), cells: t.array("uint8") },
  "State",
);

/** @param {number} id */
const newLine = (id) => new Line(shortLine(id));
/** @param {number} id */
const newUnit = (id) => new Unit({ ...unit(id), position: new Position(unit(id).position) });

/** @typedef {[make: (size: number) => object, change: (state: InstanceType<typeof State>, next: number, size: number) => unknown]} Shape */

/** @param {number} size */
const lines = (size) => ({ lines: new ArraySchema(...range(size, newLine)) });

/** A map stands for an object and a set too. @type {Shape} */
const SWAPPED_KEY = [
  (size) => ({ keys: new MapSchema(Object.fromEntries(range(size, (id) => [`key-${id}`, id]))) }),
  ({ keys }, next, size) => {
    keys.delete(`key-${next - size}`);
    keys.set(`key-${next}`, next);
  },
];

/** @type {Record<string, Shape>} */
const SHAPES = {
  "nested": [(size) => ({ units: new ArraySchema(...range(size, newUnit)) }), ({ units }, next, size) => units[scatter(next) % size].position.x++],
  "strings": [(size) => ({ names: range(size, (id) => `key-${id}`) }), ({ names }, next, size) => (names[scatter(next) % size] = `key-${next}`)],
  "push": [lines, (state, next) => state.lines.push(newLine(next))],
  "capped": [lines, (state, next) => {
    state.lines.shift();
    state.lines.push(newLine(next));
  }],
  "burst": [lines, (state, next) => {
    state.lines.splice(0, BURST);
    state.lines.push(...range(BURST, (index) => newLine(BURST * next + index)));
  }],
  "object-key": SWAPPED_KEY,
  "map-key": SWAPPED_KEY,
  "set-key": SWAPPED_KEY,
  "bytes": [(size) => ({ cells: range(size, () => 0) }), ({ cells }, next, size) => cells[scatter(next) % size]++],
};

class World extends Room {
  /** @param {{ key: string }} options */
  onCreate({ key }) {
    const [shape, size] = key.split(":");
    const [make, change] = SHAPES[shape];
    const state = new State(make(Number(size)));
    this.state = state;
    this.patchRate = null;

    let next = Number(size);
    this.onMessage("step", (client) => {
      change(state, next++, Number(size));
      this.broadcastPatch();
      client.send("response");
    });
  }
}

class Desk extends Room {
  /** @type {{ clear(): void }[]} */
  timers = [];
  /** The ID of the room that `relay` calls. @type {string | undefined} */
  other;

  onCreate() {
    /** @type {Record<string, (body: any) => unknown>} */
    const handlers = {
      echo: (body) => body,
      count: () => this.clients.length,
      setTimers: (count) => this.setTimers(count),
      relay: async (body) => {
        this.other ??= (await matchMaker.createRoom("Callee", {})).roomId;
        return matchMaker.remoteRoomCall(this.other, /** @type {any} */ ("echo"), [body]);
      },
    };
    for (const [type, handle] of Object.entries(handlers)) {
      this.onMessage(type, async (client, body) => client.send("response", await handle(body)));
    }
  }

  /** @param {number} count */
  setTimers(count) {
    for (let index = 0; index < count; index++) {
      this.timers[index]?.clear();
      this.timers[index] = this.clock.setTimeout(() => {}, 600_000);
    }
  }
}

class Callee extends Room {
  autoDispose = false;

  /** @param {unknown} body */
  echo(body) {
    return body;
  }
}

// On a busy machine, the load can be too late for the pings of 1,000 connections.
const transport = new WebSocketTransport({ maxPayload: 1 << 20, pingInterval: 0 });
const server = new Server({ transport, greet: false });
for (const [name, room] of Object.entries({ World, Desk, Callee })) server.define(name, room).filterBy(["key"]);
await server.listen(Number(process.argv[3]), process.argv[2]);
