// `Jobs`: passes the node's jobs to their rooms, in order. Read next: room.js.

import { describe } from "../checks.js";
import { explain } from "../errors.js";
import { Handler } from "../runner.js";
import { currentRoom, enterRoom, lastUse, usedByCallbacks } from "./context.js";
import { Garbage } from "./garbage.js";
import { settleOutside } from "./outside.js";
import { places } from "./project.js";
import { beat, pulse } from "./pulse.js";
import { QuietMessages } from "./quiet.js";
import { NodeRoom } from "./room.js";
import { Usage } from "./usage.js";
import { endBatch, flush, Kind, workOf } from "./wire.js";

/** @typedef {import("./wire.js").Job} Job */

/** In a long batch, the first rooms' replies wait at most about this long for the others. */
const FLUSH_MS = 5;
/** A shorter job can't have filled a heap, and delays no one. */
const NOTABLE_MS = 2;
const BLOCKING_MS = 10;

export class Jobs {
  /** The project's room classes, by service. @type {Map<string, any>} */
  classes = new Map();
  /** The room whose job is on the stack, or was interrupted. @type {NodeRoom | undefined} */
  running;
  /** Whether the jobs run at the end of a handler's promise, instead of directly from the socket. */
  isInMicrotask = false;
  /** Whether an interruption may have dropped pending work. */
  isTainted = false;
  /** When code has last kept the thread long enough to delay a tick. */
  blockedAt = 0;
  /** @type {Map<number, NodeRoom>} */
  #rooms = new Map();
  /** The queue is a field, so that it survives an interruption. @type {Job[]} */
  #queue = [];
  #next = 0;
  /** The rooms whose callbacks have lately used another room. @type {Set<number>} */
  #sharers = new Set();
  /** By service. @type {Map<string, QuietMessages>} */
  #quiet = new Map();

  /** @param {import("./boot.cjs").Setup} setup */
  constructor({ isDev, memory }) {
    this.isDev = isDev;
    this.usage = new Usage(memory);
    this.garbage = new Garbage(this.usage);
  }

  rooms() {
    return this.#rooms.values();
  }

  /** @param {number} id */
  roomWith(id) {
    return this.#rooms.get(id);
  }

  /** @param {string} service */
  quietMessagesOf(service) {
    const quiet = this.#quiet.get(service) ?? new QuietMessages();
    this.#quiet.set(service, quiet);
    return quiet;
  }

  /** Returns the description of the classes, or their first mistake. */
  describe() {
    const { runner } = new NodeRoom(0, this);
    try {
      return { Ok: describe(runner) };
    } catch (error) {
      return { Err: runner.explain(error) };
    }
  }

  /** @param {Job[]} batch */
  receive(batch) {
    this.#queue = this.#queue.length > 0 ? this.#queue.concat(batch) : batch;
    this.#run(false);
  }

  /** Runs the jobs that have waited for a handler, before their room's newer ones. @param {Job[]} jobs */
  prepend(jobs) {
    if (jobs.length === 0) return;
    this.#queue = jobs.concat(this.#queue.slice(this.#next));
    this.#next = 0;
    this.#run(true);
  }

  /** @param {"time" | "memory"} cause */
  continueAfterInterruption(cause) {
    this.#setRunning(undefined);
    enterRoom(0);
    // The interrupted code may have filled the heap with garbage, which is no leak.
    if (cause === "memory") this.garbage.collectNow();
    this.usage.checkSpace();
    this.#run(false);
    endBatch();
  }

  /** Records that a callback is using a room. @param {number} id */
  handleCallback(id) {
    const starter = currentRoom();
    if (starter !== id && !this.running) this.#sharers.add(starter);
  }

  /** Whether code that this room has started may be a scheduler for many rooms. @param {number} id */
  hasUsedOthers(id) {
    return this.#sharers.has(id);
  }

  /** Runs about twice a second. */
  handleCheck() {
    this.#sharers.clear();
    usedByCallbacks.clear();
    this.garbage.collectIfNeeded();
    this.usage.endInterval();
    this.garbage.reportNeed();
  }

  /** @param {boolean} isInMicrotask */
  #run(isInMicrotask) {
    // After an interruption, a save could otherwise capture a half-updated room.
    if (this.running || Atomics.load(pulse.interruptions, 0) > 0) return;
    this.isInMicrotask = isInMicrotask;

    const startedAt = performance.now();
    let now = startedAt;
    let flushAt = startedAt + FLUSH_MS;
    let entered = -1;
    while (this.#next < this.#queue.length) {
      const job = this.#queue[this.#next++];
      if (job.room === 0 && job.kind === Kind.SETTLE) settleOutside(job);
      const room = this.#roomOf(job);
      if (!room) continue;

      if (room.id !== entered) enterRoom(room.id);
      entered = room.id;
      this.#take(room, job);

      const began = now;
      now = performance.now();
      this.#measure(room, job, now - began);
      if (this.#followMemory(job)) now = performance.now();
      if (job.reply !== 0 && now >= flushAt) {
        flush();
        now = performance.now();
        flushAt = now + FLUSH_MS;
      }
    }

    this.#queue = [];
    this.#next = 0;
    if (entered !== -1) enterRoom(0);
    this.usage.countBatch(now - startedAt);
    if (now - startedAt > BLOCKING_MS) this.blockedAt = now;
  }

  /** @param {NodeRoom} room @param {Job} job */
  #take(room, job) {
    // An interruption that was meant for the previous code takes effect in `beat`, and must find no room running.
    beat();
    this.#setRunning(room);
    try {
      room.receive(job);
    } catch (error) {
      // A room reports its handlers' errors itself. If even that fails, the other rooms must still run.
      room.abort(explain(places, error));
    }
    beat();
    this.#setRunning(undefined);
  }

  /** @param {NodeRoom | undefined} room */
  #setRunning(room) {
    this.running = room;
    pulse.room[0] = room?.id ?? 0;
    lastUse.room = room?.id ?? 0;
  }

  /** @param {NodeRoom} room @param {Job} job @param {number} ms */
  #measure(room, job, ms) {
    // A slow room's first job precedes the timing, and would count as the load of all rooms.
    if (this.usage.timesJobs || ms > BLOCKING_MS) this.usage.countJob(room.id, ms);
    if (job.kind === Handler.MESSAGE) room.quiet?.handleRun(job.number, ms);
    if (ms < NOTABLE_MS) return;

    if (job.kind === Kind.HELD) room.quiet?.handleSlowBatch();
    this.usage.checkSpace();
    room.reportIfSlow(job, ms);
  }

  /** Returns whether that may have taken a while. @param {Job} job */
  #followMemory(job) {
    const { room } = job;
    const kind = workOf(job);
    if (kind === Kind.DROP) this.garbage.countEnded(room);
    if (kind !== Handler.CREATE && kind !== Kind.RESTORE && kind !== Kind.RESUME) return false;

    // Many rooms can open within one interval.
    this.garbage.countOpened(room, kind === Kind.RESUME);
    this.garbage.collectIfNeeded();
    this.usage.report();
    return true;
  }

  /** @param {Job} job */
  #roomOf({ kind, room: id }) {
    if (kind === Kind.OPEN) this.#rooms.set(id, new NodeRoom(id, this));

    const room = this.#rooms.get(id);
    if (kind === Kind.DROP) this.#rooms.delete(id);
    return room;
  }
}
