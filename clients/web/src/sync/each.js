// Turns the changes of a collection into the calls of `each`.
//
// Invariant: while the replica knows the operations since the last update, only their items are visited.
import { changeByIdentity, editsByPosition, editsOf, isShifting, withEdits } from "./edits.js";
import { NEEDS_KEY, cellReports, itemReports, wantsCells, withoutShifted } from "./items.js";
import { originalCollection } from "./replica.js";
import { hasEntry, isEqual, isPlain, keysOf } from "./values.js";

/** @import { Callbacks } from "./items.js" */
/** @import { Change, Replica, Selected } from "./replica.js" */

/** @typedef {[callback: keyof Callbacks, item: unknown, key: unknown, before?: unknown]} Report */
/** @typedef {(item: any, index?: unknown) => unknown} KeyOf */
/**
 * @typedef {object} Source A collection's new state.
 * @property {any} collection
 * @property {Change | null} change The operations since the last update, if they are known.
 * @property {(key: string | number) => unknown} itemAt
 */

/** @type {Source} */
const NO_SOURCE = { collection: [], change: null, itemAt: () => undefined };

/** One call of `each`. */
export class Each {
  #isKeyed;
  #list;
  #entries;
  /** @type {Selected | null} */
  #seen = null;
  /** The last items of a list whose operations the replica didn't know. @type {unknown[] | null} */
  #derived = null;

  /** @param {Callbacks & { key?: unknown }} callbacks */
  constructor(callbacks) {
    // The callbacks can be an application object whose `key` has another purpose.
    const keyOf = typeof callbacks.key === "function" ? /** @type {KeyOf} */ (callbacks.key) : null;
    this.#isKeyed = keyOf !== null;
    this.#list = new ListItems(callbacks);
    this.#entries = new KeyedItems(keyOf);
  }

  /**
   * @param {Replica} replica
   * @param {unknown} selection A part of its value, in which a store may have replaced objects with proxies.
   * @returns {Report[]}
   */
  update(replica, selection) {
    const collection = originalCollection(selection);
    const isInPlace = replica.isInPlace(collection);
    /** @type {Source} */
    const source = {
      collection,
      change: this.#seen && replica.changeSince(this.#seen, collection),
      itemAt: (key) => (isInPlace ? collection[key] : replica.immutable(collection[key])),
    };

    const before = this.#seen && this.#derived;
    this.#derived = !source.change && Array.isArray(collection) ? itemsOf(source) : null;
    if (before && this.#derived) source.change = changeByIdentity(before, this.#derived);

    // A selection can change from a list to an object or back. What it no longer is becomes empty.
    const isList = Array.isArray(collection) && !this.#isKeyed;
    const [idle, active] = isList ? [this.#entries, this.#list] : [this.#list, this.#entries];
    // If a `key` function throws, the next update compares all items.
    this.#seen = null;
    const reports = active.update(source);
    this.#seen = { value: replica.value, collection };
    return idle.isEmpty ? reports : idle.update(NO_SOURCE).concat(reports);
  }
}

/** @param {Source} source A list. */
function itemsOf({ collection: { length }, itemAt }) {
  const items = new Array(length);
  for (let index = 0; index < length; index += 1) items[index] = itemAt(index);
  return items;
}

/** The items of a list without `key`. */
class ListItems {
  #callbacks;
  /** An item that stays remains the object that the page has received. @type {unknown[]} */
  #items = [];
  #hasWarned = false;

  /** @param {Callbacks} callbacks */
  constructor(callbacks) {
    this.#callbacks = callbacks;
  }

  get isEmpty() {
    return this.#items.length === 0;
  }

  /** @param {Source} source */
  update({ collection: { length }, change, itemAt }) {
    const before = this.#items;
    const edits = change ? editsOf(before, change, itemAt) : editsByPosition(before, length, itemAt);

    if (wantsCells(this.#callbacks, edits)) {
      const cells = isShifting(edits, before.length) ? editsByPosition(before, length, itemAt) : edits;
      this.#items = withEdits(before, cells);
      return cellReports(cells);
    }

    const changes = withoutShifted(edits);
    const { reports, isGuess } = itemReports(changes, length, this.#callbacks);
    this.#items = withEdits(before, changes.edits);
    if (isGuess && !this.#hasWarned) console.warn(NEEDS_KEY);
    this.#hasWarned ||= isGuess;
    return reports;
  }
}

/** The entries of an object, or the items of any collection by the results of `key`. */
class KeyedItems {
  #keyOf;
  /** An item that a patch has moved or sent again is a new object with the same content. */
  #isSame;
  /** Whether an item's key may depend on its index. */
  #takesIndex;
  /** The items as the page has received them. @type {Map<unknown, unknown>} */
  #items = new Map();
  /** Each item's key: by index for a list, and by name for an object. @type {unknown[] | Map<unknown, unknown>} */
  #keys = [];
  /** Whether an item is hidden by a later one with the same key. */
  #hasCollision = false;

  /** @param {KeyOf | null} keyOf */
  constructor(keyOf) {
    /** @type {KeyOf} */
    const byName = (_, name) => name;
    this.#keyOf = keyOf ?? byName;
    this.#isSame = keyOf ? isEqual : isSameEntry;
    this.#takesIndex = keyOf?.length !== 1;
  }

  get isEmpty() {
    return this.#items.size === 0;
  }

  /** @param {Source} source */
  update(source) {
    const { change } = source;
    if (change?.keys.length === 0 && change.shifts.length === 0) return [];
    if (!change || this.#hasCollision) return this.#compare(source);

    const keys = this.#keys;
    const reports = Array.isArray(keys) ? this.#editList(keys, change, source) : this.#editObject(keys, change, source);
    return reports ?? this.#compare(source);
  }

  /** Visits all items. @param {Source} source */
  #compare({ collection, itemAt }) {
    const names = keysOf(collection);
    const entries = names.map((name) => this.#entryOf(itemAt(name), name));
    const now = new Map(entries);

    const keys = entries.map(([key]) => key);
    this.#keys = Array.isArray(collection) ? keys : new Map(names.map((name, at) => [name, keys[at]]));
    this.#hasCollision = now.size < entries.length;
    return this.#replace(Array.from(this.#items.keys()), now);
  }

  /**
   * Returns `null` if the operations aren't enough.
   * @param {unknown[]} keys
   * @param {Change} change
   * @param {Source} source
   */
  #editList(keys, change, { itemAt }) {
    const edits = editsOf(keys, change, itemAt);
    const mayChangeKeys = this.#takesIndex && isShifting(edits, keys.length);

    const entries = edits.come.map(([index, item]) => this.#entryOf(item, index));
    const newKeys = withEdits(keys, { gone: edits.gone, come: edits.come.map(([index], at) => [index, entries[at][0]]) });
    this.#keys = newKeys;
    const keyOf = this.#keyOf;
    if (mayChangeKeys && newKeys.some((key, index) => key !== keyOf(itemAt(index), index))) return null;

    return this.#edit(edits.gone.map(([, key]) => key), entries);
  }

  /**
   * @param {Map<unknown, unknown>} keys
   * @param {Change} change
   * @param {Source} source
   */
  #editObject(keys, change, { collection, itemAt }) {
    const gone = [];
    const entries = [];
    for (const name of change.keys) {
      if (keys.has(name)) gone.push(keys.get(name));
      if (hasEntry(collection, name)) {
        const entry = this.#entryOf(itemAt(name), name);
        entries.push(entry);
        keys.set(name, entry[0]);
      } else {
        keys.delete(name);
      }
    }
    return this.#edit(gone, entries);
  }

  /**
   * Returns `null` if keys collide, because the position of all items then decides.
   * @param {unknown[]} gone The keys that the edited items had.
   * @param {[unknown, unknown][]} entries
   */
  #edit(gone, entries) {
    const now = new Map(entries);
    const freed = new Set(gone);
    const isColliding = now.size < entries.length || entries.some(([key]) => this.#items.has(key) && !freed.has(key));
    return isColliding ? null : this.#replace(gone, now);
  }

  /**
   * @param {unknown[]} gone
   * @param {Map<unknown, unknown>} now The items that take the place of those with these keys.
   */
  #replace(gone, now) {
    const items = this.#items;
    /** @type {Report[]} */
    const reports = [];
    for (const key of gone) {
      if (now.has(key)) continue;
      reports.push(["removed", items.get(key), key]);
      items.delete(key);
    }

    now.forEach((item, key) => {
      const isNew = !items.has(key);
      if (!isNew && this.#isSame(item, items.get(key))) return;
      reports.push(isNew ? ["added", item, key] : ["changed", item, key, items.get(key)]);
      items.set(key, item);
    });
    return reports;
  }

  /** @param {unknown} item @param {string | number} name @returns {[key: unknown, item: unknown]} */
  #entryOf(item, name) {
    const keyOf = this.#keyOf;
    return [keyOf(item, name), item];
  }
}

/**
 * A selector may return the application's own objects, which count by their identity.
 * @param {unknown} one
 * @param {unknown} other
 */
function isSameEntry(one, other) {
  return isPlain(one) ? isEqual(one, other) : Object.is(one, other);
}
