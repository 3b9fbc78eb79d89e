// predict.js: smooth movement of others, and movement of the player without a wait, for a handle of sync.js. predict.d.ts describes both,
// and docs/protocol/inputs.md has the rules.
//
// It has no clock and no timer: the application passes the time of each frame. All times are milliseconds.
// Invariants: the picture of others never goes back; the pending inputs have the numbers that follow the confirmed one.
// As in dunlin.js, only arrays are spread.

/** Values that are kept. Their arrivals decide on the delay, so a late one counts for this many pushes. */
const SAMPLES_MAX = 64;
/** The assumed time between two pushes, until there are two. */
const FIRST_GAP_MS = 50;
/** A longer gap than this, and than three usual ones, was a time without movement. */
const QUIET_MS = 100;
/** Reserve for a push that is later than all recent ones. */
const MARGIN_MS = 20;
/** The share by which the picture runs faster or slower while its delay changes. */
const SLEW = 0.05;
/** Lost time beyond this is skipped: a delay after an outage, and steps after a pause of the frames. */
const SKIP_MS = 250;
/** The player stands still when the inputs of this time, and three more, are unconfirmed. */
const PENDING_MS = 1000;
/** The length of the room's queue. */
const PENDING_MAX = 128;
/** Time without a confirmation after which the pending inputs are sent again. */
const RESEND_MS = 500;
const SMOOTH_MS = 100;

/** @typedef {import("./sync.js").Synced<any>} Synced */
/** @typedef {import("./predict.js").Mix<any>} Mix */
/**
 * A value of the room at `time`. The movement towards it begins at `start`. `offset` is the greatest difference between the picture's time and the
 * frames' time with which it has arrived in time; `null` until the next frame.
 * @typedef {{ value: unknown, start: number, time: number, gap: number, offset: number | null }} Sample
 */

/**
 * @param {any} from
 * @param {any} to
 * @param {number} share
 * @returns {any}
 */
export function mix(from, to, share) {
  if (from === to || from === null || to === null || typeof from !== typeof to) return from;
  if (typeof from === "number") return from + (to - from) * share;
  if (typeof from !== "object") return from;
  if (Array.isArray(from)) return from.map((item, index) => mix(item, to[index], share));
  return Object.fromEntries(Object.keys(from).map((key) => [key, mix(from[key], to[key], share)]));
}

/**
 * @param {Synced} room
 * @param {(value: any) => unknown} select
 * @param {{ mix?: Mix }} [options]
 */
export function interpolate(room, select, options = {}) {
  return new Interpolation(room, select, options.mix ?? mix);
}

/**
 * @param {Synced} room
 * @param {import("./predict.js").PredictOptions<any, any, any>} options
 */
export function predict(room, options) {
  return new Prediction(room, options);
}

class Interpolation {
  /** @type {number | undefined} */
  time;

  #mix;
  /** Oldest first. @type {Sample[]} */
  #samples = [];
  #pushedAt = 0;
  /** The picture's time minus the frames' time. */
  #offset = Infinity;
  #drawnAt = 0;

  /**
   * @param {Synced} room
   * @param {(value: any) => unknown} select
   * @param {Mix} blend
   */
  constructor(room, select, blend) {
    this.#mix = blend;
    this.close = room.subscribe((value) => value !== undefined && this.#add(room.time ?? 0, select(value)));
  }

  /** @param {number} now */
  frame(now) {
    const samples = this.#samples;
    if (samples.length === 0) return undefined;
    this.#adjustOffset(now);
    const time = (this.time = Math.min(now + this.#offset, samples[samples.length - 1].time));
    const index = samples.findIndex((sample) => sample.time > time);
    if (index <= 0) return samples[index === 0 ? 0 : samples.length - 1].value;
    const [from, to] = [samples[index - 1], samples[index]];
    return time <= to.start ? from.value : this.#mix(from.value, to.value, (time - to.start) / (to.time - to.start));
  }

  /**
   * @param {number} time
   * @param {unknown} value
   */
  #add(time, value) {
    // The clock of a room that was lost and opened again can go back.
    if (time < this.#pushedAt) [this.#samples, this.#offset] = [[], Infinity];
    const [samples, distance] = [this.#samples, time - this.#pushedAt];
    const last = samples[samples.length - 1];
    this.#pushedAt = time;
    // Further pushes before the next tick are 1 ms apart, and have the positions of the same tick.
    if (last && distance <= 1) {
      last.value = value;
      return;
    }
    const gaps = samples.slice(1).slice(-16).map(({ gap }) => gap).sort((a, b) => a - b);
    const [usual, gap] = [gaps[gaps.length >> 2] ?? FIRST_GAP_MS, last ? time - last.time : Infinity];
    samples.push({ value, start: time - (gap > Math.max(3 * usual, QUIET_MS) ? usual : gap), time, gap, offset: null });
    if (samples.length > SAMPLES_MAX) samples.shift();
  }

  /** Moves the picture's time towards the latest one at which all recent values would have arrived in time. @param {number} now */
  #adjustOffset(now) {
    const [step, samples] = [SLEW * (now - this.#drawnAt), this.#samples];
    const target = samples.reduce((least, { offset }) => Math.min(least, offset ?? Infinity), Infinity) - MARGIN_MS;
    if (target < Infinity) this.#offset += Math.max(-step, Math.min(target - this.#offset, step));
    this.#drawnAt = now;
    for (const sample of samples) {
      if (sample.offset !== null) continue;
      sample.offset = sample.start - now;
      // The picture has waited for this value, and continues where it stood.
      this.#offset = Math.min(this.#offset, sample.offset);
      if (sample.offset - this.#offset <= SKIP_MS) continue;
      this.#offset = sample.offset - MARGIN_MS;
      for (const earlier of samples) if (earlier.offset !== null) earlier.offset = sample.offset;
    }
  }
}

class Prediction {
  /** @type {any} */
  state;

  #room;
  #options;
  /** The value of the room that `state` is based on. @type {unknown} */
  #base;
  #confirmed = 0;
  #period = 0;
  /** @type {{ input: unknown, seen: number }[]} */
  #pending = [];
  /** The number of pending inputs that were sent. */
  #sentCount = 0;
  #waitingSince = 0;
  /** The picture moves from one state to the other until `endsAt`. Both differ from the predicted ones by what is left of corrections. */
  #step = { from: /** @type {any} */ (undefined), to: /** @type {any} */ (undefined), endsAt: 0 };

  /**
   * @param {Synced} room
   * @param {import("./predict.js").PredictOptions<any, any, any>} options
   */
  constructor(room, options) {
    this.#room = room;
    this.#options = options;
  }

  /**
   * @param {number} now
   * @param {(state: any) => unknown} read
   */
  frame(now, read) {
    if (this.#room.value !== this.#base) this.#replay(now);
    if (this.state === undefined) return undefined;
    this.#advance(now, read);
    this.#send(now);
    const { from, to, endsAt } = this.#step;
    return endsAt <= now ? to : (this.#options.mix ?? mix)(from, to, 1 - (endsAt - now) / this.#period);
  }

  /** Starts from the room's state, and applies the inputs that it does not contain yet. @param {number} now */
  #replay(now) {
    const value = (this.#base = this.#room.value);
    const { applied, period_ms: period } = this.#options.confirmation?.(value) ?? value.inputs;
    const state = this.#options.state(value) ?? undefined;
    // A number that goes back is that of another room or session, for which the pending inputs were not meant.
    const count = applied < this.#confirmed || state === undefined ? Infinity : applied - this.#confirmed;
    this.#pending.splice(0, count);
    this.#sentCount = Math.max(this.#sentCount - count, 0);
    if (count > 0) this.#waitingSince = now;
    if (this.state === undefined || applied < this.#confirmed) this.#step = { from: state, to: state, endsAt: now };
    [this.#confirmed, this.#period] = [applied, period];
    this.state = this.#pending.reduce((before, { input }) => this.#options.step(before, input, period), state);
  }

  /**
   * Begins the steps that are due. Without an input no step begins, so the next input does not wait for the end of one.
   * @param {number} now
   * @param {(state: any) => unknown} read
   */
  #advance(now, read) {
    const { step, others, smooth = SMOOTH_MS, mix: blend = mix } = this.#options;
    const period = this.#period;
    const pendingMax = period > 0 ? Math.min(Math.ceil(PENDING_MS / period) + 3, PENDING_MAX) : 0;
    while (this.#step.endsAt < now) {
      const [from, start] = [this.#step.to, Math.max(this.#step.endsAt, now - SKIP_MS)];
      const input = (this.#pending.length < pendingMax ? read(this.state) : null) ?? null;
      if (input !== null) {
        if (this.#pending.length === 0) this.#waitingSince = now;
        this.#pending.push({ input, seen: Math.max(Math.round(others?.time ?? this.#room.time ?? 0), 0) });
        this.state = step(this.state, input, period);
      }
      const [uncorrected, endsAt] = input === null ? [from, now] : [step(from, input, period), start + period];
      this.#step = { from, to: blend(this.state, uncorrected, Math.exp((start - endsAt) / smooth)), endsAt };
    }
  }

  /** @param {number} now */
  #send(now) {
    if (!this.#room.isLive || now - this.#waitingSince >= RESEND_MS) [this.#sentCount, this.#waitingSince] = [0, now];
    if (!this.#room.isLive || this.#sentCount === this.#pending.length) return;
    const [first, unsent] = [this.#confirmed + this.#sentCount + 1, this.#pending.slice(this.#sentCount)];
    this.#sentCount = this.#pending.length;
    this.#options.send({ first, inputs: unsent.map(({ input }) => input), seen: unsent.map(({ seen }) => seen) });
  }
}
