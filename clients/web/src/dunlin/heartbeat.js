// Exchanges heartbeats with the gate, to measure the round-trip time and to detect a dead connection.
import { Deadline, TIMER_MAX } from "./deadline.js";
import { DunlinError } from "./errors.js";
import { packetOf } from "./packet.js";
import { PACKET } from "./protocol.js";

/** @import { RequestOptions } from "./calls.js" */
/** @import { Timer } from "./deadline.js" */
/** @import { Link } from "./link.js" */
/** @import { Parts } from "./parts.js" */

const CHECK_TIMEOUT_MS = 5_000;
/** The heartbeat interval during a check. A gate may ignore a heartbeat within a second of its own. */
const CHECK_HEARTBEAT_MS = 1_100;

export class Heartbeat {
  receivedAt = 0;

  #parts;
  /** The current socket, once a gate has admitted it. @type {Link | null} */
  #link = null;
  /** In milliseconds, or 0 if the server wants no heartbeats. */
  #period = 0;
  /** When the oldest heartbeat without a response was sent. @type {number | null} */
  #askedAt = null;
  /** @type {Timer} */
  #interval = 0;
  /** @type {Deadline | null} */
  #silenceTimer = null;
  /** @type {Deadline | null} */
  #probeTimer = null;

  /** @param {Parts} parts */
  constructor(parts) {
    this.#parts = parts;
  }

  /**
   * @param {Link} link
   * @param {number} seconds The period in the gate's handshake.
   */
  start(link, seconds) {
    this.#link = link;
    this.#period = seconds > 0 ? Math.min(seconds * 1000, TIMER_MAX / 2) : 0;

    this.#send();
    if (this.#period > 0) this.#interval = setInterval(() => this.#send(), this.#period);
    this.checkSilence();
  }

  handleDisconnected() {
    this.#link = null;
    this.#askedAt = null;
    clearInterval(this.#interval);
    this.#silenceTimer?.clear();
    this.#probeTimer?.clear();
  }

  /** Any byte shows that the connection works. */
  handleData() {
    const { now } = this.#parts.options;
    this.receivedAt = now();
    this.#probeTimer?.clear();
    this.#probeTimer = null;
  }

  /** @param {Link} link */
  handleHeartbeat(link) {
    const { calls, client } = this.#parts;
    if (this.#askedAt !== null) {
      client.rtt = this.receivedAt - this.#askedAt;
      this.#askedAt = null;
      calls.resolvePings(client.rtt);
      this.#parts.notifyStores();
    } else if (this.receivedAt - link.sentAt > this.#period * 0.75) {
      // Browsers throttle a hidden page's timers but not its sockets, so replying keeps the session alive.
      // The client doesn't reply right after sending a packet, which prevents an endless exchange.
      this.#send();
    }
  }

  /** @param {number} beganAt When the request that has timed out was made. */
  handleTimeout(beganAt) {
    if (this.receivedAt <= beganAt) this.#probe(CHECK_TIMEOUT_MS);
  }

  /**
   * @param {RequestOptions} options
   * @returns {Promise<number>}
   */
  measure(options) {
    const { calls, driver } = this.#parts;
    const rtt = calls.addPing(driver.link, options);
    if (this.#askedAt === null) this.#send();
    return rtt;
  }

  /** Same as `Client.check`. */
  async check({ timeout = CHECK_TIMEOUT_MS } = {}) {
    const { driver } = this.#parts;
    driver.handle({ type: "check" });
    if (!this.#canCheck()) return false;

    const { link } = driver;
    const interval = setInterval(() => this.#send(), CHECK_HEARTBEAT_MS);
    try {
      this.#send();
      await this.measure({ timeout });
      return true;
    } catch (/** @type {any} */ error) {
      if (error.code === "timeout" && driver.link === link) {
        driver.lose(new DunlinError("silent", `no response from the server within ${timeout} ms`), 0);
      }
      return false;
    } finally {
      clearInterval(interval);
    }
  }

  /** Probes after each pace without data, and ends the connection after two periods. */
  checkSilence() {
    const { driver, options, stays } = this.#parts;
    const { pace } = stays;
    const timeout = 2 * this.#period || Infinity;
    const silence = options.now() - this.receivedAt;
    // A probe starts its own timeout, so the late timers of a hidden page don't end a healthy connection.
    if (silence >= pace) this.#probe(pace);

    const left = Math.min(timeout - silence, pace - (silence % pace));
    this.#silenceTimer?.clear();
    if (left > 0) this.#silenceTimer = new Deadline(Math.ceil(left), options.now, () => this.checkSilence());
    else driver.lose(new DunlinError("silent", `no data from the server for ${timeout} ms`));
  }

  /** Servers other than dunlin gates don't respond to heartbeats, and send no capabilities. */
  #canCheck() {
    const { client, connection } = this.#parts;
    if (client.state !== "connected" || connection.phase === "leaving") return false;
    return Boolean(client.handshake.sys?.caps?.length);
  }

  /**
   * Sends heartbeats until any byte arrives. Unlike `check`, it takes no slot of `maxInFlight`.
   * @param {number} timeout
   */
  #probe(timeout) {
    if (!this.#probeTimer && this.#parts.retry !== null && this.#canCheck()) this.#continueProbe(timeout);
  }

  /** @param {number} left */
  #continueProbe(left) {
    const { driver, options } = this.#parts;
    if (left <= 0) return driver.lose(new DunlinError("silent", "no data from the server after a timeout"), 0);

    const next = () => this.#continueProbe(left - CHECK_HEARTBEAT_MS);
    this.#probeTimer = new Deadline(Math.min(left, CHECK_HEARTBEAT_MS), options.now, next);
    this.#send();
  }

  #send() {
    const link = this.#link;
    // A check can outlive its connection.
    if (link === null) return;

    this.#askedAt ??= this.#parts.options.now();
    link.send(packetOf(PACKET.heartbeat));
    link.sendAck();
  }
}
