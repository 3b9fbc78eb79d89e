// The entering call of a queue's match, which the search begins and the page's handle continues.
import { Synced, moduleEnter } from "../../sync.js";

/** @import { EntranceHooks } from "../../sync.js" */
/** @import { Client } from "./guest.js" */

/** A call for each handle would run `onAuth` and `onJoin` twice, and repeat their events. */
export class MatchSeat {
  /** Set by the handle's entrance. @type {EntranceHooks} */
  #hooks = Object();
  /** They end the call, until another handle takes it over. @type {(() => void)[]} */
  #stops = [];
  /** @type {import("../../sync.js").Opened | undefined} */
  #opened;
  /** The last call's body and response. @type {[unknown, unknown]} */
  #entry = [undefined, undefined];

  /**
   * @param {Client} client
   * @param {string} service
   * @param {unknown} body
   */
  constructor(client, service, body) {
    this.handle = new Synced(client, service, { tied: true }, (hooks) => {
      this.#hooks = hooks;
      this.#stops = moduleEnter(client, `${service}.joinExisting`, body, {}, {
        ...hooks,
        entering: (reportsLoss) => this.#hooks.entering(reportsLoss),
        entered: (sent, response) => {
          this.#entry = [sent, response];
          this.#hooks.entered(sent, response);
        },
        opened: (event) => this.#hooks.opened((this.#opened = event)),
        failed: (error, isRetried) => this.#hooks.failed(error, isRetried),
        left: (event) => this.#hooks.left(event),
        ended: (reason, error) => this.#hooks.ended(reason, error),
      });
      return [() => this.#stops.splice(0).forEach((stop) => stop())];
    });
  }

  /**
   * Lets another handle continue the call, which must have succeeded.
   * @param {EntranceHooks} hooks
   * @param {(() => void)[]} stops Receives the functions that end the call, before any hook runs.
   */
  handOver(hooks, stops) {
    this.#hooks = hooks;
    stops.push(...this.#stops.splice(0));
    if (this.#opened) hooks.opened(this.#opened);
    hooks.entered(...this.#entry);
  }
}
