// A client's running calls of `stay`, and their callbacks.
import { rejectRemovedOptions } from "../shared/removed.js";
import { Stay, staysOfRoom } from "./stay.js";

/** @import { DunlinError } from "./errors.js" */
/** @import { Parts } from "./parts.js" */
/** @import { Loss } from "./stay.js" */

/**
 * @typedef {Omit<import("../../dunlin.js").StayOptions, "ended" | "failed"> & {
 *   ended?: (reason: string, error?: DunlinError) => void,
 *   failed?: (error: DunlinError, isRetried: boolean) => void }} StayOptions
 */

export class Stays {
  #parts;
  /** @type {Set<Stay>} */
  #stays = new Set();
  #lastId = 0;

  /** @param {Parts} parts */
  constructor(parts) {
    this.#parts = parts;
  }

  /** The shortest pace that the client's rooms have asked for, or `Infinity`. */
  get pace() {
    let pace = Infinity;
    for (const stay of this.#stays) pace = Math.min(pace, stay.pace);
    return pace;
  }

  list() {
    return Array.from(this.#stays);
  }

  /**
   * Same as `Client.stay`.
   * @param {string} route
   * @param {unknown} body
   * @param {(response: any) => void} entered
   * @param {StayOptions} [options]
   */
  add(route, body, entered, options = {}) {
    rejectRemovedOptions(options);
    const { ended, entering, failed, moduleDelayed, moduleSync, room, rooms = true, silent } = options;
    const { client, listeners } = this.#parts;
    this.#lastId += 1;

    const stay = new Stay(client, [route, body], {
      id: this.#lastId,
      now: this.#parts.options.now,
      room,
      rooms,
      follows: moduleSync !== undefined,
      // A plain stay shows no state that a new room could contradict.
      opens: moduleSync?.startsOver ?? true,
      onDue() {
        if (entering) listeners.call(entering);
      },
      onDelay(error) {
        if (moduleDelayed) listeners.call(moduleDelayed, error);
      },
      onAnswer(response) {
        listeners.call(entered, response);
      },
      onError(error, isRetried) {
        if (failed) listeners.call(() => failed(error, isRetried));
        if (!silent) listeners.emit("error", error);
      },
      onEnd(...cause) {
        end();
        if (ended) listeners.call(() => ended(...cause));
      },
    });

    const end = () => {
      this.#stays.delete(stay);
      stay.end();
    };
    end.repeat = () => stay.enter();
    end.moduleId = this.#lastId;
    // MobX would otherwise replace the function with one that lacks these members.
    end.isMobxAction = true;

    if (client.state === "closed") stay.end();
    else this.#stays.add(stay);
    stay.enter();
    return end;
  }

  /** @param {{ service: string, room?: string }} seat */
  leave({ service, room }) {
    const ofService = this.list().filter((stay) => stay.service === service);
    for (const stay of room === undefined ? ofService : staysOfRoom(ofService, room)) stay.finish("left");
  }

  /** @param {Loss} loss */
  handleUserChange(loss) {
    for (const stay of this.list()) stay.handleUserChange(loss);
  }

  /** @param {string | null} reason */
  handleGap(reason) {
    // A stay that a listener adds makes its own first call.
    const stays = this.list();
    this.#parts.listeners.emit("$gap", { reason });
    // A lost notification costs no seat, and entering again would add to the load that may have caused it.
    if (reason === "notification") return;

    for (const stay of stays) stay.enter();
  }

  clear() {
    for (const stay of this.#stays) stay.end();
    this.#stays.clear();
  }
}
