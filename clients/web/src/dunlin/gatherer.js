// Moves a session to the node of its room.
import { toJson } from "./bytes.js";
import { Deadline } from "./deadline.js";
import { socketError } from "./errors.js";
import { Inbox } from "./inbox.js";
import { PACKET } from "./protocol.js";
import { randomId, runtime } from "./runtime.js";
import { SEARCH, SEARCH_PAUSES, Search } from "./search.js";
import { closeSocket } from "./socket.js";

/** @import { Client } from "./client.js" */
/** @import { Session } from "./session.js" */

/**
 * @typedef {{ service: string, room: string, gate: string, hint: string, tries: number, url?: string }}
 *   Invitation
 */

/**
 * Probes for the gate of the session's invitation while the client plays on, and hands the client a socket
 * on that gate. It has at most one socket, and none while the client is away.
 */
export class Gatherer {
  #client;
  #session;
  #options;
  #hooks;
  #search = new Search();
  /** The client's gate; `null` without a connection, or if the gate is too old to name itself. */
  #gate = null;
  /** The hint with which a probe has reached the invited gate. @type {string | null} */
  #provenHint = null;
  /** Whether the next attempt to reconnect sends a hint. */
  #isHintDue = true;
  #isSwitching = false;
  /** Whether a round waits for the page to become visible. */
  #isParked = false;
  /** Counts the steps of the search, so that the late result of an abandoned one is ignored. */
  #step = 0;
  /** @type {Deadline | null} */
  #timer = null;
  /** @type {{ socket: WebSocket, inbox: Inbox } | null} */
  #probe = null;

  /**
   * @param {Client} client
   * @param {Session} session
   * @param {{ now: () => number, user?: unknown, connectTimeout: number, receiveLimit: number }} options
   * @param {{ dial: (hint: string, url: string | null) => WebSocket,
   *   switchTo: (socket: WebSocket, userData: unknown) => void }} hooks
   */
  constructor(client, session, options, hooks) {
    [this.#client, this.#session, this.#options, this.#hooks] = [client, session, options, hooks];
  }

  /** @param {Invitation} invitation */
  handleInvitation(invitation) {
    if (typeof invitation.gate !== "string" || typeof invitation.hint !== "string") return;
    this.#session.setInvitation(invitation);
    [this.#provenHint, this.#isHintDue] = [null, true];
    this.#search.refresh();
    this.#restart();
  }

  /** @param {{ service: string, room?: string }} place Without `room`, all rooms of the service. */
  handleLeft({ service, room }) {
    const { invitation } = this.#session;
    if (!invitation || invitation.service !== service) return;
    if (invitation.room !== (room ?? invitation.room)) return;
    this.#session.setInvitation(null);
    this.#restart();
  }

  /**
   * @param {string | null} gate
   * @param {boolean} isSameSession
   */
  handleConnected(gate, isSameSession) {
    const hasArrived = gate === (this.#session.invitation?.gate ?? gate);
    if (this.#isSwitching) this.#search.handleSwitched(this.#options.now(), hasArrived, isSameSession);
    else this.#search.refresh();
    [this.#gate, this.#isSwitching, this.#isHintDue] = [gate, false, true];
    this.#restart();
  }

  handleDisconnected() {
    this.#gate = null;
    this.#restart();
  }

  /** The gate sends the client away, so a hint must not lead back to it. */
  handleAway() {
    if (this.#gate === this.#session.invitation?.gate) this.#isHintDue = false;
  }

  handleVisibility() {
    if (this.#isParked) this.#restart();
  }

  /** The hint for an attempt to reconnect. Only the first has one, because the hinted gate may be gone. */
  takeHint() {
    const { invitation } = this.#session;
    const hint = invitation && this.#isHintDue ? (this.#provenHint ?? invitation.hint) : null;
    this.#isHintDue = false;
    return hint;
  }

  /** Abandons the current round, and plans the next if there is a gate to find. */
  #restart() {
    const { invitation } = this.#session;
    this.#endStep();
    this.#isParked = false;
    if (!invitation || this.#gate === null || this.#gate === invitation.gate) return;
    const openFirst = () => this.#open(invitation, invitation.hint, invitation.url ?? null);
    const delay = this.#search.planRound(this.#options.now(), Math.random());
    this.#after(delay, () => this.#parkIfHidden() || this.#ask(invitation, openFirst));
  }

  #endStep() {
    this.#step += 1;
    this.#timer?.clear();
    this.#probe?.inbox.close();
    if (this.#probe) closeSocket(this.#probe.socket, 1000);
    this.#probe = null;
  }

  /**
   * @param {number} delay
   * @param {() => unknown} fn
   */
  #after(delay, fn) {
    this.#timer?.clear();
    this.#timer = new Deadline(delay, this.#options.now, fn);
  }

  #parkIfHidden() {
    return (this.#isParked = runtime.document?.visibilityState === "hidden");
  }

  /**
   * Asks the current gate whether the session can move unnoticed. Any error is a veto.
   * @param {Invitation} invitation
   * @param {() => void} allowed
   */
  async #ask(invitation, allowed) {
    const step = this.#step;
    const response = await this.#client.request("$session.may_move", invitation).catch(() => null);
    if (step !== this.#step) return;
    if (response?.may_move === true) allowed();
    else this.#handleVeto();
  }

  #handleVeto() {
    this.#search.pause(this.#options.now(), SEARCH_PAUSES.vetoMs);
    this.#restart();
  }

  /**
   * @param {Invitation} invitation
   * @param {string} hint
   * @param {string | null} url The address of the invited gate, in place of the client's.
   */
  #open(invitation, hint, url) {
    if (this.#parkIfHidden()) return;
    const miss = () => this.#handleMiss(invitation, null);
    let socket;
    try {
      socket = this.#hooks.dial(hint, url);
    } catch {
      // A platform may limit the number of sockets.
      return miss();
    }
    const inbox = new Inbox(this.#options.receiveLimit, PACKET.gate);
    this.#probe = { socket, inbox };
    socket.onmessage = ({ data }) => inbox.push(data);
    socket.onerror = socket.onclose = () => inbox.push(socketError("connecting", 1006, ""));
    inbox.onEnd = miss;
    inbox.onPacket = ({ type, body }) => {
      const gate = type === PACKET.gate ? (toJson(body)?.gate ?? null) : null;
      if (gate === invitation.gate) this.#handleHit(invitation, hint);
      else this.#handleMiss(invitation, gate);
    };
    this.#after(SEARCH.probeMs, miss);
  }

  /**
   * @param {Invitation} invitation
   * @param {string | null} gate
   */
  #handleMiss(invitation, gate) {
    if (!this.#search.handleMiss(this.#options.now(), gate, invitation.tries)) return this.#restart();
    this.#endStep();
    const delay = SEARCH.gapMinMs + Math.random() * (SEARCH.gapMaxMs - SEARCH.gapMinMs);
    this.#after(delay, () => this.#open(invitation, `${invitation.gate}.${randomId().slice(8)}`, null));
  }

  /**
   * Gets the handshake's data while the old connection still works, and asks last, so that the permission
   * is fresh.
   * @param {Invitation} invitation
   * @param {string} hint
   */
  async #handleHit(invitation, hint) {
    const [step, { socket, inbox }, { user, connectTimeout }] = [this.#step, this.#probe, this.#options];
    const giveUp = () => step === this.#step && this.#handleVeto();
    inbox.onEnd = inbox.onPacket = giveUp;
    this.#after(connectTimeout, giveUp);
    this.#provenHint = hint;
    let userData;
    try {
      userData = typeof user === "function" ? await user() : user;
    } catch {
      return giveUp();
    }
    if (step !== this.#step) return;
    this.#ask(invitation, () => {
      inbox.close();
      [this.#probe, this.#isSwitching, this.#isHintDue] = [null, true, false];
      this.#hooks.switchTo(socket, userData);
    });
  }
}
