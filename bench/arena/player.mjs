// A player of the load: numbers its inputs, and measures when patches show them. It depends on no client.

/**
 * @typedef {{ number: number, dx: number, dy: number }} Input
 * @typedef {{ x: number, input: number, gaps: number }} Entry The player's own entry in the state of its room.
 * @typedef {(url: string, key: string, player: Player, options?: Options) => Promise<(input: Input) => void>} Join
 *   Enters the room with this key, and reports to the player. Returns the function that sends an input.
 * @typedef {import("../../clients/web/dunlin.js").Options & { inPlace?: string[] }} Options Those of dunlin's `connect`, and one of `sync`.
 */

export const ROOM_SIZE = 10;
/** How far each tick moves a player. */
const DX = 0.37;
/**
 * Time between two inputs of a player. It is 1 % less than a tick, so in 5 s the inputs of each player meet
 * every phase of the tick, and the percentiles do not depend on when the rooms opened.
 */
export const INPUT_PERIOD_MS = 49.5;
/** Time after which an input that no patch shows is lost. */
export const PATIENCE_MS = 3000;

/**
 * The median and the 99th percentile.
 * @param {number[]} values
 */
export function percentiles(values) {
  const sorted = Float64Array.from(values).sort();
  return [0.5, 0.99].map((share) => sorted[Math.ceil(share * sorted.length) - 1]);
}

export class Player {
  /** @type {(input: Input) => void} */
  send = () => {};
  leave = () => {};
  /** Whether the player has lost its connection, session or seat. */
  hasFailed = false;
  /** Inputs that the room received out of sequence. */
  gaps = 0;
  /** The most game time that a crash has undone. */
  undoneMs = 0;
  /** Patches since the measurement began. */
  patches = 0;
  /** Ticks whose patch never arrived, so that the player moved several steps at once. */
  missedPatches = 0;
  longestPauseMs = 0;
  /** For each measured input, the time until the first patch that showed it. @type {number[]} */
  delaysMs = [];
  /** Times of the inputs that no patch has shown yet. @type {number[]} */
  #pending = [];
  #sent = 0;
  #x = 0;
  #measuredFrom = Infinity;
  #patchedAt = 0;

  /** Number of inputs that no patch has shown. */
  get missing() {
    return this.#pending.length;
  }

  beginMeasurement() {
    this.#measuredFrom = performance.now();
    this.patches = 0;
    this.missedPatches = 0;
    this.longestPauseMs = 0;
  }

  steer() {
    this.#sent += 1;
    this.#pending.push(performance.now());
    this.send({ number: this.#sent, dx: DX, dy: -0.21 });
  }

  /** @param {Entry | undefined} entry */
  handlePatch(entry) {
    if (!entry) return;
    const now = performance.now();
    this.patches += 1;
    this.missedPatches += Math.max(0, Math.round((entry.x - this.#x) / DX) - 1);
    this.#x = entry.x;
    this.longestPauseMs = Math.max(this.longestPauseMs, now - this.#patchedAt);
    this.#patchedAt = now;
    this.gaps = entry.gaps;
    for (const sentAt of this.#pending.splice(0, this.missing - (this.#sent - entry.input))) {
      if (sentAt >= this.#measuredFrom) this.delaysMs.push(now - sentAt);
    }
  }
}
