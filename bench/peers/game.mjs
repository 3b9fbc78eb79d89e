// The parts of the peers in JavaScript that do not depend on their framework: the options, and the state of a match.
// bench/src/game/services.rs is dunlin's side.
import { readFileSync } from "node:fs";
import { parseArgs } from "node:util";

/** @typedef {{ name: string, x: number, y: number, score: number, text: string }} Move */

export const HOST = "127.0.0.1";
export const TICK_MS = 50;
/** Processor time of a tick of a busy room. */
const BUSY_US = 1000;

const text = /** @type {const} */ ({ type: "string" });
export const options = parseArgs({
  options: { port: text, "api-port": text, "api-key": text, cert: text, key: text, application: text, transport: text },
}).values;

/** The certificate and its key, if clients connect over TLS. */
export const tls = options.cert && options.key ? { cert: readFileSync(options.cert), key: readFileSync(options.key) } : undefined;

/** A room whose ticks send its state, which inputs change. */
export class Match {
  /** @type {Move} */
  #state = { name: "ann", x: 12.5, y: -3.25, score: 1200, text: "" };
  #ticks = 0;
  #inputs = 0;
  #key;
  #isBusy;

  /**
   * @param {string} key
   * @param {boolean} isBusy Whether each tick computes.
   */
  constructor(key, isBusy) {
    this.#key = hex(Number(key));
    this.#isBusy = isBusy;
  }

  /** @param {Move} move */
  input(move) {
    this.#state.x = move.x;
    this.#state.y = move.y;
    this.#inputs += 1;
  }

  /** Returns the state to send. Its text is the stamp that the load checks. */
  tick() {
    if (this.#isBusy) compute();
    this.#ticks += 1;
    this.#state.text = `#${this.#key}${hex(this.#ticks)}${hex(this.#inputs)} a quick brown duck`;
    return this.#state;
  }
}

/** @param {number} number */
function hex(number) {
  return number.toString(16).padStart(8, "0");
}

function compute() {
  const begin = process.cpuUsage();
  for (;;) {
    const { user, system } = process.cpuUsage(begin);
    if (user + system >= BUSY_US) return;
  }
}
