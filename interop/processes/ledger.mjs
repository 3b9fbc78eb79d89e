// ledger.mjs: what the players of one room of sequence_node.rs have seen, and the rules for it. It does no I/O.

/**
 * @typedef {object} Receipt A successful call that added an entry to the room.
 * @property {number} entry
 * @property {number} player
 * @property {number} sentAt
 * @property {number} answeredAt
 * @property {string} host the node that handled it
 * @property {string} token greater in each newer instance of the room
 * @property {boolean} mayBeSuperseded
 */

export class Ledger {
  /** In the order of the responses. @type {Receipt[]} */
  receipts = [];
  /** The entries that a save has confirmed. @type {Set<number>} */
  saved = new Set();
  /** When each player was last notified that it had lost the room. @type {Map<number, number>} */
  notifiedAt = new Map();

  /** @param {"Memory" | "Saved"} service @param {string} key */
  constructor(service, key) {
    this.service = service;
    this.key = key;
  }

  /** The node that responded last. */
  get host() {
    return this.receipts.at(-1)?.host;
  }

  /**
   * Returns the broken rules.
   * @param {number[]} entries the room's final content
   * @param {string[]} lostHosts the nodes whose unsaved changes the fault may undo
   */
  check(entries, lostHosts) {
    const kept = new Set(entries);
    const undone = this.receipts.filter(({ entry }) => !kept.has(entry));
    /** @param {Receipt} call */
    const isStale = (call) => this.receipts.some(({ token, answeredAt }) => token > call.token && answeredAt < call.sentAt);
    /** @param {Receipt} call */
    const wasNotified = ({ player, sentAt }) => (this.notifiedAt.get(player) ?? 0) > sentAt;
    const counts = {
      // A room that moved to a lost node also loses what its previous hosts added.
      "were undone": undone.some(({ host }) => lostHosts.includes(host)) ? 0 : undone.length,
      "were undone after a confirmed save": [...this.saved].filter((entry) => !kept.has(entry)).length,
      "were undone without a notice": undone.filter((call) => !wasNotified(call)).length,
      "ran in a replaced instance that was unaware of it": this.receipts.filter((call) => !call.mayBeSuperseded && isStale(call)).length,
      "ran twice": entries.length - kept.size,
    };
    return Object.entries(counts).flatMap(([what, count]) => (count > 0 ? `${this.key}: ${count} calls ${what}` : []));
  }
}
