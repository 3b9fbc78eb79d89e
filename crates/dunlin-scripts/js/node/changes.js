// Notices what callbacks change between a room's jobs, so that the node synchronizes and saves it.
//
// Most callbacks use `this`, which tells the embedder. One that has captured a part of the state is only found by
// comparing states. `async_hooks` would find it at once, but slows down every promise in the process.

import { createHash } from "node:crypto";
import { enterRoom } from "./context.js";
import { beat } from "./pulse.js";
import { finish } from "./state/slices.js";
import { FRAME_LEN_MAX, notify } from "./wire.js";

/** @template T @typedef {import("./state/slices.js").Slices<T>} Slices */
/** @typedef {{ slices: Slices<string | undefined>, cpuMs: number }} Comparison */

/** Callbacks within this time share one notice. */
const NOTICE_MS = 10;
/** A quiet room is first compared after this time, and then at doubling intervals, for about a minute. */
const SWEEP_MS = 250;
const QUIET_SWEEPS_MAX = 256;
/** Large states are compared less often, so that a room spends at most a 500th of the time on it. */
const PAUSE_PER_COST = 500;
/** Roughly what packing costs, so that a large state's first comparison waits too. */
const COST_MS_PER_MIB = 20;
/** About 4 MiB, or 10 ms. */
const HASHED_CHUNKS_PER_SLICE = 64;

/** The rooms whose callbacks may still be pending. @type {Set<Changes>} */
const watched = new Set();

setInterval(() => {
  for (const changes of watched) changes.sweep();
}, SWEEP_MS).unref();

/** @param {string[]} chunks @returns {Slices<string>} */
function* digestOf(chunks) {
  const hash = createHash("sha256");
  for (const [index, chunk] of chunks.entries()) {
    if (index > 0 && index % HASHED_CHUNKS_PER_SLICE === 0) yield;
    hash.update(chunk);
  }
  return hash.digest("base64");
}

export class Changes {
  /** Stands for the state after the last job, once that has been packed. @type {string | undefined} */
  #digest;
  #quietSweeps = 0;
  #dueSweep = 0;
  #comparesFrom = 0;
  #isNoticeDue = false;
  /** A large state's comparison that is between two slices. @type {Comparison | undefined} */
  #comparison;
  #room;

  /** @param {import("./room.js").NodeRoom} room */
  constructor(room) {
    this.#room = room;
  }

  /** Whether a callback has used the room, and no later timer has run since. */
  get hasRecentCallback() {
    return this.#isNoticeDue;
  }

  /** Call this after each handler. */
  handleJob() {
    this.#digest = undefined;
    this.#comparison = undefined;
    this.#quietSweeps = 0;
    // The first sweep may come right after the job.
    this.#dueSweep = 2;
    if (!this.#room.ticks) watched.add(this);
  }

  /** @param {string[]} chunks The packed state. @returns {Slices<void>} */
  *handleSave(chunks) {
    if (watched.has(this)) this.#digest ??= yield* digestOf(chunks);
    this.handleSize(chunks.reduce((len, chunk) => len + chunk.length, 0));
  }

  /** @param {number} len The length of the packed state. */
  handleSize(len) {
    const pauseMs = Math.floor(len / 2 ** 20) * COST_MS_PER_MIB * PAUSE_PER_COST;
    this.#comparesFrom = Math.max(this.#comparesFrom, performance.now() + pauseMs);
  }

  handleCallback() {
    if (this.#isNoticeDue) return;
    this.#isNoticeDue = true;

    const before = this.#room.isDev ? finish(this.#currentDigest()) : undefined;
    this.#digest = before;
    setTimeout(() => {
      this.#isNoticeDue = false;
      notify(this.#room.id, "Changed");
      // A job in between has cleared the digest.
      if (before !== undefined && this.#digest === before) this.#compare();
    }, NOTICE_MS);
  }

  sweep() {
    this.#quietSweeps++;
    if (this.#quietSweeps < this.#dueSweep || performance.now() < this.#comparesFrom) return;

    this.#dueSweep = Math.min(2 * this.#quietSweeps, QUIET_SWEEPS_MAX);
    if (this.#quietSweeps >= QUIET_SWEEPS_MAX) this.stop();
    this.#compare();
  }

  stop() {
    watched.delete(this);
  }

  #compare() {
    this.#comparison = { slices: this.#currentDigest(), cpuMs: 0 };
    this.#continue(this.#comparison);
  }

  /** Runs a comparison's next slice, unless a job has made it obsolete. @param {Comparison} comparison */
  #continue(comparison) {
    const { embedder, id, isDev, isBetweenSlices, runner } = this.#room;
    if (this.#comparison !== comparison) return;
    this.#comparison = undefined;
    if (embedder.isAwaiting || embedder.isGone || isBetweenSlices) return;

    beat();
    // The state's own `save` functions run here.
    enterRoom(id);
    // By the wall clock, one preemption would put the next comparison off by a minute.
    const began = process.cpuUsage();
    const before = this.#digest;
    const step = comparison.slices.next();
    const { user, system } = process.cpuUsage(began);
    enterRoom(0);
    comparison.cpuMs += (user + system) / 1000;
    this.#comparesFrom = performance.now() + comparison.cpuMs * PAUSE_PER_COST;

    if (!step.done) {
      this.#comparison = comparison;
      setImmediate(() => this.#continue(comparison));
      return;
    }

    this.#digest = step.value;
    if (this.#digest === before) return;

    notify(id, "Changed");
    if (isDev && before !== undefined) runner.codec.warnOfCallback();
  }

  /** @returns {Slices<string | undefined>} */
  *#currentDigest() {
    try {
      const chunks = yield* this.#room.runner.saveInSlices(FRAME_LEN_MAX);
      return yield* digestOf(chunks);
    } catch {
      // The next save reports the error.
      return undefined;
    }
  }
}
