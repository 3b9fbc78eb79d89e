// Ends a membership when its last handle is closed, or when a reloaded page doesn't open one again.

/** @import { Timer } from "./deadline.js" */
/** @import { Parts } from "./parts.js" */

/** How long a reloaded page has to reclaim the previous page's memberships. */
const TIE_GRACE_MS = 3_000;

export class Ties {
  #parts;
  /**
   * The handle count for each `$member.release` payload. At 0, the release is waiting for a connection.
   * @type {Map<string, number>}
   */
  #counts = new Map();
  /** The ties that the next page doesn't inherit, and so doesn't release. @type {Set<string>} */
  #lasting = new Set();
  /** @type {Timer} */
  #timer = 0;

  /** @param {Parts} parts */
  constructor(parts) {
    this.#parts = parts;
  }

  /**
   * @param {string} id
   * @param {boolean} outlastsPage Whether the membership stays even if the next page opens no handle for it.
   */
  add(id, outlastsPage) {
    if (outlastsPage) this.#lasting.add(id);
    else this.#lasting.delete(id);
    this.count(id, 1);
  }

  /**
   * @param {string} id
   * @param {1 | -1} change
   */
  count(id, change) {
    const { client, session } = this.#parts;
    this.#counts.set(id, (this.#counts.get(id) ?? 0) + change);
    if (session) session.inheritedTies = session.inheritedTies.filter((other) => other !== id);
    if (client.state === "connected") this.#release();
  }

  /** Ends a tie without a release, because the server has ended its membership. @param {string} id */
  forget(id) {
    const count = this.#counts.get(id) ?? 0;
    if (count > 1) this.#counts.set(id, count - 1);
    else this.#counts.delete(id);
    this.#store();
  }

  /** @param {boolean} isNew Whether the session is new, and so has nothing to release. */
  handleConnected(isNew) {
    const { session } = this.#parts;
    for (const [id, count] of Array.from(this.#counts)) {
      if (isNew && count === 0) this.#counts.delete(id);
    }
    for (const id of session?.inheritedTies ?? []) this.#counts.set(id, this.#counts.get(id) ?? 0);
    this.#release();
    if (!session?.inheritedTies.length) return;

    // The previous page's ties last until this page has had time to open its handles.
    this.#timer = setTimeout(() => {
      session.inheritedTies = [];
      this.#release();
    }, TIE_GRACE_MS);
  }

  handleDisconnected() {
    clearTimeout(this.#timer);
  }

  /**
   * Leaves the rooms without handles, and stores the others for the next page. After a loss the notification
   * doesn't wait in the queue, where a later entry would overtake it.
   */
  #release() {
    const { calls, client, connection, driver, gatherer, session } = this.#parts;
    // During a switch the entries are queued too, so the queue keeps the order.
    const link = connection.phase === "switching" ? null : driver.link;

    for (const [id, count] of Array.from(this.#counts)) {
      if (count > 0 || session?.inheritedTies.includes(id)) continue;
      this.#counts.delete(id);
      gatherer?.handleLeft(JSON.parse(id));
      if (client.takesMemberCalls) calls.notify(link, "$member.release", JSON.parse(id));
    }
    this.#store();
  }

  #store() {
    this.#parts.session?.setTies(Array.from(this.#counts.keys()).filter((id) => !this.#lasting.has(id)));
  }
}
