// `Turns`: passes the node's turns to their rooms, in order. Read next: room.js.

import { explain } from "../errors.js";
import { Handler } from "../runner.js";
import { Garbage } from "./garbage.js";
import { places } from "./project.js";
import { beat } from "./pulse.js";
import { HostedRoom } from "./room.js";
import { Usage } from "./usage.js";
import { endBatch, flush, Kind, notify } from "./wire.js";

/** @typedef {import("./wire.js").Turn} Turn */

/** In a long batch, the first rooms' replies wait at most about this long for the others. */
const FLUSH_MS = 5;

export class Turns {
  /** The project's room classes, by service. @type {Map<string, any>} */
  classes = new Map();
  usage = new Usage();
  garbage = new Garbage();
  /** @type {Map<number, HostedRoom>} */
  #rooms = new Map();
  /** The queue is a field, so that it survives an interruption. @type {Turn[]} */
  #queue = [];
  #next = 0;
  /** The room whose turn is on the stack, or was interrupted. @type {HostedRoom | undefined} */
  #running;

  /** @param {boolean} isDev */
  constructor(isDev) {
    this.isDev = isDev;
  }

  runningId() {
    return this.#running?.id ?? 0;
  }

  /** Returns the description of the classes, or their first mistake. */
  describe() {
    const { runner } = new HostedRoom(0, this);
    try {
      return { Ok: runner.describe() };
    } catch (error) {
      return { Err: runner.explain(error) };
    }
  }

  /** @param {Turn[]} batch */
  receive(batch) {
    this.#queue = this.#queue.length > 0 ? this.#queue.concat(batch) : batch;
    this.#run();
  }

  /** Runs the turns that have waited for a handler, before their room's newer ones. @param {Turn[]} turns */
  prepend(turns) {
    if (turns.length === 0) return;
    this.#queue = turns.concat(this.#queue.slice(this.#next));
    this.#next = 0;
    this.#run();
  }

  /** Continues after the watchdog has interrupted the code with this stack. @param {string} stack */
  recover(stack) {
    const room = this.#running;
    this.#running = undefined;

    const { place } = room ? room.runner.explain({ stack }) : explain(places, { stack });
    const text = "interrupted after it blocked all rooms for 2 s or more";
    if (room) room.abort({ place, text, isOutOfMemory: false });
    else notify(0, { Log: { level: "mistake", text: `a callback failed: ${place}: ${text}` } });

    this.#run();
    endBatch();
  }

  #run() {
    if (this.#running) return;

    const startedAt = performance.now();
    let flushAt = startedAt + FLUSH_MS;
    while (this.#next < this.#queue.length) {
      beat();
      const turn = this.#queue[this.#next++];
      const began = this.usage.timesTurns ? performance.now() : undefined;
      this.#running = this.#roomOf(turn);
      try {
        this.#running?.receive(turn);
      } catch (error) {
        // A room reports its handlers' errors itself. If even that fails, the other rooms must still run.
        this.#running?.abort(explain(places, error));
      }
      this.#running = undefined;

      if (began !== undefined) this.usage.countTurn(turn.room, performance.now() - began);
      this.#followMemory(turn);
      if (turn.reply !== 0 && performance.now() >= flushAt) {
        flush();
        flushAt = performance.now() + FLUSH_MS;
      }
    }
    this.#queue = [];
    this.#next = 0;
    this.usage.countBatch(performance.now() - startedAt);
  }

  /** @param {Turn} turn */
  #followMemory({ kind, room }) {
    if (kind === Handler.CREATE || kind === Kind.RESTORE) {
      // Many rooms can open within one interval.
      this.garbage.countOpened(room);
      this.garbage.collectIfNeeded();
      this.usage.report();
    } else if (kind === Kind.DROP) {
      this.garbage.countEnded(room);
    }
  }

  /** @param {Turn} turn */
  #roomOf({ kind, room: id }) {
    if (kind === Kind.OPEN) this.#rooms.set(id, new HostedRoom(id, this));

    const room = this.#rooms.get(id);
    if (kind === Kind.DROP) this.#rooms.delete(id);
    return room;
  }
}
