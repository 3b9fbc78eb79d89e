// A client's running calls of `stay`, and their callbacks.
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
  add(route, body, entered, { again, ended, entering, failed, room, rooms = true, silent } = {}) {
    const { client, listeners, options } = this.#parts;
    const stay = new Stay(client, [route, body], {
      now: options.now,
      room,
      rooms,
      onDue() {
        if (entering) listeners.call(entering);
      },
      onAnswer(response) {
        if (again) listeners.call(() => ([stay.route, stay.body] = again(response)));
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

    if (client.state === "closed") stay.end();
    else this.#stays.add(stay);
    stay.enter();
    return end;
  }

  /**
   * All rooms of a service have the same pace, so the key doesn't matter.
   * @param {string} service
   * @param {number} pace
   */
  setPace(service, pace) {
    for (const stay of this.#stays) {
      if (stay.service === service) stay.pace = pace;
    }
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
    for (const stay of stays) stay.enter();
  }

  clear() {
    for (const stay of this.#stays) stay.end();
    this.#stays.clear();
  }
}
