// sequence.mjs: the rules for the responses and pushes of one session of sequence_node.rs. Pure: no sockets, no clock.
//
// A request that failed may or may not have been handled. Every other one was handled once, after the earlier ones, and its push precedes its response.
// Two responses of one backend may swap places on the way, so the order of handling is taken from `previous`, not from the order of arrival.
import assert from "node:assert/strict";

/**
 * A push, or the same fields in a response. `backend` and `state` identify what a backend process stores for the session.
 * @typedef {{ client: string, session: string, backend: number, state: number, number: number, previous: number | null }} Handled
 */

export class Sequence {
  /** The number of responses that arrived after that of a later request. */
  overtaken = 0;
  /** @type {string | undefined} */
  #session;
  #lastRequest = 0;
  /** Requests without a successful response. @type {Set<number>} */
  #unconfirmed = new Set();
  /** The latest request that has a response, and the state that handled it. @type {{ number: number, state?: object }} */
  #latest = { number: 0 };
  /**
   * `pushes` has the requests whose push has arrived, and `responses` maps those with a response to their `previous`.
   * @type {Map<string, { backend: number, lastPush: number, pushes: Set<number>, responses: Map<number, number | null> }>}
   */
  #states = new Map();
  /** By backend: the last tick that has arrived, and the last that may predate the session's membership. @type {Map<number, { last?: number, optional: number }>} */
  #ticks = new Map();

  /** @param {string} client a name that no other session has */
  constructor(client) {
    this.client = client;
  }

  /** The number of times that a backend process has lost the session's state and created another. */
  get restarts() {
    return this.#states.size - new Set([...this.#states.values()].map(({ backend }) => backend)).size;
  }

  /** Returns the number for a new request. */
  nextRequest() {
    this.#unconfirmed.add(++this.#lastRequest);
    return this.#lastRequest;
  }

  /** @param {Handled} push */
  handlePush(push) {
    const [{ number }, state] = [push, this.#stateOf(push)];
    // The push of a failed request may be late.
    assert(this.#unconfirmed.has(number) && number > state.lastPush, `the push of request ${number} is duplicated or out of order`);
    state.lastPush = number;
    state.pushes.add(number);
  }

  /** @param {number} number of the request @param {Handled} response */
  handleResponse(number, response) {
    assert(this.#unconfirmed.delete(number), `the response to request ${number} is a duplicate`);
    const state = this.#stateOf(response);
    assert(response.number === number, `request ${number} got the response to request ${response.number}`);
    state.responses.set(number, response.previous);
    if (number < this.#latest.number) {
      // The gate has to wait for this response before it sends a request to another backend.
      assert(state === this.#latest.state, `request ${number} was overtaken by a request to another backend`);
      this.overtaken += 1;
    } else {
      this.#latest = { number, state };
    }
    assert(state.pushes.delete(number), `the push of request ${number} is lost`);
  }

  /** @param {{ backend: number, number: number }} tick */
  handleTick({ backend, number }) {
    const last = this.#ticks.get(backend)?.last ?? number - 1;
    assert(number === last + 1, `tick ${number} follows tick ${last}`);
    this.#ticks.set(backend, { last: number, optional: 0 });
  }

  /** Checks that all ticks that were sent before a response have arrived. @param {{ backend: number, ticks: number }} response */
  checkTicks({ backend, ticks }) {
    // The next tick may have been on its way when the first request joined the group.
    const { last, optional } = this.#ticks.get(backend) ?? { last: undefined, optional: ticks + 1 };
    this.#ticks.set(backend, { last, optional });
    assert(ticks <= (last ?? optional), `tick ${ticks} is lost`);
  }

  /** Checks, once no request is pending, that no backend has skipped, repeated or reordered one. */
  checkOrder() {
    for (const { responses } of this.#states.values()) {
      /** @type {number | null} */
      let last = null;
      for (const [number, previous] of [...responses].sort(([one], [other]) => one - other)) {
        /** @type {boolean} */
        const followsFailure = previous !== null && previous > (last ?? 0) && previous < number && this.#unconfirmed.has(previous);
        assert(previous === last || followsFailure, `request ${number} was handled after request ${previous} instead of ${last}`);
        last = number;
      }
    }
  }

  /** Checks that a message is meant for this session, and returns the record of the state that sent it. @param {Handled} message */
  #stateOf({ client, session, backend, state }) {
    this.#session ??= session;
    assert(client === this.client && session === this.#session, `received a message for ${client} in session ${session}`);
    const key = `${backend}/${state}`;
    const record = this.#states.get(key) ?? { backend, lastPush: 0, pushes: new Set(), responses: new Map() };
    this.#states.set(key, record);
    return record;
  }
}
