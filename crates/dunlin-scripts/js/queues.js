// Checks the hooks of a class with `queues`. Both engines use this file. Read next: src/service/queues.rs.

/** The same limit as in src/class/queues.rs. */
const RATING_MAX = 1e9;

/** Returns the fields of a `Class` in src/class.rs. Without `queues`, a class may have its own `ratingOf`. @param {any} room */
export function queueHooksOf(room) {
  const { options, ratingOf } = room.constructor;
  if (options?.queues && !ratingOf && room.ratingOf) throw new TypeError("`ratingOf` must be static");
  return { hasRating: Boolean(ratingOf), hasMatchStart: Boolean(room.onMatchStart) };
}

/** A database returns `undefined` for a new player, and a string for some columns. @param {unknown} rating */
export function checkedRating(rating) {
  if (typeof rating === "number" && Math.abs(rating) <= RATING_MAX) return rating;

  const found = typeof rating === "number" || rating === undefined || rating === null ? String(rating) : `a ${typeof rating}`;
  throw new TypeError(`\`ratingOf\` must return a number from -1e9 to 1e9, but it returned ${found}`);
}
