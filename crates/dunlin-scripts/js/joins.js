// `Joins`: decides whether `onLeave` follows a failed join. Both engines and `dunlin/testing` use this file.
//
// Invariants: a fingerprint runs no getter, never throws, and reads a bounded number of entries. Only listing the keys
// of a plain object takes longer for a larger one.

/** The entries of all collections that a fingerprint reads as a whole. */
const WHOLE_MAX = 4096;
/** The entries that it reads of any other collection: all fields of a typical object. */
const ENTRIES_MAX = 32;
/** The same for all those collections together, which takes about a millisecond on QuickJS. */
const TOTAL_MAX = 1024;
const DEPTH_MAX = 16;
/** Stands for a nested object, whose identity a copy of the state would change. */
const OBJECT = Symbol("object");

/** @typedef {{ userId?: string, sessionId: string }} Identity */
/** @typedef {{ size: number, entries: Iterable<unknown[]>, find: (id: string) => unknown, last?: () => unknown }} Contents */

export class Joins {
  /** @type {{ client: Identity, before: unknown[], hasReplaced: boolean, hasReturned: boolean, beforeAwait?: unknown[] } | undefined} */
  #latest;
  /** The user whose `onLeave` has just learned that another session takes over. @type {string | undefined} */
  #replacedUser;

  /** @param {Identity} client @param {string} why */
  handleLeave(client, why) {
    this.#replacedUser = why === "replaced" ? client.userId : undefined;
  }

  /** Runs `onJoin`, and returns its result. @param {Identity} client @param {unknown} state @param {() => unknown} onJoin */
  run(client, state, onJoin) {
    const hasReplaced = client.userId !== undefined && client.userId === this.#replacedUser;
    const join = { client, before: fingerprint(state, client), hasReplaced, hasReturned: false };
    this.#latest = join;
    this.#replacedUser = undefined;

    const handleReturn = () => {
      join.hasReturned = true;
    };
    const result = onJoin();
    // The engine reports a rejection.
    if (result instanceof Promise) result.then(handleReturn, () => {});
    if (typeof Object(result).then === "function") this.#latest.beforeAwait = fingerprint(state, client);
    else handleReturn();
    return result;
  }

  /** Whether a client's failed join may have left it in the state. @param {Identity} client @param {unknown} state @param {string} why */
  needsLeave(client, state, why) {
    const join = this.#latest;
    this.#latest = undefined;
    if (!join || join.client.sessionId !== client.sessionId) return false;

    // The previous session's `onLeave` has kept the player for this one.
    if (join.hasReturned || (join.hasReplaced && why !== "replaced")) return true;

    const after = fingerprint(state, client);
    if (!join.beforeAwait) return differ(join.before, after);

    // A callback can change the state while the hook awaits, but has no reason to add this client.
    const mentions = (/** @type {unknown[]} */ values) => values.filter((value) => isIdOf(client, value)).length;
    return differ(join.before, join.beforeAwait) || mentions(after) > mentions(join.before);
  }
}

/** @param {unknown[]} one @param {unknown[]} other */
function differ(one, other) {
  return one.length !== other.length || one.some((value, index) => !Object.is(value, other[index]));
}

/** @param {Identity} client @param {unknown} value */
function isIdOf({ userId, sessionId }, value) {
  return value !== undefined && (value === userId || value === sessionId);
}

/**
 * Returns all of a small state. Of further collections, it returns their sizes, their first entries, and what they hold
 * under the client's IDs. It goes level by level, so that one large collection doesn't hide the others.
 * @param {unknown} state
 * @param {Identity} client
 */
function fingerprint(state, { userId, sessionId }) {
  const ids = userId === undefined ? [sessionId] : [userId, sessionId];
  /** @type {unknown[]} */
  const values = [];
  /** The objects to read, each with its depth. @type {Map<object, number>} */
  const depths = new Map();
  let wholeCount = 0;
  let partialCount = 0;

  /** @param {unknown} value @param {number} depth */
  function add(value, depth) {
    const isObject = typeof value === "object" && value !== null;
    values.push(isObject ? OBJECT : value);
    if (isObject && depth < DEPTH_MAX && !depths.has(value)) depths.set(value, depth);
  }

  /** @param {Contents} contents @param {number} depth */
  function addContents({ size, entries, find, last }, depth) {
    values.push(size);
    for (const id of ids) {
      const held = find(id);
      if (held === undefined) continue;
      values.push(id);
      add(held, depth);
    }
    // A list grows at its end.
    if (last) add(last(), depth);

    const isWhole = size <= WHOLE_MAX - wholeCount;
    let remaining = isWhole ? size : Math.min(ENTRIES_MAX, TOTAL_MAX - partialCount);
    for (const [key, value] of entries) {
      if (remaining-- <= 0) return;
      if (isWhole) wholeCount++;
      else partialCount++;
      add(key, depth);
      add(value, depth);
    }
  }

  add(state, 0);
  // The loop also visits the objects that it adds.
  for (const [object, depth] of depths) {
    try {
      addContents(contentsOf(object), depth + 1);
    } catch {
      // Reading a proxy can throw.
    }
  }
  return values;
}

/** @param {object} object @returns {Contents} */
function contentsOf(object) {
  // A subclass may override the methods.
  if (object instanceof Map) {
    const { entries, get } = Map.prototype;
    return { size: Reflect.get(Map.prototype, "size", object), entries: entries.call(object), find: (id) => get.call(object, id) };
  }
  if (object instanceof Set) {
    const { entries, has } = Set.prototype;
    return { size: Reflect.get(Set.prototype, "size", object), entries: entries.call(object), find: (id) => has.call(object, id) || undefined };
  }

  const find = (/** @type {string | number} */ key) => Object.getOwnPropertyDescriptor(object, key)?.value;
  if (object instanceof Date) return { size: Date.prototype.getTime.call(object), entries: [], find };

  const isList = Array.isArray(object) || ArrayBuffer.isView(object);
  const keys = isList ? undefined : Object.keys(object);
  const size = keys?.length ?? Reflect.get(object, "length") ?? 0;
  return { size, entries: entriesOf(size, keys, find), find, last: isList ? () => find(size - 1) : undefined };
}

/** @param {number} size @param {string[] | undefined} keys None for a list. @param {(key: string | number) => unknown} find */
function* entriesOf(size, keys, find) {
  for (let index = 0; index < size; index++) {
    const key = keys?.[index] ?? index;
    yield [key, find(key)];
  }
}
