// Takes one handle from its options to its room, and out again.
import { DunlinError, leaveRoom } from "../../dunlin.js";
import { moduleEnter } from "../../sync.js";
import { RoomEvents } from "./events.js";
import { findSeat, waitInQueue } from "./search.js";

/** @import { Client } from "./guest.js" */
/** @import { JoinOptions, Search } from "./search.js" */
/** @import { MatchSeat } from "./seat.js" */

/** @typedef {import("../../sync.js").EntranceHooks} EntranceHooks */
/** @typedef {{ open: Set<Entry>, leaving: Promise<void> }} Seating A client's handles for one class. */

/** As long as `retryWhileFull` waits. */
const JOIN_WAIT_MS = 60_000;
/** A longer timer would fire at once. */
const TIMER_MAX_MS = 0x7fff_ffff;
/** A room can end, or lock itself, between `find` and the join. */
const FINDS_MAX = 5;

/** @type {WeakMap<Client, Map<string, Seating>>} */
const seatings = new WeakMap();

export class Entry {
  /** @type {string | undefined} */
  key;
  /** @type {Search | undefined} */
  search;
  events;

  #client;
  #service;
  #options;
  #seating;
  /** Set by `begin`. @type {EntranceHooks} */
  #hooks = Object();
  /** They end the entering call. @type {(() => void)[]} */
  #stops = [];
  #findCount = 0;
  #hasEntered = false;
  /** Whether the handle has neither had a value nor ended. */
  #isJoining = true;
  /** @type {DunlinError | null} */
  #lastError = null;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #deadline;

  /**
   * @param {Client} client
   * @param {string} service
   * @param {JoinOptions} options
   */
  constructor(client, service, options) {
    this.#client = client;
    this.#service = service;
    this.#options = options;
    this.key = options.key;
    this.events = new RoomEvents(client, service);

    const ofClient = seatings.get(client) ?? new Map();
    /** @type {Seating} */
    const seating = ofClient.get(service) ?? { open: new Set(), leaving: Promise.resolve() };
    seatings.set(client, ofClient.set(service, seating));
    this.#seating = seating;
  }

  /**
   * The handle's entrance. Returns its cleanup functions.
   * @param {EntranceHooks} hooks
   */
  begin(hooks) {
    this.#hooks = hooks;
    this.#seating.open.add(this);
    this.#setDeadline();
    this.#start();

    return [
      this.#client.on("$room.event", (event) => this.events.handle(event)),
      this.#client.on("state", ({ state, reason }) => {
        // A queue's match may send events before this handle enters it.
        if (this.search?.start) this.events.request();
        if (this.#isJoining && state !== "connecting") hooks.delayed(reason);
      }),
      () => this.#stop(),
    ];
  }

  /** @param {import("../../sync.js").SyncStatus} status */
  handleStatus({ state, error }) {
    this.#lastError = error;
    if (state === "joining") return;

    this.#isJoining = false;
    clearTimeout(this.#deadline);
  }

  /** Gives up the seat, unless another handle follows the same room. */
  leave() {
    const isShared = this.#others().some((other) => other.key === this.key);
    if (this.#stops.length === 0 || isShared) return;

    // Without a connection, the handle's tie releases the seat once the session resumes.
    this.#seating.leaving = leaveRoom(this.#client, this.#service).catch(() => {});
  }

  /** Resolves once the server knows of the last `leave`, or can't be reached. */
  get left() {
    return this.#seating.leaving;
  }

  #others() {
    return Array.from(this.#seating.open).filter((other) => other !== this);
  }

  async #start() {
    // Until the previous room knows that the player has left, the server would return that seat.
    for (let left; left !== this.left; ) await (left = this.left);
    if (!this.#seating.open.has(this)) return;

    const { create, key, spectate } = this.#options;
    if (key !== undefined) this.#enter(spectate ? "watch" : create ? "join" : "joinExisting");
    else if (create) this.#enter("create");
    else this.#find();
  }

  #find() {
    const isQueued = this.#options.queue !== undefined;
    if (isQueued) this.events.request();

    this.#findCount += 1;
    this.search = (isQueued ? waitInQueue : findSeat)(this.#client, this.#service, this.#options, {
      found: (key, seat) => {
        this.key = key;
        this.#forgetDelay();
        if (isQueued) this.#setDeadline();
        this.#enter("joinExisting", seat);
      },
      failed: (error, isRetried) => (isRetried ? this.#hooks.delayed(error) : this.#hooks.ended("refused", error)),
      waiting: (queue) => {
        // A wait for other players has no limit, and the status shows it.
        clearTimeout(this.#deadline);
        this.#hooks.describe({ queue });
      },
    });
  }

  /** An error that the search has overcome must not explain a later timeout. */
  #forgetDelay() {
    if (this.#isJoining && this.#lastError !== null) this.#hooks.delayed(null);
  }

  /**
   * @param {string} method
   * @param {MatchSeat} [seat] The search's call, if that has entered the room.
   */
  #enter(method, seat) {
    // A session is in one room of a class, so the other handles' calls would reach this one.
    for (const other of this.#others()) {
      if (other.#stops.length > 0 && (other.key !== this.key || this.key === undefined)) other.#hooks.ended("switched");
    }
    // A listener of those handles may have closed this one.
    if (!this.#seating.open.has(this)) return;

    const hooks = this.#hooks;
    /** @type {EntranceHooks} */
    const ownHooks = {
      ...hooks,
      entering: (reportsLoss) => {
        this.events.request();
        hooks.entering(reportsLoss);
      },
      entered: (sent, response) => {
        const key = this.key ?? String(response);
        this.key = key;
        this.#hasEntered = true;
        hooks.entered(sent, response);
        this.search?.close();
        this.events.follow(key);
      },
      failed: (error, isRetried) => this.#handleFailure(error, isRetried),
    };
    if (seat) return seat.handOver(ownHooks, this.#stops);

    const body = { ...this.#options.data, room: this.key };
    this.#stops = moduleEnter(this.#client, `${this.#service}.${method}`, body, this.#options, ownHooks);
  }

  /**
   * @param {DunlinError} error
   * @param {boolean} isRetried
   */
  #handleFailure(error, isRetried) {
    const isFound = this.#findCount > 0 && this.#options.queue === undefined;
    const isTaken = !this.#hasEntered && ["no_room", "full"].includes(error.details?.reason);
    if (isRetried || !isFound || !isTaken || this.#findCount === FINDS_MAX) return this.#hooks.failed(error, isRetried);

    for (const stop of this.#stops.splice(0)) stop();
    this.key = undefined;
    this.#find();
  }

  #setDeadline() {
    const { timeout = JOIN_WAIT_MS } = this.#options;
    clearTimeout(this.#deadline);
    if (timeout > TIMER_MAX_MS) return;

    this.#deadline = setTimeout(() => {
      const error = new DunlinError("timeout", `cannot join a room of ${this.#service} within ${timeout} ms`);
      this.#hooks.ended("timeout", this.#lastError ?? error);
    }, timeout);
  }

  #stop() {
    this.#seating.open.delete(this);
    clearTimeout(this.#deadline);
    for (const stop of this.#stops.splice(0)) stop();
    this.search?.close();
    this.events.close();
  }
}
