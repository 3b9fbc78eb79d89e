// `HostedRoom`: runs the turns of one room, or one call of `onAuth`.
//
// Invariants: turns run in order, one at a time, also across `await`; a turn that the node awaits gets one
// reply, after all its commands, unless the node has abandoned it.

import { ApiError, toJson } from "../host.js";
import { Handler, Runner } from "../runner.js";
import { Changes } from "./changes.js";
import { NodeHost } from "./host.js";
import { beat } from "./pulse.js";
import { Parts } from "./sync/parts.js";
import { PendingTimers } from "./timers.js";
import { Frame, Kind, notify, send } from "./wire.js";

/** @typedef {import("./wire.js").Turn} Turn */

/** No call's timeout covers a posted handler. This is just below the default one. */
const POSTED_MS = 9000;
/** A turn that takes this long is reported, and so is a tick that exceeds both its period and the second time. */
const SLOW_MS = 100;
const SLOW_TICK_MS_MIN = 20;
/** What `onError` and the log call the turns that aren't handlers. @type {Map<number, string>} */
const WORK = new Map([
  [Kind.CONSTRUCT, "constructor"],
  [Kind.RESTORE, "restore"],
  [Kind.RESUME, "restore"],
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

/** A tick's payload starts with its period. @param {Turn} tick */
const slowTickMs = (tick) => Math.max(Number.parseFloat(tick.payload.slice(1)), SLOW_TICK_MS_MIN);

export class HostedRoom {
  /** Whether ticks synchronize and save the room anyway. */
  ticks = false;
  timers = new PendingTimers();
  /** The handler that is awaiting something. @type {{ turn: Turn, olderOperations: number[], timer?: NodeJS.Timeout } | undefined} */
  #pending;
  /** The turns behind it. @type {Turn[]} */
  #queue = [];
  /** Why the room was aborted. @type {string | undefined} */
  #fault;
  /** Whether the room can continue from a save after it has left this process. */
  #isSaved = false;
  #changes = new Changes(this);
  #parts;
  #turns;

  /** @param {number} id @param {import("./turns.js").Turns} turns */
  constructor(id, turns) {
    this.id = id;
    this.isDev = turns.isDev;
    this.host = new NodeHost(id, () => {
      turns.handleCallback(id);
      if (!this.host.isAwaiting) this.#changes.handleCallback();
    });
    this.runner = new Runner(this.host, turns.classes);
    this.#parts = new Parts(this.runner, (text) => this.host.log("warn", text));
    this.#turns = turns;
  }

  /** Whether a handler is awaiting something, or a callback has just used the room. */
  get hasPendingWork() {
    return this.#pending !== undefined || this.#changes.hasRecentCallback;
  }

  /** @param {Turn} turn */
  receive(turn) {
    if (turn.kind === Kind.SETTLE) this.#settle(turn);
    else if (turn.kind === Kind.ABANDON && this.#pending?.turn.reply === turn.number) this.#abandon();
    else if (this.#pending && turn.kind !== Kind.DROP) this.#queue.push(turn);
    else if (!this.#learn(turn)) this.#enter(turn);
  }

  /** Gives up a room whose code was cut short, because its state may be half updated. @param {object} thrown */
  abort(thrown) {
    const turn = this.host.turn ?? this.#pending?.turn;
    this.host.turn = undefined;
    this.host.isGone = true;
    this.#fault = toJson(thrown);

    notify(this.id, { Abort: thrown });
    if (turn) this.#reply(turn, Frame.FAILURE, this.#fault);
    if (this.#pending) this.#resume();
  }

  abandonWithProcess() {
    if (!this.#fault) this.abort(COLLATERAL);
  }

  /** @param {Turn} turn @param {number} ms */
  reportIfSlow(turn, ms) {
    if (ms <= (turn.kind === Handler.TICK ? Math.min(slowTickMs(turn), SLOW_MS) : SLOW_MS)) return;

    this.host.log("slow", `${this.#nameOf(turn)}: blocked all rooms for ${Math.round(ms)} ms`);
  }

  /** @param {Turn} turn */
  #nameOf({ kind, number, detail }) {
    if (kind < Kind.CONSTRUCT) return this.runner.nameOf(kind, kind === Handler.MESSAGE ? number : detail);
    return WORK.get(kind) ?? "callback";
  }

  /** Stores facts about clients. Returns false for other turns. @param {Turn} turn */
  #learn({ kind, slot, number, detail, payload }) {
    const { host } = this;
    if (kind === Kind.CLIENT) {
      host.clients.set(slot, { identity: JSON.parse(detail), claims: payload, isConnected: number === 1 });
    } else if (kind === Kind.MEMBERS) {
      if (payload) host.memberSlots = JSON.parse(payload);
      host.knowsMembers = true;
    } else if (kind === Kind.RELEASE) {
      host.clients.delete(slot);
      host.removed.delete(slot);
      this.runner.link.release(slot);
      this.#parts.forget(slot);
    } else {
      return false;
    }
    return true;
  }

  /** @param {Turn} turn */
  #enter(turn) {
    if (this.#fault && turn.kind !== Kind.DROP) return this.#reply(turn, Frame.FAILURE, this.#fault);

    const { host } = this;
    host.turn = turn;
    try {
      host.postDeferred();
      if (turn.kind < Kind.CONSTRUCT) this.#handle(turn);
      else this.#reply(turn, Frame.REPLY, this.#serve(turn) ?? "");
    } catch (error) {
      this.#fail(turn, error);
    }
    host.turn = undefined;
    host.knowsMembers = false;
  }

  /** Runs a turn that isn't a handler. @param {Turn} turn @returns {string | Buffer | void} */
  #serve({ kind, number, detail, payload }) {
    const { runner } = this;
    switch (kind) {
      case Kind.PARTS:
        return this.#parts.encode(JSON.parse(detail));
      case Kind.SAVE: {
        const text = runner.save(number || Infinity);
        this.#changes.handleSave(text);
        this.#isSaved = true;
        return runner.codec.flaw ? `${text}\n${toJson(runner.codec.flaw)}` : text;
      }
      case Kind.CONSTRUCT:
        return this.#construct(detail);
      case Kind.RESTORE:
      case Kind.RESUME:
        this.#construct(detail);
        runner.restore(payload, number);
        return number < runner.room.constructor.options?.version ? runner.checkSavable() : undefined;
      case Kind.CHECK:
        runner.codec.warn(runner.state);
        runner.warnOfSessionIds();
        return runner.checkSavable();
      case Kind.LEAVING:
        return this.#warnOfTimers();
      case Kind.PLACE:
        return runner.placeInClass(detail, payload);
      case Kind.DROP:
        this.host.isGone = true;
        clearTimeout(this.#pending?.timer);
        this.#pending = undefined;
        this.#changes.stop();
        this.#parts.forgetAll();
        runner.dispose();
        return this.#isSaved ? this.#warnOfTimers() : undefined;
    }
  }

  #warnOfTimers() {
    if (!this.host.hasEnded) this.timers.warnOfPending((text) => this.host.log("warn", text));
  }

  /** @param {string} service */
  #construct(service) {
    const { runner } = this;
    runner.construct(service);
    this.ticks = Boolean(runner.room.onTick ?? runner.room.onInput);

    for (const [index, handler] of runner.messages.entries()) {
      if (handler.constructor.name === "AsyncFunction") notify(this.id, { Awaits: { index } });
    }
  }

  /** @param {Turn} turn */
  #handle(turn) {
    const { host, runner } = this;
    const { kind, slot } = turn;
    // The node sent these turns before it learned what a posted handler has done.
    if (kind === Handler.MESSAGE && (host.hasEnded || host.removed.has(slot))) {
      throw new ApiError(409, "enter a room first", "not_in_room");
    }
    if (kind === Handler.TICK && host.hasEnded) return this.#finish(turn, undefined);
    if (kind === Handler.JOIN) host.removed.delete(slot);
    if (kind === Handler.DISPOSE) this.#isSaved = false;
    // A node without peers stops its rooms instead of moving them.
    if (kind === Handler.LEAVE && turn.detail === "ended" && runner.room.constructor.options?.saveEvery) this.#warnOfTimers();

    const { payloads, waiting } = runner.link;
    const olderOperations = waiting.size > 0 ? [...waiting.keys()] : undefined;
    this.#changes.handleTurn();
    /** @type {any} */
    const result = runner.run(kind, payloads.decode(turn.payload), slot, kind === Handler.MESSAGE ? turn.number : turn.detail);

    // Query builders return objects with `then` that aren't promises.
    if (typeof result?.then === "function") this.#await(turn, result, olderOperations);
    else this.#finish(turn, result);
  }

  /** @param {Turn} turn @param {unknown} result */
  #finish(turn, result) {
    const { kind, detail } = turn;
    if (turn.reply === 0) return;
    if (kind === Handler.TICK && detail) return this.#reply(turn, Frame.REPLY, this.#parts.encode(JSON.parse(detail)));

    const hasResult = kind === Handler.MESSAGE || kind === Handler.JOIN || kind === Handler.AUTH;
    this.#reply(turn, Frame.REPLY, hasResult ? this.runner.link.payloads.encodeShown(result, "result") : "null");
  }

  /**
   * Holds back the other turns until a handler's promise settles.
   * @param {Turn} turn
   * @param {PromiseLike<unknown>} promise
   * @param {number[]} olderOperations
   */
  async #await(turn, promise, olderOperations = []) {
    this.#pending = { turn, olderOperations };
    this.host.isAwaiting = true;
    if (turn.reply === 0) {
      notify(this.id, { Awaits: { index: turn.number } });
      this.#pending.timer = setTimeout(() => this.#expire(turn), POSTED_MS);
    }

    const began = performance.now();
    try {
      const result = await promise;
      if (turn.kind === Handler.TICK) this.#reportLongWait(turn, began);
      if (this.#pending?.turn === turn) this.#finish(turn, result);
    } catch (error) {
      if (this.#pending?.turn === turn) this.#fail(turn, error);
    }
    // Many handlers can continue in a row, and none of them blocks the thread by itself.
    beat();
    if (this.#pending?.turn === turn) this.#resume();
  }

  /** @param {Turn} tick @param {number} began */
  #reportLongWait(tick, began) {
    const ms = performance.now() - began;
    // Any tick waits while other code blocks the thread.
    if (ms <= slowTickMs(tick) || this.#turns.blockedAt > began) return;
    this.host.log("slow", `onTick: awaited something for ${Math.round(ms)} ms, so its room skips ticks`);
  }

  /** @param {Turn} turn */
  #expire(turn) {
    if (this.#pending?.turn !== turn) return;
    this.#fail(turn, new Error("the handler timed out"));
    this.#abandon();
  }

  /** Stops waiting for a handler that has timed out. */
  #abandon() {
    // It may be waiting for a package whose work was dropped.
    if (this.#turns.isTainted) return this.abandonWithProcess();

    // A handler that awaits the node never continues. One that awaits anything else can't be stopped.
    const { waiting } = this.runner.link;
    for (const id of waiting.keys()) {
      if (!this.#pending?.olderOperations.includes(id)) waiting.delete(id);
    }
    this.#resume();
  }

  #resume() {
    clearTimeout(this.#pending?.timer);
    this.#pending = undefined;
    this.host.isAwaiting = false;
    this.#changes.handleTurn();
    this.#turns.prepend(this.#queue.splice(0));
  }

  /** @param {Turn} turn */
  #settle({ number, payload }) {
    if (!this.#pending) this.#changes.handleCallback();
    const { link } = this.runner;
    link.settle(number | 0, link.payloads.decode(payload));
  }

  /** @param {Turn} turn @param {unknown} error */
  #fail(turn, error) {
    this.runner.announce(error, this.#nameOf(turn), turn.slot);
    if (turn.reply !== 0) this.#reply(turn, Frame.FAILURE, toJson(this.runner.explain(error)));
    else if (!(error instanceof ApiError) || error.code >= 500) this.runner.report(error, "a handler failed");
  }

  /** @param {Turn} turn @param {number} kind @param {string | Buffer} body */
  #reply({ reply }, kind, body) {
    if (reply !== 0) send(kind, this.id, reply, body);
  }
}
