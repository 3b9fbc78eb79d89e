// The module `dunlin`, which dunlin.d.ts documents.

import { ROOM_MEMBERS, trapMembers } from "./foreign.js";
import { Client, linkOf, rejectForeignMember } from "./embedder.js";
import { ask, callOf, pageOf } from "./handles.js";
import { encodeExact, toShown } from "./payloads.js";

export { channels, rooms, users } from "./handles.js";
export { onError, onShutdown } from "./hooks.js";
export { ApiError, env } from "./embedder.js";
export { synced } from "./synced.js";
export { login } from "./web.js";

const BROADCAST_OPTIONS = ["except", "afterSync"];
const TIMER_ADVICE = "to repeat a timer, set it again in its handler";

export class Room {
  static {
    trapMembers(this.prototype, "this", ROOM_MEMBERS, rejectForeignMember);
  }

  state = {};
  sync = {};
  syncPrivate = {};
  messages = {};
  serverMessages = {};
  timers = {};

  get key() {
    return linkOf(this).command("Key");
  }

  get time() {
    return linkOf(this).embedder.time();
  }

  get clients() {
    return linkOf(this).members();
  }

  /**
   * @param {string} event
   * @param {unknown} [data]
   * @param {{ except?: Client | Iterable<Client>, afterSync?: boolean }} [options]
   */
  broadcast(event, data, options) {
    const link = linkOf(this);
    link.checkOptions("broadcast", options, BROADCAST_OPTIONS);

    const except = options?.except ? Client.slotsOf(options.except) : undefined;
    link.push("Broadcast", { event, except, afterSync: Boolean(options?.afterSync) }, data);
  }

  /** @param {string} name @param {number} ms @param {unknown} [data] @param {unknown} [options] */
  setTimer(name, ms, data, options) {
    linkOf(this).rejectOptions("setTimer", options, TIMER_ADVICE);
    return schedule(this, "Timer", name, ms, data);
  }

  /** @param {string} name @param {number} ms @param {unknown} [data] @param {unknown} [options] */
  setDeadline(name, ms, data, options) {
    linkOf(this).rejectOptions("setDeadline", options, TIMER_ADVICE);
    return schedule(this, "Deadline", name, ms, data);
  }

  /** @param {string} name @param {number} ms @param {unknown} [data] @param {unknown} [options] */
  setTurnDeadline(name, ms, data, options) {
    linkOf(this).rejectOptions("setTurnDeadline", options, TIMER_ADVICE);
    schedule(this, "Turn", name, ms, data);
  }

  /** @param {string} name */
  dueTime(name) {
    return linkOf(this).command("DueTime", { name }) ?? undefined;
  }

  /** @param {string} name */
  cancelTimer(name) {
    return linkOf(this).command("CancelTimer", { name });
  }

  /** @param {unknown} info */
  setInfo(info) {
    linkOf(this).command("SetInfo", { info: toShown(info, "info") ?? null });
  }

  /** @param {boolean} isListed */
  setListed(isListed) {
    linkOf(this).command("SetListed", { isListed });
  }

  /** @param {number} count */
  setMaxClients(count) {
    if (!Number.isSafeInteger(count) || count < 0) throw new RangeError("`setMaxClients` needs a whole number from 0");
    linkOf(this).command("SetMaxClients", { count });
  }

  /** @param {string} service @param {unknown} [options] */
  listRooms(service, options) {
    const link = linkOf(this);
    link.rejectOptions("listRooms", options, "filter or sort its result");
    return ask("List", pageOf("listRooms", service), link);
  }

  /** @param {string} route @param {unknown} [body] @param {string} [key] */
  call(route, body, key) {
    const link = linkOf(this);
    try {
      return ask("Call", callOf(route, body, key), link);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  end() {
    linkOf(this).command("End");
  }
}

/** @param {Room} room @param {string} kind @param {string} name @param {number} ms @param {unknown} data */
function schedule(room, kind, name, ms, data) {
  const text = String(name);
  const handler = text.includes(":") ? text.slice(0, text.indexOf(":")) : text;
  if (!Object.hasOwn(room.timers, handler)) throw new TypeError(`\`timers\` has no entry \`${handler}\``);
  if (!Number.isFinite(ms)) throw new TypeError("a timer's delay must be a number of milliseconds");

  const link = linkOf(room);
  const body = encodeExact(data, "data");
  return link.command("Schedule", { kind, name, handler, ms: Math.max(0, Math.round(ms)) }, body);
}
