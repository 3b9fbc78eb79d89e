// predict.d.ts: types of predict.js, interpolation and prediction for a handle of sync.js. Times are milliseconds.
import type { Synced } from "./sync.js";

/** Returns the value that is a share from 0 to 1 of the way between two. What it does not blend, it takes from `from`. */
export type Mix<T> = (from: T, to: T, share: number) => T;

/** The default `Mix`. It blends all numbers, in objects by key and in lists by index. */
export function mix<T>(from: T, to: T, share: number): T;

export interface Interpolation<T> {
  /** The time on the room's clock that the last frame has shown. */
  readonly time: number | undefined;
  /** Returns the value to draw; `undefined` before the first snapshot. `now` is the time of the frame, as from `requestAnimationFrame`. */
  frame(now: number): T | undefined;
  /**
   * Runs `fn` in the first frame whose picture has reached a time on the room's clock, to show an event together with its cause.
   * The default is the time of the latest state, which fits events of `broadcast_after_sync`. If more than 256 calls wait, the oldest runs at once.
   */
  defer(fn: () => void, time?: number): void;
  /** Stops following the handle. The end of the handle does that, too. */
  close(): void;
}

/** Follows a selection of the state, as far in the past as smooth movement needs with the current pushes. */
export function interpolate<Value, T>(room: Synced<Value>, select: (value: Value) => T, options?: { mix?: Mix<T> }): Interpolation<T>;

/** The payload of the route that calls `Inputs::push`. */
export interface InputBatch<Input> {
  first: number;
  inputs: Input[];
  seen: number[];
}

export interface PredictOptions<Value, State, Input> {
  /** Selects what the player's inputs change. While it is `null` or `undefined`, nothing is predicted. */
  state: (value: Value) => State | null | undefined;
  /** Returns the state after one input, as the room's tick computes it. It runs again for replays, so it must not change anything. */
  step: (state: State, input: Input, period: number) => State;
  /** Sends inputs to the room, usually with `client.notify`. Lost ones are sent again. */
  send: (batch: InputBatch<Input>) => unknown;
  /** Selects the result of `Inputs::confirmation`. The default is the part `inputs`. */
  confirmation?: (value: Value) => { readonly applied: number; readonly period_ms: number };
  /** The interpolation that the player sees. Each input has its time, for the room's `History`. */
  others?: Interpolation<unknown>;
  /** Blends between steps, and fades corrections. `step` also gets its results. */
  mix?: Mix<State>;
  /** Time in which a correction fades to 37 %. The default is 100; with 0 it is shown within one step. */
  smooth?: number;
}

export interface Prediction<State, Input> {
  /** The state after all inputs, without smoothing. */
  readonly state: State | undefined;
  /**
   * Returns the state to draw. It calls `read` for each step that is due, and sends its results, which must not be changed afterwards.
   * If `read` returns `null` or `undefined`, there is no step, and the next frame calls it again.
   */
  frame(now: number, read: (state: State) => Input | null | undefined): State | undefined;
  /**
   * Gives the next input the time of the current picture, or `time`, as its `seen`. Call it when the player clicks: the input is read
   * up to a step later, when the targets have moved on.
   */
  markSeen(time?: number): void;
}

/** Applies the player's inputs at once, and corrects the result with each state of the room. */
export function predict<Value, State, Input>(room: Synced<Value>, options: PredictOptions<Value, State, Input>): Prediction<State, Input>;
