// What it takes to resume a session.
import { protocolError } from "./errors.js";
import { randomId, runtime } from "./runtime.js";
import { StoreEntry } from "./store.js";

/** @import { Bytes } from "./bytes.js" */
/** @import { Invitation } from "./gatherer.js" */

/** The client acknowledges immediately after receiving this many packets or bytes. */
const UNACKED_MAX = 256;
const UNACKED_LENGTH_MAX = 1 << 16;
/** Capabilities of a stored session that does not list them. */
const FIRST_CAPS = ["away/1", "err/1", "resume/1", "utf8/1"];

/**
 * A session that spans connections. It counts data packets in both directions, and keeps sent packets until
 * the gate acknowledges them. With a store, it also survives a page reload.
 */
export class Session {
  /** Secret for resuming the session; `null` if there is none. */
  token = null;
  /** Whether the gate supports resuming on this connection. */
  isGranted = false;
  /**
   * Whether the session comes from the store and has not been resumed yet, so that the counts are unknown.
   */
  isReloaded = false;
  ackDelay = 0;
  /** The previous page's ties that this page hasn't reclaimed. @type {string[]} */
  inheritedTies = [];
  /** The latest invitation to a room's node. @type {Invitation | null} */
  invitation = null;
  /** @type {string[]} */
  #ties = [];
  #isInUse = true;
  #id = randomId();
  #connection = 0;
  /**
   * The capabilities that the session started with. A gate resumes it only with the same ones, even after
   * this file is updated.
   */
  #caps = FIRST_CAPS;
  #received = 0;
  #acked = 0;
  #unackedLength = 0;
  #sent = 0;
  /** @type {{ packet: Bytes, id: number | null }[]} */
  #unacked = [];
  /** Application data from the handshake that began the session. */
  #user;
  /** URL of the gate that owns the session, used for one attempt. */
  #gate = null;
  /** Why the previous session ended, if the next handshake cannot ask the gate. */
  #endReason = null;
  /** @type {StoreEntry | null} */
  #entry;

  constructor(store, url) {
    this.#entry = store ? new StoreEntry(store, url) : null;
    this.load();
  }

  /** Whether the store has a session that a page uses. */
  isTaken() {
    return this.#entry?.isTaken() ?? false;
  }

  /** Continues with the stored session, or with none. */
  load() {
    const stored = this.#entry?.read();
    if (this.token) this.#endReason = "reloaded";
    [this.token, this.isReloaded, this.#gate] = [stored?.token ?? null, Boolean(stored), null];
    this.#ties = this.inheritedTies = stored?.ties ?? [];
    this.invitation = stored?.invitation ?? null;
    if (!stored) return this.changeIdentity();
    [this.#id, this.#connection, this.#user, this.#caps] = [stored.client, stored.connection, stored.user, stored.caps ?? FIRST_CAPS];
    this.#save();
  }

  /** Takes an ID that no other page has. */
  changeIdentity() {
    this.#id = randomId();
    this.#connection = 0;
  }

  /** The next connection's URL: the owning gate's for one attempt, and `url` after that. */
  nextUrl(url, stickyParam, hint) {
    const gate = this.#gate;
    this.#gate = null;
    return this.urlOf(gate, url, stickyParam, hint);
  }

  /**
   * @param {string | null} gate The address of a single gate, which replaces `url`.
   * @param {string} url
   * @param {string | null} stickyParam
   * @param {string | null} hint
   */
  urlOf(gate, url, stickyParam, hint) {
    let address = new runtime.URL(url);
    try {
      if (gate !== null && new runtime.URL(gate).protocol === address.protocol) address = new runtime.URL(gate);
    } catch {
      // A malformed gate URL is ignored, like one with a different scheme.
    }
    if (stickyParam !== null) address.searchParams.set(stickyParam, this.#id);
    if (hint !== null) address.searchParams.set("dunlin_gate", hint);
    return address.href;
  }

  /** @param {string[]} caps Capabilities for a new session. */
  handshakeFields(caps) {
    this.#connection += 1;
    this.isGranted = false;
    if (!this.token) this.#caps = caps;
    this.#save();
    const fields = { client: this.#id, connection: this.#connection, caps: this.#caps };
    const received = this.isReloaded ? undefined : this.#received;
    return this.token ? { ...fields, resume: { received, token: this.token } } : fields;
  }

  /**
   * Handles the gate's handshake. Returns the outcome for the application, and the packets to resend, which
   * are `null` for a new session.
   * @param {any} answer
   * @param {(id: number) => boolean} isAwaited Whether a request is still pending.
   */
  begin(answer, isAwaited) {
    const resume = answer.sys?.resume;
    const isSame = this.token !== null && (resume?.outcome === "resumed" || resume?.outcome === "gap");
    const reason = this.token === null ? this.#endReason : "unsupported";
    if (isSame && !this.isReloaded) this.acknowledge(resume.received);
    else this.#unacked = [];
    // The gate received none of these packets. Abandoned requests are dropped, because they would run after
    // their failure was reported.
    this.#unacked = this.#unacked.filter(({ id }) => id === null || isAwaited(id));
    this.#sent = (isSame ? resume.received : 0) + this.#unacked.length;
    this.#received = this.#acked = isSame ? resume.sent : 0;
    this.#unackedLength = 0;
    if (isSame) answer.user ??= this.#user;
    else this.inheritedTies = [];
    const invitation = isSame ? this.invitation : null;
    this.end(null);
    this.invitation = invitation;
    [this.token, this.isGranted, this.#user] = [resume?.token ?? null, Boolean(resume), answer.user];
    [this.ackDelay, this.#gate] = [resume?.ack_ms ?? 0, resume?.url ?? null];
    this.#save();
    return {
      resume: resume?.outcome ? resume : reason && { outcome: "new", reason },
      unsent: isSame ? this.#unacked.map(({ packet }) => packet) : null,
    };
  }

  /** @param {string | null} reason Reported with the next session. */
  end(reason) {
    if (this.token) this.#entry?.remove(this.token);
    if (this.token || reason === null) this.#endReason = reason;
    [this.token, this.isReloaded, this.invitation] = [null, false, null];
  }

  /**
   * Called when the client closes. A stored session that it hasn't resumed is kept, for example for the
   * second client that React's strict mode creates.
   */
  close() {
    if (this.isReloaded) this.leavePage();
    else this.end(null);
    this.#entry?.release();
  }

  /** @param {string[]} ties The memberships that the next page has to take over or release. */
  setTies(ties) {
    if (String(ties) === String(this.#ties)) return;
    this.#ties = ties;
    // A page may close its handles after it has left the session to the next one.
    this.#save(this.#isInUse);
  }

  /** @param {Invitation | null} invitation */
  setInvitation(invitation) {
    this.invitation = invitation;
    this.#save(this.#isInUse);
  }

  /** Releases the stored session for the tab's next page. */
  leavePage() {
    this.#save(false);
  }

  #save(isInUse = true) {
    this.#isInUse = isInUse;
    const stored = { client: this.#id, connection: this.#connection, token: this.token, user: this.#user, caps: this.#caps, ties: this.#ties };
    if (this.token) this.#entry?.write({ ...stored, invitation: this.invitation ?? undefined }, isInUse);
  }

  /**
   * @param {Bytes} packet A data packet that is being sent.
   * @param {number | null} id ID of its request.
   */
  record(packet, id) {
    if (!this.isGranted) return;
    this.#sent += 1;
    this.#unacked.push({ packet, id });
  }

  /** Drops packets that the gate has received: the first `count` of the session. */
  acknowledge(count) {
    const known = this.#unacked.length - (this.#sent - count);
    if (known < 0 || count > this.#sent) throw protocolError(`${count} of ${this.#sent} packets acknowledged`);
    this.#unacked.splice(0, known);
  }

  /** Counts a received packet. Returns `true` if it has to be acknowledged at once. */
  count(length) {
    this.#received += 1;
    this.#unackedLength += length;
    return this.#received - this.#acked >= UNACKED_MAX || this.#unackedLength >= UNACKED_LENGTH_MAX;
  }

  takeAck() {
    if (!this.isGranted || this.#acked === this.#received) return null;
    this.#acked = this.#received;
    this.#unackedLength = 0;
    return this.#received;
  }
}
