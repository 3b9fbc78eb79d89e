// The tables that the page requests apart from the state. Each says when it was read, and which nodes it may lack.

import { read } from "./feed.js";
import { channels, roomKeys, sessions } from "./tables.js";

/** @typedef {{name: string, silence: string | null}} Node */

const $ = (/** @type {string} */ id) => /** @type {HTMLInputElement} */ (document.getElementById(id));

/** The nodes that have missed the latest poll, and so probably a search too. @type {string[]} */
let silentNodes = [];

class Search {
  #isRunning = false;
  #isAskedAgain = false;
  /** @type {Date | undefined} */
  #readAt;

  /**
   * @param {string} id The table's ID.
   * @param {{path: () => string, fill: (table: any, found: any) => void, intervalMs: number}} options
   */
  constructor(id, options) {
    this.id = id;
    this.options = options;
  }

  /** Repeats the search if its table is shown and its result is old enough. */
  refresh() {
    const isDue = !this.#readAt || Date.now() - this.#readAt.getTime() >= this.options.intervalMs;
    if (isDue && !this.#isRunning && !$(this.id).closest("[hidden]")) this.run();
  }

  /** Searches now, or right after the request that is running. */
  async run() {
    this.#isAskedAgain = true;
    if (this.#isRunning) return;

    this.#isRunning = true;
    while (this.#isAskedAgain) {
      this.#isAskedAgain = false;
      await this.#request();
    }
    this.#isRunning = false;
  }

  async #request() {
    let warning;
    try {
      this.options.fill($(this.id), await read(this.options.path()));
      this.#readAt = new Date();
      $(this.id).toggleAttribute("data-stale", false);
      warning = silentNodes.length ? `It may be incomplete: no response from ${silentNodes.join(", ")}.` : "";
    } catch (error) {
      $(this.id).toggleAttribute("data-stale", true);
      warning = `Cannot update the list: ${/** @type {Error} */ (error).message}`;
    }

    $(`${this.id}-time`).textContent = this.#readAt ? `As of ${this.#readAt.toLocaleTimeString()}.` : "";
    $(`${this.id}-warning`).textContent = warning;
  }
}

const query = (/** @type {string} */ id) => encodeURIComponent($(id).value);

export const roomSearch = new Search("keys", { path: () => `api/rooms?key=${query("key")}`, fill: roomKeys, intervalMs: 0 });

/** A search without a match reads all user IDs. */
export const sessionSearch = new Search("sessions", { path: () => `api/sessions?uid=${query("uid")}`, fill: sessions, intervalMs: 3000 });

/** A search reads all channels of all nodes, so it is repeated only on request. */
export const channelSearch = new Search("channels", {
  path: () => `api/channels?name=${encodeURIComponent($("channel").value.trim())}`,
  fill: channels,
  intervalMs: Infinity,
});

/** @param {{nodes: Node[]}} state */
export function refreshSearches({ nodes }) {
  silentNodes = nodes.filter(({ silence }) => silence).map(({ name }) => name);
  for (const search of [roomSearch, sessionSearch, channelSearch]) search.refresh();
}
