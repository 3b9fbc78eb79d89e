// fake-room.js: a room that writes pushes of `$patch` for plain values, and seeded random values for it. Its encoder is simple, not compact.

const encoder = new TextEncoder();

/** @typedef {Record<string, any>} Parts */

/** The stream of one room to one member. */
export class FakeRoom {
  time = 0;
  /** @type {Parts} */
  parts = {};

  /**
   * @param {{ service?: string, key?: string, stream?: number, dice?: Dice }} [options] With `dice`, a list's patch has
   *   insertions and removals anywhere. Without, it compares each position.
   */
  constructor({ service = "Table", key = "pond", stream = 1, dice } = {}) {
    this.dice = dice;
    this.service = service;
    this.key = key;
    this.stream = stream;
  }

  /** @param {Parts} [parts] */
  snapshot(parts = this.parts) {
    this.parts = structuredClone(parts);
    const sets = Object.entries(parts).flatMap(([name, part]) => [...text(name), 8, ...value(part)]);
    return this.push(0, [...text(this.service), ...text(this.key), ...sets]);
  }

  /** @param {Parts} [parts] Without them, the push has no parts. */
  patch(parts = this.parts) {
    const ops = Object.entries(parts).flatMap(([name, part]) => {
      const op = difference(this.parts[name], part, this.dice);
      return op ? [...text(name), 8 + op[0], ...op.slice(1)] : [];
    });
    this.parts = structuredClone(parts);
    return this.push(50, ops);
  }

  /**
   * The next push, with any bytes after its distance.
   * @param {number} distance
   * @param {number[]} bytes
   */
  push(distance, bytes) {
    this.time += 50;
    return Uint8Array.from([this.stream, 0, 0, 0, ...uint(this.time), ...uint(distance)].concat(bytes));
  }
}

/** @param {number | bigint} number */
export function uint(number) {
  const bytes = [];
  let rest = BigInt(number);
  for (; rest >= 128n; rest >>= 7n) bytes.push(Number(rest & 127n) | 128);
  return [...bytes, Number(rest)];
}

/** @param {number | bigint} number */
export function int(number) {
  return uint(number < 0 ? -2n * BigInt(number) - 1n : 2n * BigInt(number));
}

/** @param {string} string */
export function text(string) {
  const bytes = encoder.encode(string);
  return [...uint(bytes.length), ...bytes];
}

/** @param {string} name */
function key(name) {
  const bytes = encoder.encode(name);
  return /^(0|[1-9]\d{0,9})$/.test(name) ? uint(Number(name) * 4 + 2) : [...uint(bytes.length * 4), ...bytes];
}

/**
 * @param {any} plain
 * @returns {number[]}
 */
export function value(plain) {
  if (plain === null || typeof plain === "boolean") return [plain === null ? 0 : 1 + Number(plain)];
  if (Number.isSafeInteger(plain)) return [3, ...int(plain)];
  if (typeof plain === "number") return [5, ...new Uint8Array(Float64Array.of(plain).buffer)];
  if (typeof plain === "string") return [6, ...text(plain)];
  if (Array.isArray(plain)) return [7, ...uint(plain.length), ...plain.flatMap(value)];
  // Sorted as texts, which is not the order in which JavaScript keeps integer keys.
  const keys = Object.keys(plain).sort();
  return [8, ...uint(keys.length), ...keys.flatMap((name) => [...key(name), ...value(plain[name])])];
}

/**
 * @param {unknown} plain
 * @returns {plain is Parts}
 */
function isContainer(plain) {
  return typeof plain === "object" && plain !== null;
}

/**
 * Freezes a value with all its children, so that a write to it throws.
 * @param {unknown} plain
 */
export function frozen(plain) {
  if (isContainer(plain) && !Object.isFrozen(plain)) Object.values(Object.freeze(plain)).forEach(frozen);
  return plain;
}

/**
 * The code of an operation and its operand, or `null` for equal values.
 * @param {any} before
 * @param {any} now
 * @param {Dice} [dice]
 * @returns {number[] | null}
 */
function difference(before, now, dice) {
  if (before === now) return null;
  if (Number.isSafeInteger(before) && Number.isSafeInteger(now)) return [6, ...int(now - before)];
  if (typeof before === "string" && typeof now === "string" && now.startsWith(before)) return [7, ...text(now.slice(before.length))];
  const isList = Array.isArray(now);
  if (!isContainer(before) || !isContainer(now) || Array.isArray(before) !== isList) return [0, ...value(now)];
  return edit(isList && dice ? alignedOps(before, now, dice) : opsByKey(before, now, dice));
}

/**
 * The operations for an object, or for each position of a list.
 * @param {any} before
 * @param {any} now
 * @param {Dice} [dice]
 */
function opsByKey(before, now, dice) {
  const isList = Array.isArray(now);
  const names = Array.from(new Set([...Object.keys(before), ...Object.keys(now)]));
  const ops = [];
  let skip = 0;
  for (const name of isList ? names : names.sort()) {
    let op = [2];
    if (!Object.hasOwn(before, name)) op = [3, ...(isList ? [] : key(name)), ...value(now[name])];
    else if (Object.hasOwn(now, name)) op = difference(before[name], now[name], dice) ?? [];
    if (op.length > 0) ops.push({ skip, op });
    skip = op.length > 0 ? 0 : skip + 1;
  }
  return ops;
}

/**
 * The operations for a list. They usually keep the equal items, as a server's do, but any others are valid too.
 * @param {any} before
 * @param {any} now
 * @param {Dice} dice
 */
function alignedOps(before, now, dice) {
  const [olds, news] = [before, now].map((list) => list.map((/** @type {unknown} */ item) => JSON.stringify(item)));
  const isCareless = dice.below(8) === 0;
  const ops = [];
  for (let [from, to, skip] = [0, 0, 0]; from < olds.length || to < news.length; ) {
    let kind = "change";
    if (from === olds.length) kind = "insert";
    else if (to === news.length) kind = "remove";
    else if (isCareless && dice.below(6) === 0) kind = dice.pick(["insert", "remove"]);
    else if (olds[from] === news[to]) kind = "change";
    else if (olds.slice(from, from + 4).includes(news[to])) kind = "remove";
    else if (news.slice(to, to + 4).includes(olds[from])) kind = "insert";

    let op = [2];
    if (kind === "insert") op = [3, ...value(now[to])];
    if (kind === "change") op = olds[from] === news[to] ? [] : (difference(before[from], now[to], dice) ?? []);
    if (kind !== "insert") from += 1;
    if (kind !== "remove") to += 1;

    if (op.length > 0) ops.push({ skip, op });
    skip = op.length > 0 ? 0 : skip + 1;
  }
  return ops;
}

/** @param {{ skip: number, op: number[] }[]} ops For the children of a list or object. */
function edit(ops) {
  if (ops.length === 0) return null;
  return [1, ...ops.flatMap(({ skip, op }, index) => [...uint(skip * 16 + (index === ops.length - 1 ? 8 : 0) + op[0]), ...op.slice(1)])];
}

const KEYS = ["x", "name", "__proto__", "constructor", "length", "\u{feff}id", "", "0", "7", "10", "9", "4294967296", "käse"];
const SCALARS = [null, true, false, 0, -1, 300, 2 ** 40, 0.25, -1e300, "", "\u{feff}", "text", "🐦", "a text of more than twelve bytes"];

/** Random choices from a seed. */
export class Dice {
  #state;

  /** @param {number} seed */
  constructor(seed) {
    this.#state = seed;
  }

  /** @param {number} bound */
  below(bound) {
    this.#state = (Math.imul(this.#state, 1_664_525) + 1_013_904_223) >>> 0;
    return Math.floor((this.#state / 2 ** 32) * bound);
  }

  /**
   * @template T
   * @param {T[]} choices
   */
  pick(choices) {
    return choices[this.below(choices.length)];
  }

  /**
   * @param {number} depth
   * @returns {any}
   */
  value(depth) {
    if (depth === 0 || this.below(4) === 0) return this.pick(SCALARS);
    const items = Array.from({ length: this.below(6) }, () => this.value(depth - 1));
    return this.below(3) === 0 ? items : Object.fromEntries(items.map((item) => [this.pick(KEYS), item]));
  }

  /**
   * A copy with some changes.
   * @param {any} plain
   * @returns {any}
   */
  changed(plain, depth = 3) {
    if (!isContainer(plain)) return this.pick([typeof plain === "string" ? `${plain}é` : this.pick(SCALARS), this.value(depth)]);
    if (this.below(20) === 0) return this.value(depth);
    const entries = Object.entries(plain)
      .filter(() => this.below(10) > 0)
      .map(([name, item]) => [name, this.below(3) === 0 ? this.changed(item, Math.max(depth - 1, 0)) : item]);
    if (this.below(2) === 0) entries.splice(this.below(entries.length + 1), 0, [this.pick(KEYS), this.value(Math.max(depth - 1, 0))]);
    return Array.isArray(plain) ? entries.map(([, item]) => item) : Object.fromEntries(entries);
  }
}
