// player.js: plays a client script (interop/golden/client-scripts.md). server.js and application.js act and observe; this file has the
// order of steps, the time, and the comparison.
import { isDeepStrictEqual } from "node:util";
import { inflateSync } from "node:zlib";
import { FakeClock, replace } from "../fake-clock.js";
import { Application } from "./application.js";
import { Server } from "./server.js";

/** @typedef {Record<string, any>} Step A step, or an observation in the same form. */
/** @typedef {{ options: Step, parts: Record<string, Step[]> }} ScriptFile */
/** @typedef {{ options?: Step, steps: Step[] }} Script */

/** Fields of an expectation that are not compared. */
const INSTRUCTIONS = ["note", "within", "since", "id"];
/** Tasks without an observation after which the client counts as idle. It takes one after each response, and one to decompress. */
const IDLE_TASKS = 3;

/**
 * Rejects at the first step that fails. Scripts must not overlap, because the clock is global.
 * @param {ScriptFile} file
 * @param {Script} script
 * @param {number} seed Of the client's random numbers.
 */
export async function play(file, script, seed) {
  const clock = new FakeClock();
  const restores = [clock.install(seed), replace(globalThis, "DecompressionStream", Inflater)];
  try {
    await new Player(file.parts, { ...file.options, ...script.options }, clock).play(script.steps);
  } finally {
    for (const restore of restores) restore();
  }
}

class Player {
  #parts;
  #clock;
  #server;
  #application;
  /** All queues, in the order of time. @type {{ at: number, seen: Step }[]} */
  #observations = [];
  /** @type {Map<string, number>} */
  #marks = new Map();

  /**
   * @param {Record<string, Step[]>} parts
   * @param {Step} options
   * @param {FakeClock} clock
   */
  constructor(parts, options, clock) {
    const observe = (/** @type {Step} */ seen) => void this.#observations.push({ at: clock.now, seen });
    this.#parts = parts;
    this.#clock = clock;
    this.#server = new Server(observe);
    this.#application = new Application(options, this.#server.WebSocket, observe);
  }

  /** @param {Step[]} steps */
  async play(steps) {
    await this.#settle();
    await this.#runAll(steps);
    this.#expectNothing("dial");
  }

  /** @param {Step[]} steps */
  async #runAll(steps) {
    for (const [index, step] of steps.entries()) {
      try {
        await this.#run(step);
      } catch (cause) {
        const shown = JSON.stringify({ ...step, steps: undefined });
        throw new Error(`step ${index + 1} ${shown} at ${this.#clock.now} ms:\n${/** @type {Error} */ (cause).message}`, { cause });
      }
    }
  }

  /** @param {Step} step */
  async #run(step) {
    if (step.app || step.server) {
      this.#expectNothing("dial");
      (step.app ? this.#application : this.#server).act(step);
      await this.#settle();
    } else if (step.client || step.event) {
      await this.#expect(step);
    } else if (step.wait !== undefined) {
      await this.#advance(this.#clock.now + step.wait, () => this.#observations.length > 0);
      this.#expectNothing(null);
    } else if (step.sleep) {
      this.#clock.slept += step.sleep;
    } else if (step.mark) {
      this.#marks.set(step.mark, this.#clock.now);
    } else if (step.heartbeats) {
      expectBetween(this.#server.takeHeartbeats(), step.heartbeats, "heartbeats");
    } else if (step.repeat) {
      for (let round = 0; round < step.repeat; round += 1) await this.#runAll(step.steps);
    } else {
      await this.#runAll(this.#parts[step.include]);
    }
  }

  /** @param {Step} step */
  async #expect(step) {
    const queue = queueOf({ connection: this.#server.current, ...step });
    const find = () => this.#observations.findIndex(({ seen }) => queueOf(seen) === queue);
    const start = step.since ? Number(this.#marks.get(step.since)) : this.#clock.now;
    if (step.within) await this.#advance(start + step.within[1], () => find() >= 0);
    if (find() < 0) throw new Error(`missing; other observations: ${JSON.stringify(this.#observations)}`);
    const [{ at, seen }] = this.#observations.splice(find(), 1);
    const pattern = Object.fromEntries(Object.entries(step).filter(([name]) => !INSTRUCTIONS.includes(name)));
    if (!matches(pattern, seen)) throw new Error(`observed ${JSON.stringify(seen)}`);
    if (step.within) expectBetween(at - start, step.within, "ms");
    this.#server.handleMatch(step, seen);
  }

  /** @param {string | null} allowed A queue that may have observations. */
  #expectNothing(allowed) {
    const unexpected = this.#observations.find(({ seen }) => queueOf(seen) !== allowed);
    if (unexpected) throw new Error(`unexpected ${JSON.stringify(unexpected.seen)} at ${unexpected.at} ms`);
  }

  /**
   * @param {number} limit
   * @param {() => boolean} isDone
   */
  async #advance(limit, isDone) {
    while (!isDone() && this.#clock.runNext(limit)) await this.#settle();
  }

  /** Runs the client until it is idle. The clock stands still. */
  async #settle() {
    for (let idle = 0; idle < IDLE_TASKS; ) {
      const count = this.#observations.length;
      await new Promise(setImmediate);
      idle = this.#clock.runNext(this.#clock.now) || this.#observations.length > count ? 0 : idle + 1;
    }
  }
}

/** Decompresses on this thread. Node's own stream uses another one, so a player could not tell when the client is idle. */
class Inflater extends TransformStream {
  constructor() {
    /** @type {Uint8Array[]} */
    const chunks = [];
    super({ transform: (chunk) => void chunks.push(chunk), flush: (output) => output.enqueue(inflateSync(Buffer.concat(chunks))) });
  }
}

/** @param {Step} step */
function queueOf({ client, connection, event, of }) {
  if (client) return client === "dial" ? "dial" : `connection ${connection}`;
  return of ? `of ${of}` : event === "push" ? "push" : "state";
}

/**
 * @param {any} pattern
 * @param {any} seen
 * @returns {boolean}
 */
function matches(pattern, seen) {
  if (pattern === null || typeof pattern !== "object") return pattern === (seen ?? null);
  if (seen === null || typeof seen !== "object" || Array.isArray(pattern) !== Array.isArray(seen)) return false;
  if (Array.isArray(pattern) && pattern.length !== seen.length) return false;
  return Object.entries(pattern).every(([name, field]) => (name === "value" ? isDeepStrictEqual : matches)(field, seen[name]));
}

/**
 * @param {number} number
 * @param {number[]} bounds
 * @param {string} unit
 */
function expectBetween(number, [min, max], unit) {
  if (!(number >= min && number <= max)) throw new Error(`${number} ${unit} instead of ${min} to ${max}`);
}
