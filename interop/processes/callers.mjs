// callers.mjs: clients of dunlin.js that send numbered requests to sequence_node.rs, check all that they receive, and try the next gate when theirs is lost.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../clients/web/dunlin.js";
import { Sequence } from "./sequence.mjs";
import { tcpTransport } from "./tcp.mjs";
import { eventually } from "./wait.mjs";

/** @import { Client, DunlinError } from "../../clients/web/dunlin.js" */

/**
 * @typedef {object} Rules
 * @property {boolean} [mayReject] whether requests may fail with 503, the code for a lost node
 * @property {boolean} [resumes] whether clients resume their sessions; then they may lose no session, request, state or broadcast
 */

/** A client sends this many requests at once, to test their order, and has at most PENDING_MAX in flight. */
const BATCH = 2;
const PENDING_MAX = 6;
/** The mean pause between two batches of a client. It grows beyond 1,000 clients, to cap the load. */
const PAUSE_MS = 400;
const RETRY_MS = 50;
/** A request counts as lost after the gate's timeout of 10 s, a freeze of 5 s, and a margin. */
const LOST_MS = 20_000;
/** Longer than a gate is frozen. */
const CONNECT_MS = 12_000;

export class Callers {
  counts = { responses: 0, pushes: 0, rejected: 0, cut: 0, resumed: 0, overtaken: 0, restarts: 0 };
  /** The longest time between two responses to one client. */
  stallMs = 0;
  /** The broken rules, in order. @type {string[]} */
  violations = [];
  #gates;
  #rules;
  #pauseMs;
  #isOver = false;
  /** When each client got its last response. @type {number[]} */
  #servedAt;
  #running;

  /** Starts the clients. @param {string[]} gates their hosts @param {number} count @param {Rules} rules */
  constructor(gates, count, rules) {
    this.#gates = gates;
    this.#rules = rules;
    this.#pauseMs = PAUSE_MS * Math.max(1, count / 1000);
    this.#servedAt = Array(count).fill(0);
    this.#running = Promise.all(this.#servedAt.map((_, index) => this.#run(index)));
  }

  /** Waits until each client has had a new response. */
  served() {
    const since = performance.now();
    return eventually(() => {
      const waiting = this.#servedAt.filter((at) => at < since).length;
      assert(waiting === 0, `${waiting} clients get no response`);
    });
  }

  /** Waits for the last responses, and ends all sessions. */
  async close() {
    this.#isOver = true;
    await this.#running;
  }

  /** Runs one client's sessions, one after another. @param {number} index */
  async #run(index) {
    let gate = index;
    const nextHost = () => this.#gates[gate++ % this.#gates.length];
    for (let number = 1; !this.#isOver; number++) {
      await this.#runSession(index, new Sequence(`client ${index}, session ${number}`), nextHost);
      await sleep(RETRY_MS);
    }
  }

  /** @param {number} index @param {Sequence} sequence @param {() => string} nextHost */
  async #runSession(index, sequence, nextHost) {
    const client = this.#connect(index, sequence, nextHost);
    /** @type {Set<Promise<unknown>>} */
    const pending = new Set();
    let wake = () => {};
    /** An error ends a pause early, so that clients keep calling while a node is failing. @param {number} ms */
    const pause = (ms) => new Promise((resolve) => setTimeout((wake = () => resolve(null)), ms));
    await client.ready().then(() => pause(Math.random() * this.#pauseMs), () => {});
    while (!this.#isOver && client.state !== "closed") {
      for (let left = pending.size + BATCH <= PENDING_MAX ? BATCH : 0; left > 0; left--) {
        const call = this.#call(index, client, sequence);
        pending.add(call);
        void call.then((isOk) => {
          pending.delete(call);
          if (!isOk) setTimeout(wake, RETRY_MS);
        });
      }
      await pause((0.5 + Math.random()) * this.#pauseMs);
    }
    await Promise.all(pending);
    client.close();
    this.#guard(sequence, () => {
      sequence.checkOrder();
      assert(!this.#rules.resumes || sequence.restarts === 0, "a backend lost the session's state");
    });
    this.counts.overtaken += sequence.overtaken;
    this.counts.restarts += sequence.restarts;
  }

  /** @param {number} index @param {Sequence} sequence @param {() => string} nextHost */
  #connect(index, sequence, nextHost) {
    const { resumes = false } = this.#rules;
    /** @param {() => void} check */
    const guard = (check) => this.#guard(sequence, check);
    const reconnect = resumes && { minDelay: RETRY_MS, maxDelay: RETRY_MS, attempts: LOST_MS / RETRY_MS };
    const WebSocket = tcpTransport(nextHost, guard, !resumes && index % 2 === 1);
    const client = connect("ws://gates/", { WebSocket, reconnect, resume: resumes, timeout: LOST_MS, connectTimeout: CONNECT_MS });
    // `$session.gap` excuses nothing. Ticks are the only pushes that a fault may lose, while a backend has no link to the gate.
    client.on("onHandled", (push) => (this.counts.pushes++, guard(() => sequence.handlePush(push))));
    client.on("onTick", (tick) => (this.counts.pushes++, resumes && guard(() => sequence.handleTick(tick))));
    client.on("error", ({ code, message }) => guard(() => assert(code !== "protocol", message)));
    client.on("state", ({ state, reason, resume }) => guard(() => {
      assert(reason?.code !== "protocol", reason?.message);
      if (!resumes) return;
      assert(state !== "closed" || reason?.code === "closed", `the session is lost: ${reason?.message}`);
      assert(!resume || resume.outcome === "resumed", `the session was not resumed in full: ${JSON.stringify(resume)}`);
      if (resume) this.counts.resumed++;
    }));
    return client;
  }

  /** Sends a request and checks its outcome. Returns whether it succeeded. @param {number} index @param {Client} client @param {Sequence} sequence */
  #call(index, client, sequence) {
    const number = sequence.nextRequest();
    /** @param {any} response */
    const succeeded = (response) => {
      const now = performance.now();
      this.stallMs = Math.max(this.stallMs, now - (this.#servedAt[index] || now));
      this.#servedAt[index] = now;
      this.counts.responses++;
      this.#guard(sequence, () => {
        sequence.handleResponse(number, response);
        if (this.#rules.resumes) sequence.checkTicks(response);
      });
      return true;
    };
    /** @param {DunlinError} error */
    const failed = ({ code, message }) => {
      // `not_connected` means that the request was never sent.
      const isCut = ["dropped", "kicked", "not_connected"].includes(String(code));
      if (code !== "not_connected") this.counts[isCut ? "cut" : "rejected"]++;
      const isAllowed = isCut ? !this.#rules.resumes : code === 503 && this.#rules.mayReject;
      this.#guard(sequence, () => assert(isAllowed, `request ${number} failed with ${code}: ${message}`));
      return false;
    };
    return client.request("Sequence.next", { client: sequence.client, number }).then(succeeded, failed);
  }

  /** Records the failure of a check. @param {Sequence} sequence @param {() => void} check */
  #guard(sequence, check) {
    try {
      check();
    } catch (error) {
      this.violations.push(`${sequence.client}: ${error instanceof Error ? error.message : error}`);
    }
  }
}
