// `Reservations`: the seats that `find` reserves, like `room/state/reservations.rs` in the server.

/** @typedef {import("./server.js").Session} Session */

const SEAT_MS = 15_000;

export class Reservations {
  /** When each expires, by user, with the latest last. @type {Map<string | undefined, number>} */
  #until = new Map();
  #clock;

  /** @param {import("./clock.js").Clock} clock */
  constructor(clock) {
    this.#clock = clock;
  }

  /** Returns whether the user has a seat now. @param {string} userId @param {Session[]} members @param {number} size */
  add(userId, members, size) {
    if (!hasUser(members, userId) && !this.hasSeatFor(userId, members, size)) return false;

    this.#until.delete(userId);
    this.#until.set(userId, this.#clock.now + SEAT_MS);
    return true;
  }

  /** Whether the user is a member, or has a reservation. @param {string} userId @param {Session[]} members */
  isKeptFor(userId, members) {
    return hasUser(members, userId) || this.#vacant(members).includes(userId);
  }

  /** @param {string | undefined} userId @param {Session[]} members @param {number} size */
  hasSeatFor(userId, members, size) {
    const vacant = this.#vacant(members);
    return vacant.includes(userId) || members.length + vacant.length < size;
  }

  /** Cancels the oldest reservations that don't fit a new size. @param {number} size @param {Session[]} members */
  shrink(size, members) {
    const free = Math.max(size - members.length, 0);
    for (const userId of this.#vacant(members).reverse().slice(free)) this.#until.delete(userId);
  }

  /** @param {Session} session @param {Session[]} others */
  handleEntered({ userId }, others) {
    if (!hasUser(others, userId)) this.#until.delete(userId);
  }

  /** A removed user must not get past a lock. @param {Session} session @param {Session[]} others @param {number} size */
  handleRemoved({ userId }, others, size) {
    if (others.length + this.#vacant(others).length > size) this.#until.delete(userId);
  }

  /** Returns the users whose reserved seats are empty. @param {Session[]} members */
  #vacant(members) {
    const valid = [...this.#until].filter(([, until]) => until > this.#clock.now);
    return valid.map(([userId]) => userId).filter((userId) => !hasUser(members, userId));
  }
}

/** @param {Session[]} members @param {string | undefined} userId */
const hasUser = (members, userId) => members.some((member) => member.userId === userId);
