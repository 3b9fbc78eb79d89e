// `NodeEmbedder`: sends one room's commands to the node. A command with a result blocks the whole process, so the
// embedder serves what it can from the facts that came with the job. Read next: src/node/tenant.rs.

import { plainJson, toJson } from "../payloads.js";
import { Handler } from "../runner.js";
import { lastUse, usedByCallbacks } from "./context.js";
import { places } from "./project.js";
import { Schedule } from "./schedule.js";
import { codec } from "./values.js";
import { Frame, Kind, notify, request, send } from "./wire.js";

/** @typedef {{ identity: unknown[], claims: string, isConnected: boolean }} ClientFacts */

/** The number of the last operation that was posted. Its ID is negative, unlike those that the node chooses. */
let lastPosted = 0;

export class NodeEmbedder {
  codec = codec;
  places = places;
  /** The job whose code is on the stack. Its facts expire at an `await`. @type {import("./wire.js").Job | undefined} */
  job;
  /** Whether a handler is awaiting something. */
  isAwaiting = false;
  isGone = false;
  hasEnded = false;
  /** By slot. They are current for the job's caller. @type {Map<number, ClientFacts>} */
  clients = new Map();
  /** @type {number[]} */
  #memberSlots = [];
  /** The same, once they have been searched. @type {Set<number> | undefined} */
  #memberSet;
  /** Whether the members' slots and facts are current for the job. */
  knowsMembers = false;
  /** The clients that the room has removed, until `onLeave` runs. @type {Set<number>} */
  removed = new Set();
  /** The commands of callbacks that wait for the next job. @type {{ name: string, fields: any, body: string, due?: number }[]} */
  #deferred = [];
  /** The last job that has used a timer, and its copy of them. @type {{ job: object, schedule?: Schedule } | undefined} */
  #timers;
  /** @type {string | undefined} */
  #key;
  #id;
  #onCallback;

  /** @param {number} id @param {() => void} onCallback Runs before code outside a job uses the room. */
  constructor(id, onCallback) {
    this.#id = id;
    this.#onCallback = onCallback;
  }

  touch() {
    lastUse.room = this.#id;
    if (this.job !== undefined) return;
    if (this.isGone) throw new Error("the room has ended or moved: stop its callbacks in `[Symbol.dispose]`");
    usedByCallbacks.add(this.#id);
    this.#onCallback();
  }

  /** @param {string} level @param {string} text */
  log(level, text) {
    notify(this.#id, { Log: { level, text } });
  }

  /** @returns {number} */
  time() {
    return this.job && this.job.time >= 0 ? this.job.time : this.#request("Time", {});
  }

  /** @param {number[]} slots */
  setMembers(slots) {
    this.#memberSlots = slots;
    this.#memberSet = undefined;
  }

  /** @returns {number[]} */
  members() {
    if (!this.#expectMembers()) return this.#request("Members", {});
    return this.removed.size > 0 ? this.#memberSlots.filter((slot) => !this.removed.has(slot)) : this.#memberSlots;
  }

  /** @param {number} slot @returns {boolean} */
  isConnected(slot) {
    return this.#factsOf(slot)?.isConnected ?? this.#request("IsConnected", { slot });
  }

  /** @param {string} name @param {any} fields @param {string} body */
  command(name, fields, body) {
    if (name === "Key") return this.#readKey();

    this.touch();
    const isCallback = this.job === undefined && !this.isAwaiting;
    switch (name) {
      case "Send":
      case "Broadcast":
        // The node rejects such a name, and the handler should see that error.
        if (!/^[^$]/.test(fields.event)) break;
        return isCallback && fields.afterSync ? this.#deferred.push({ name, fields, body }) : this.#postChecked(name, fields, body);
      case "Schedule":
      case "CancelTimer":
      case "DueTime":
        return isCallback ? this.#deferTimer(name, fields, body) : this.#useTimer(name, fields, body);
      case "Outside":
        // A handler's reply follows its commands. Other code must learn at once that its room isn't running.
        if (this.job && this.job.kind < Kind.CONSTRUCT) return this.#postOperation(name, fields, body);
        break;
      case "Identify":
        return this.clients.get(fields.slot)?.identity ?? this.#request(name, fields);
      case "Claims": {
        const facts = this.#factsOf(fields.slot);
        if (facts) return JSON.parse(facts.claims);
        break;
      }
      case "Remove":
        if (this.#request(name, fields)) this.removed.add(fields.slot);
        return undefined;
      case "End":
        this.#request(name, fields);
        this.hasEnded = true;
        return undefined;
    }
    return this.#request(name, fields, body);
  }

  /** An error's report needs it even after the room is gone. */
  #readKey() {
    this.#key ??= this.#request("Key", {});
    return this.#key;
  }

  /** Sends the commands that callbacks have left for the next job. */
  postDeferred() {
    if (this.#deferred.length === 0) return;
    for (const { name, fields, body } of this.#deferred.splice(0)) this.#post(name, fields, body);
  }

  /**
   * A job's first use of a timer asks the node. The second copies all timers, so that further ones needn't.
   * @param {string} name
   * @param {any} fields
   * @param {string} body
   */
  #useTimer(name, fields, body) {
    const { job } = this;
    if (!job || this.#timers?.job !== job || this.hasEnded) {
      this.#timers = job && { job };
      return this.#request(name, fields, body);
    }

    this.#timers.schedule ??= new Schedule(this.#request("Timers", {}));
    const result = this.#timers.schedule.apply(name, fields, body);
    if (result === undefined) {
      this.#timers = undefined;
      return this.#request(name, fields, body);
    }

    if (name !== "DueTime") this.#postChecked(name, fields, body);
    return result;
  }

  /** Returns the operation's ID without waiting for the node. @param {string} name @param {object} fields @param {string} body */
  #postOperation(name, fields, body) {
    lastPosted = (lastPosted % (2 ** 31 - 1)) + 1;
    this.#post(name, fields, body, -lastPosted >>> 0);
    return -lastPosted;
  }

  /**
   * The node may be saving a state from before the callback. Changing a timer only in the next job keeps the
   * saved timers and the saved state consistent.
   * @param {string} name
   * @param {any} fields
   * @param {string} body
   */
  #deferTimer(name, fields, body) {
    // This makes the node take that job before it runs a timer that may be canceled or replaced here.
    if (name !== "DueTime") notify(this.#id, "Changed");

    if (name === "Schedule") {
      const due = this.time() + fields.ms;
      this.#deferred.push({ name, fields, body, due });
      return due;
    }

    const pending = this.#deferred.findLast((command) => command.fields.name === fields.name);
    const due = pending ? (pending.due ?? null) : this.#request("DueTime", fields);
    if (name === "DueTime") return due;

    this.#deferred.push({ name, fields, body });
    return due !== null;
  }

  /** @param {number} slot */
  #factsOf(slot) {
    if (slot === this.job?.slot) return this.clients.get(slot);
    if (!this.#expectMembers()) return undefined;

    this.#memberSet ??= new Set(this.#memberSlots);
    return this.#memberSet.has(slot) ? this.clients.get(slot) : undefined;
  }

  /** Returns whether the members came with the job. If not, they will with the next one of its kind. */
  #expectMembers() {
    if (!this.job) return false;
    if (this.knowsMembers) return true;

    const { kind, number } = this.job;
    notify(this.#id, { ReadsMembers: { kind, number: kind === Handler.MESSAGE ? number : 0 } });
    return false;
  }

  /** @param {string} name @param {object} fields @param {string} body @param {number} operation The ID of one that it starts. */
  #post(name, fields, body, operation = 0) {
    send(Frame.COMMAND, this.#id, operation, `${toJson({ [name]: fields })}\n${body}`);
  }

  /** Same as `#post`, for fields whose types are known. @param {string} name @param {object} fields @param {string} body */
  #postChecked(name, fields, body) {
    send(Frame.COMMAND, this.#id, 0, `{"${name}":${plainJson(fields)}}\n${body}`);
  }

  /** @param {string} name @param {object} fields */
  #request(name, fields, body = "") {
    return request(this.#id, `${toJson({ [name]: fields })}\n${body}`);
  }
}
