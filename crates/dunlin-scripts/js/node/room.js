// `NodeRoom`: runs the jobs of one room, or one call of `onAuth`.
//
// Invariants: jobs run in order, one at a time, also across `await`; a job that the node awaits gets one
// reply, after all its commands, unless the node has abandoned it.

import { ApiError, toJson } from "../embedder.js";
import { decodePayload, encodeShown } from "../payloads.js";
import { Handler, Runner } from "../runner.js";
import { Changes } from "./changes.js";
import { NodeEmbedder } from "./embedder.js";
import { allowTimeFor, beat } from "./pulse.js";
import { RecentMessages } from "./quiet.js";
import { SlicedJob } from "./sliced.js";
import { JsonReader } from "./state/json.js";
import { checkSpace } from "./state/space.js";
import { Parts } from "./sync/parts.js";
import { PendingTimers } from "./timers.js";
import { effects, Frame, FRAME_LEN_MAX, heldMessages, Kind, notify, send, workOf } from "./wire.js";

/** @typedef {import("./wire.js").Job} Job */
/** @typedef {import("./sliced.js").Work} Work */

/** No call's timeout covers a posted handler. This is just below the default one. */
const POSTED_MS = 9000;
/** How much longer a room waits for a handler that has timed out. The calls behind it still meet their own timeouts. */
const OVERTIME_MS = 5000;
/** The node counts longer jobs, to find the rooms that hold up the others. It is `LONG_RUN` in dunlin. */
const LONG_RUN_MS = 50;
/** A job that takes this long is reported, and so is a tick that exceeds both its period and the second time. */
const SLOW_MS = 100;
const SLOW_TICK_MS_MIN = 20;
/** A response waits for parts that take this long. A second exchange with the node would take longer. */
const QUICK_PARTS_MS = 0.1;
/** A large state leaves in pieces of about 2 MiB, because all rooms wait while one is written. */
const CHUNKS_PER_PIECE = 32;
/** At the end of a reply, this makes the node send the job for the next slice. */
const INCOMPLETE = "\n";
/** What `onError` and the log call the jobs that aren't handlers. @type {Map<number, string>} */
const WORK = new Map([
  [Kind.CONSTRUCT, "constructor"],
  [Kind.RESTORE, "restore"],
  [Kind.RESUME, "restore"],
  [Kind.PIECE, "restore"],
  [Kind.HELD, "messages"],
  [Kind.PARTS, "sync"],
  [Kind.SAVE, "save"],
  [Kind.CHECK, "save"],
  [Kind.DROP, "Symbol.dispose"],
]);
/** The response to a call whose process is ending. */
export const RESTART = { code: 503, message: "the room's process is restarting", reason: "script_restart" };
/** The `Thrown` of a room that is aborted for another one's fault. */
const COLLATERAL = {
  place: "the script",
  text: "its pending work may have been dropped when other code was interrupted",
  rejection: RESTART,
  isOutOfMemory: false,
};

/** A tick's payload starts with its period. @param {Job} tick */
const slowTickMs = (tick) => Math.max(Number.parseFloat(tick.payload.slice(1)), SLOW_TICK_MS_MIN);

/** The places whose timers this process has warned of. @type {Set<string>} */
const warnedPlaces = new Set();

export class NodeRoom {
  /** Whether ticks synchronize and save the room anyway. */
  ticks = false;
  timers = new PendingTimers();
  /** The handler that is awaiting something. @type {{ job: Job, timer?: NodeJS.Timeout } | undefined} */
  #pending;
  /** The jobs behind it. @type {Job[]} */
  #queue = [];
  /** The save or load that has begun. @type {SlicedJob | undefined} */
  #sliced;
  /** The start of a state that arrives in pieces. @type {JsonReader | undefined} */
  #arriving;
  /** Why the room was aborted. @type {string | undefined} */
  #fault;
  /** Whether the room continues from its next save, in another process. */
  #isLeaving = false;
  /** Whether the room stays in the store when it idles out. */
  #isStored = false;
  /** That of the room's class, if it ticks. @type {import("./quiet.js").QuietMessages | undefined} */
  quiet;
  /** The messages that the node may hold for this room's tick. */
  #quietMask = 0;
  #recent = new RecentMessages();
  #hasQuickParts = false;
  #changes = new Changes(this);
  #parts;
  #jobs;

  /** @param {number} id @param {import("./jobs.js").Jobs} jobs */
  constructor(id, jobs) {
    this.id = id;
    this.isDev = jobs.isDev;
    this.embedder = new NodeEmbedder(id, () => {
      jobs.handleCallback(id);
      this.#disturbSlices();
      if (!this.embedder.isAwaiting) this.#handleCallback();
    });
    this.runner = new Runner(this.embedder, jobs.classes);
    this.#parts = new Parts(this.runner, (text) => this.embedder.log("warn", text));
    this.#jobs = jobs;
  }

  /** Whether a handler is awaiting something, or a callback has just used the room. */
  get hasPendingWork() {
    return this.#pending !== undefined || this.#changes.hasRecentCallback;
  }

  get isConstructing() {
    const kind = this.embedder.job && workOf(this.embedder.job);
    return kind === Kind.CONSTRUCT || kind === Kind.RESTORE || kind === Kind.RESUME;
  }

  get isBetweenSlices() {
    return this.#sliced !== undefined;
  }

  /** @param {Job} job */
  receive(job) {
    if (job.kind === Kind.HELD) this.#receiveHeld(job);
    else if (job.kind === Kind.SETTLE && this.#sliced) this.#sliced.heldJobs.push(job);
    else if (job.kind === Kind.SETTLE) this.#settle(job);
    else if (job.kind === Kind.ABANDON && this.#pending?.job.reply === job.number) this.#abandon();
    else if (this.#pending && job.kind !== Kind.DROP) this.#queue.push(job);
    else if (!this.#learn(job)) this.#enter(job);
  }

  /** @param {Job} job */
  #receiveHeld(job) {
    for (const message of heldMessages(job)) {
      // Each handler has its own timeout.
      beat();
      this.receive(message);
    }
  }

  #handleCallback() {
    this.#changes.handleCallback();
    this.quiet?.handleCallback();
  }

  /** Gives up a room whose code was cut short, because its state may be half updated. @param {object} thrown */
  abort(thrown) {
    const job = this.embedder.job ?? this.#pending?.job;
    this.embedder.job = undefined;
    this.embedder.isGone = true;
    this.#fault = toJson(thrown);

    notify(this.id, { Abort: thrown });
    if (job) this.#reply(job, Frame.FAILURE, this.#fault);
    if (this.#pending) this.#resume();
    this.#endSlices();
  }

  abandonWithProcess() {
    if (!this.#fault) this.abort(COLLATERAL);
  }

  /** @param {Job} job @param {number} ms */
  reportIfSlow(job, ms) {
    if (ms > LONG_RUN_MS) notify(this.id, { LongRun: { ms: Math.round(ms) } });
    if (ms <= (job.kind === Handler.TICK ? Math.min(slowTickMs(job), SLOW_MS) : SLOW_MS)) return;

    this.embedder.log("slow", `${this.#nameOf(job)}: blocked all rooms for ${Math.round(ms)} ms`);
  }

  /** @param {Job} job */
  #nameOf(job) {
    const { kind, number, detail } = job;
    if (kind < Kind.CONSTRUCT) return this.runner.nameOf(kind, kind === Handler.MESSAGE ? number : detail);
    return WORK.get(workOf(job)) ?? "callback";
  }

  /** Stores facts about clients. Returns false for other jobs. @param {Job} job */
  #learn({ kind, slot, number, detail, payload }) {
    const { embedder } = this;
    if (kind === Kind.CLIENT) {
      embedder.clients.set(slot, { identity: JSON.parse(detail), claims: payload, isConnected: number === 1 });
    } else if (kind === Kind.MEMBERS) {
      if (payload) embedder.setMembers(JSON.parse(payload));
      embedder.knowsMembers = true;
    } else if (kind === Kind.RELEASE) {
      embedder.clients.delete(slot);
      embedder.removed.delete(slot);
      this.runner.link.release(slot);
      this.#parts.forget(slot);
    } else {
      return false;
    }
    return true;
  }

  /** @param {Job} job */
  #enter(job) {
    if (this.#fault && job.kind !== Kind.DROP) return this.#reply(job, Frame.FAILURE, this.#fault);

    const { embedder } = this;
    embedder.job = job;
    try {
      if (job.kind !== Kind.CONTINUE) {
        // The node has abandoned a save or load that is still open.
        this.#endSlices();
        embedder.postDeferred();
      }
      if (job.kind < Kind.CONSTRUCT) this.#handle(job);
      else this.#reply(job, Frame.REPLY, this.#serve(job) ?? "");
    } catch (error) {
      this.#endSlices();
      this.#fail(job, error);
    }
    embedder.job = undefined;
    embedder.knowsMembers = false;
  }

  /** Runs a job that isn't a handler. @param {Job} job @returns {string | Buffer | void} */
  #serve(job) {
    const { kind, number, detail, payload } = job;
    const { runner } = this;
    switch (kind) {
      case Kind.PARTS:
        return this.#encodeTimed(detail);
      case Kind.SAVE:
        this.#sliced = new SlicedJob(job, (sliced) => this.#save(sliced));
        return this.#runSlices(1);
      case Kind.CONTINUE:
        return this.#runSlices(Number(detail));
      case Kind.PIECE:
        return this.#receivePiece(payload);
      case Kind.CONSTRUCT:
        return this.#construct(detail);
      case Kind.RESTORE:
      case Kind.RESUME:
        this.#sliced = new SlicedJob(job, () => this.#restore(job));
        return this.#runSlices(1);
      case Kind.CHECK:
        runner.codec.warn(runner.state);
        runner.warnOfSessionIds();
        return runner.checkSavable();
      case Kind.LEAVING:
        this.#isLeaving = true;
        return String(this.timers.hasDue(number));
      case Kind.PLACE:
        return runner.placeInClass(detail, payload);
      case Kind.DROP:
        this.embedder.isGone = true;
        clearTimeout(this.#pending?.timer);
        this.#pending = undefined;
        this.#changes.stop();
        this.#parts.forgetAll();
        if (this.#isLeaving || this.#isStored) this.#reportDroppedTimers();
        return runner.dispose();
    }
  }

  /** @param {string} piece */
  #receivePiece(piece) {
    // A failure must free the earlier pieces.
    const reader = this.#arriving ?? new JsonReader();
    this.#arriving = undefined;
    checkSpace(reader.len);
    reader.write(piece);

    this.#arriving = reader;
    return INCOMPLETE;
  }

  /** Returns the slices' piece of the reply. @param {number} count */
  #runSlices(count) {
    if (!this.#sliced) throw new Error("the room has no save or load to continue");

    let piece = "";
    for (let index = 0; index < count; index++) {
      const { done, value } = this.#sliced.next();
      piece += value ?? "";
      if (done) {
        this.#endSlices();
        return piece;
      }
    }

    this.timers.hold();
    this.#jobs.garbage.handleSlice(this.id);
    return `${piece}${INCOMPLETE}`;
  }

  #endSlices() {
    const sliced = this.#sliced;
    if (!sliced) return;

    this.#sliced = undefined;
    this.timers.release();
    this.#jobs.garbage.handleLastSlice(this.id);
    this.#jobs.prepend(sliced.heldJobs);
  }

  /** Runs before a callback uses the room. */
  #disturbSlices() {
    const sliced = this.#sliced;
    if (!sliced) return;

    sliced.isDisturbed = true;
    if (sliced.job.kind === Kind.SAVE) return;

    // The callback must find the restored state, and not the initial one.
    this.embedder.job = sliced.job;
    sliced.finishEarly();
    this.embedder.job = undefined;
  }

  /** @param {SlicedJob} sliced @returns {Work} */
  *#save(sliced) {
    const { embedder, runner } = this;
    this.#isStored = runner.room.constructor.options?.saveEvery !== undefined;
    if (this.#isLeaving) this.#reportDroppedTimers();
    else this.#warnOfPendingTimers();
    this.#isLeaving = false;

    const chunks = yield* sliced.undisturbed((witness) => {
      // The save must have the timers of the callback that has disturbed the previous attempt.
      embedder.postDeferred();
      return runner.saveInSlices(sliced.job.number || FRAME_LEN_MAX, witness);
    });
    const { flaw } = runner.codec;
    yield* this.#changes.handleSave(chunks);

    while (chunks.length > CHUNKS_PER_PIECE) yield chunks.splice(0, CHUNKS_PER_PIECE).join("");
    return flaw ? `${chunks.join("")}\n${toJson(flaw)}` : chunks.join("");
  }

  /** @param {Job} job It has the state's last piece. @returns {Work} */
  *#restore({ number: version, detail: service, payload }) {
    const reader = this.#arriving ?? new JsonReader();
    this.#arriving = undefined;
    this.#construct(service);

    const slices = this.runner.restoreInSlices(reader.end(payload), version);
    this.#changes.handleSize(reader.len);
    for (;;) {
      // Any slice may run `migrate` on the whole state, or be followed at once by the others.
      allowTimeFor(reader.len);
      checkSpace(reader.len);
      if (slices.next().done) return;
      yield;
    }
  }

  /** After a crash, the room continues from this save without its timers, and nothing is left to report that. */
  #warnOfPendingTimers() {
    for (const place of this.timers.pendingPlaces()) {
      if (warnedPlaces.has(place)) continue;
      warnedPlaces.add(place);
      this.embedder.log("warn", `the timer at ${place} would not survive a crash or a deployment: use \`setTimer\` or \`onTick\``);
    }
  }

  #reportDroppedTimers() {
    const places = this.embedder.hasEnded ? [] : this.timers.takePlaces();
    if (places.length === 0) return;

    notify(this.id, { DroppedTimers: { service: this.runner.service, place: places[0], count: places.length } });
  }

  /** @param {string} service */
  #construct(service) {
    const { runner } = this;
    runner.construct(service);
    this.ticks = Boolean(runner.room.onTick ?? runner.room.onInput);
    if (this.ticks) this.quiet = this.#jobs.quietMessagesOf(service);

    for (const [index, handler] of runner.messages.entries()) {
      if (handler.constructor.name === "AsyncFunction") notify(this.id, { Awaits: { index } });
    }
  }

  /** @param {Job} job */
  #handle(job) {
    const { embedder, runner } = this;
    const { kind, slot } = job;
    // The node sent these jobs before it learned what a posted handler has done.
    if (kind === Handler.MESSAGE && (embedder.hasEnded || embedder.removed.has(slot))) {
      throw new ApiError(409, "enter a room first", "not_in_room");
    }
    if (kind === Handler.TICK && embedder.hasEnded) return this.#finish(job, undefined);
    if (kind === Handler.JOIN) embedder.removed.delete(slot);
    if (kind === Handler.DISPOSE) {
      // The room is over, so its timers are no loss.
      this.#isLeaving = false;
      this.#isStored = false;
    }

    this.#changes.handleJob();
    const value = job.value === undefined ? decodePayload(job.payload) : job.value;
    if (kind === Handler.TICK) this.#announceQuiet(value[0]);
    /** @type {any} */
    const result = kind === Handler.MESSAGE ? this.#runMessage(job, value) : runner.run(kind, value, slot, job.detail);

    // Query builders return objects with `then` that aren't promises.
    if (typeof result?.then === "function") this.#await(job, result);
    else this.#finish(job, result);
  }

  /** @param {Job} job @param {unknown} value */
  #runMessage({ slot, number }, value) {
    this.#recent.add(number);
    const effectCount = effects.count;
    /** @type {any} */
    let result;
    try {
      result = this.runner.run(Handler.MESSAGE, value, slot, number);
      return result;
    } finally {
      // A handler may send something, and then throw.
      if (effects.count !== effectCount || typeof result?.then === "function") this.quiet?.handleEffect(number);
    }
  }

  /** Tells the node which messages can wait for the next tick. @param {number} periodMs */
  #announceQuiet(periodMs) {
    this.#recent.handleTick(periodMs);
    const mask = (this.quiet?.maskFor(periodMs) ?? 0) & this.#recent.mask;
    if (mask !== this.#quietMask) notify(this.id, { Quiet: { mask } });
    this.#quietMask = mask;
  }

  /** @param {Job} job @param {unknown} result */
  #finish(job, result) {
    const { kind, detail } = job;
    if (job.reply === 0) return;
    if (kind === Handler.TICK && detail) return this.#reply(job, Frame.REPLY, this.#parts.encode(JSON.parse(detail)));

    if (kind === Handler.MESSAGE && detail) return this.#replyWithParts(job, encodeShown(result, "result"));

    const hasResult = kind === Handler.MESSAGE || kind === Handler.JOIN || kind === Handler.AUTH;
    this.#reply(job, Frame.REPLY, hasResult ? encodeShown(result, "result") : "null");
  }

  /** @param {Job} job @param {string} result */
  #replyWithParts(job, result) {
    try {
      this.#reply(job, Frame.REPLY, Buffer.concat([Buffer.from(`${result}\n`), this.#encodeTimed(job.detail)]));
    } catch (error) {
      // After a failure, the node keeps the values that it had.
      this.#parts.forgetAll();
      throw error;
    }
  }

  /** Reads the parts, and tells the node whether a response can wait for that. @param {string} request */
  #encodeTimed(request) {
    const began = performance.now();
    const parts = this.#parts.encode(JSON.parse(request));

    const areQuick = performance.now() - began <= QUICK_PARTS_MS;
    if (areQuick !== this.#hasQuickParts) notify(this.id, { QuickParts: areQuick });
    this.#hasQuickParts = areQuick;
    return parts;
  }

  /**
   * Holds back the other jobs until a handler's promise settles.
   * @param {Job} job
   * @param {PromiseLike<unknown>} promise
   */
  async #await(job, promise) {
    this.#pending = { job };
    this.embedder.isAwaiting = true;
    if (job.reply === 0) {
      notify(this.id, { Awaits: { index: job.number } });
      this.#pending.timer = setTimeout(() => this.#expire(job), POSTED_MS);
    }

    const began = performance.now();
    try {
      const result = await promise;
      if (job.kind === Handler.TICK) this.#reportLongWait(job, began);
      if (this.#pending?.job === job) this.#finish(job, result);
    } catch (error) {
      if (this.#pending?.job === job) this.#fail(job, error);
    }
    // Many handlers can continue in a row, and none of them blocks the thread by itself.
    beat();
    if (this.#pending?.job === job) this.#resume();
  }

  /** @param {Job} tick @param {number} began */
  #reportLongWait(tick, began) {
    const ms = performance.now() - began;
    // Any tick waits while other code blocks the thread.
    if (ms <= slowTickMs(tick) || this.#jobs.blockedAt > began) return;
    this.embedder.log("slow", `onTick: awaited something for ${Math.round(ms)} ms, so its room skips ticks`);
  }

  /** @param {Job} job */
  #expire(job) {
    if (this.#pending?.job !== job) return;
    this.#fail(job, new Error("the handler timed out"));
    this.#abandon();
  }

  /** A handler that has timed out can't be stopped, and must not continue behind later ones. So it keeps the room. */
  #abandon() {
    // It may be waiting for a package whose work was dropped. `onAuth` has no room.
    if (this.#jobs.isTainted) return this.abandonWithProcess();
    if (!this.#pending || !this.runner.room) return this.#resume();

    this.#pending.timer = setTimeout(() => this.#leaveHandlerBehind(), OVERTIME_MS);
  }

  /** Frees the room from a handler that may never finish. */
  #leaveHandlerBehind() {
    const name = this.#pending && this.#nameOf(this.#pending.job);
    this.embedder.log("warn", `${name}: still running after its timeout, so the room drops all callbacks and continues`);
    this.#reportDroppedTimers();

    try {
      this.runner.rebuild("a handler timed out, so its room has continued with a new object");
    } catch (error) {
      return this.abort(this.runner.explain(error));
    }
    this.#resume();
  }

  #resume() {
    clearTimeout(this.#pending?.timer);
    this.#pending = undefined;
    this.embedder.isAwaiting = false;
    this.#changes.handleJob();
    this.#jobs.prepend(this.#queue.splice(0));
  }

  /** @param {Job} job */
  #settle({ number, payload }) {
    if (!this.#pending) this.#changes.handleCallback();
    this.runner.link.settle(number | 0, decodePayload(payload));
  }

  /** @param {Job} job @param {unknown} error */
  #fail(job, error) {
    this.runner.announce(error, this.#nameOf(job), job.slot);
    if (job.reply !== 0) this.#reply(job, Frame.FAILURE, toJson(this.runner.explain(error)));
    else if (!(error instanceof ApiError) || error.code >= 500) this.runner.report(error, "a handler failed");
  }

  /** @param {Job} job @param {number} kind @param {string | Buffer} body */
  #reply({ reply }, kind, body) {
    if (reply !== 0) send(kind, this.id, reply, body);
  }
}
