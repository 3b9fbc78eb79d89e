// A part's shadow is a copy of the value that the node has. `refresh` compares it with the room's value, updates it,
// and marks what has changed. This is the only walk that runs getters and `toJSON`. Read next: cells.js, which writes
// the marked values.
//
// Invariant: a shadow holds JSON primitives and `Container`s, and no object of the room. `undefined` means "absent".
// Only `Origins` refers to the room's objects, until the next round.

import { isObject } from "../state/classes.js";
import { shown } from "../state/shown.js";
import { asNumbers, byMemory, copyOf, isSameKind, isTypedArray, NUMBERS_MIN } from "./numbers.js";
import { Origins } from "./origins.js";
import { areSame, byIdentity, findRuns, forEachGap, hasShift, rearranged } from "./runs.js";
import { countUse, editedShape, ownShape, shapeOf, SHARED_KEYS_MAX } from "./shapes.js";
import { MISFIT } from "./walkers.js";

/**
 * @typedef {import("./numbers.js").Numbers} Numbers
 * @typedef {import("./runs.js").Run} Run
 * @typedef {import("./shapes.js").Shape} Shape
 */

/** These two limits are those of the node's encoder. */
const DEPTH_MAX = 64;
const ENCODED_LEN_MAX = 4 << 20;
/** What a container takes there, besides one byte as a value. */
const CONTAINER_LEN = 4;
/** About the memory of a container without its values, and that of a value with its box. */
const CONTAINER_BYTES = 136;
const VALUE_BYTES = 32;
/** About the memory of an `Origins` without its items, and that of an item there. */
const ORIGINS_BYTES = 88;
const ORIGIN_BYTES = 8;
/** Resending a list that takes less memory costs little more than tracing its items. */
const TRACED_BYTES_MIN = 2048;

export const LIST = Symbol("list");
const MAP = Symbol("map");
const OBJECT = Symbol("object");
const NO_KEYS = ownShape([]);

export class TooDeep extends TypeError {}

/** How a container differs from the node's. */
export class Edit {
  /** The positions of the values that are new, or have an edit of their own. @type {number[]} */
  changed = [];
  /** The keys that are gone. A list only has its first missing index. @type {unknown[] | undefined} */
  removed;
  /** What a list has kept, if any of it has moved. All other items are in `changed`. @type {Run[] | undefined} */
  runs;
}

/** The edit of a container that the node doesn't have, or can't edit. */
export const WHOLE = new Edit();

/** The shadow of a list, map or object. */
export class Container {
  shape = NO_KEYS;
  /** In the order of the shape's keys. A long list of numbers has a typed array. @type {any} */
  values = [];
  /** That of the object that it last followed. @type {unknown} */
  prototype = null;
  /** Only a list has them. @type {Origins | undefined} */
  origins;
  /** cells.js clears it. A walker, which is the last to mark its entity, may set a bit for each changed value instead. @type {any} */
  edit = WHOLE;

  /** @param {symbol} kind `LIST`, `MAP` or `OBJECT`. */
  constructor(kind) {
    this.kind = kind;
  }

  /** @param {number} index */
  markChanged(index) {
    if (this.edit !== WHOLE) (this.edit ??= new Edit()).changed.push(index);
  }

  /** @param {unknown[]} keys */
  markRemoved(keys) {
    if (this.edit !== WHOLE && keys.length > 0) (this.edit ??= new Edit()).removed = keys;
  }

  /** @param {Run[]} runs */
  markMoved(runs) {
    if (this.edit !== WHOLE) (this.edit ??= new Edit()).runs = runs;
  }
}

/** This is several times faster than `instanceof` with an exported class. @param {unknown} shadow @returns {shadow is Container} */
export const isContainer = (shadow) => typeof shadow === "object" && shadow !== null;

/** What the current part has so far. */
const tally = { walk: 0, containers: 0, values: 0, absent: 0, bytes: 0 };

/**
 * Returns a part's new shadow, and about the memory that it takes. After an error, the old shadow is invalid.
 * @param {unknown} shadow `undefined` if the node has no value.
 * @param {unknown} value
 */
export function refresh(shadow, value) {
  tally.walk += 1;
  tally.containers = 0;
  tally.values = 0;
  tally.absent = 0;
  tally.bytes = 0;

  const root = follow(shadow, value, 0) ?? null;
  return { root, bytes: tallyBytes() };
}

const tallyBytes = () => tally.bytes + tally.containers * CONTAINER_BYTES + tally.values * VALUE_BYTES;

/** Returns a value's shadow, which is `old` if that can be reused. @param {unknown} old @param {any} value @param {number} depth @returns {unknown} */
function follow(old, value, depth) {
  if (typeof value === "string") {
    tally.bytes += value.length;
    return value;
  }
  if (typeof value === "number" || typeof value === "boolean" || value === null || value === undefined) return value;
  if (depth > DEPTH_MAX) throw new TooDeep(`the value is nested more than ${DEPTH_MAX} levels deep`);

  // Most values skip `shown`, which copies a collection. Getting an unknown value's prototype is a slow call too.
  if (Array.isArray(value) && value.constructor === Array) return followList(reuse(old, LIST), value, depth + 1);
  const prototype = Object.getPrototypeOf(value);
  if (prototype === Array.prototype) return followList(reuse(old, LIST), value, depth + 1);
  if (prototype === Map.prototype) return followMap(reuse(old, MAP), value, depth + 1);
  const hasOnlyFields = (prototype === Object.prototype || prototype === null) && typeof value.toJSON !== "function";
  if (hasOnlyFields) return followObject(reuse(old, OBJECT), value, depth + 1);
  if (isTypedArray(value, prototype)) return followTypedArray(reuse(old, LIST), value);

  const form = shown(value);
  if (!isObject(form) || Array.isArray(form) || form instanceof Map) return follow(old, form, depth);
  if (isContainer(old) && followEntity(old, form, depth)) return old;
  return followObject(reuse(old, OBJECT), form, depth + 1);
}

/** @param {unknown} old @param {symbol} kind */
const reuse = (old, kind) => (isContainer(old) && old.kind === kind ? old : new Container(kind));

/** The caller marks the child if it has changed. @type {import("./walkers.js").Visit} */
function followChild(container, index, value, depth) {
  const old = container.values[index];
  if (isContainer(old) && followEntity(old, value, depth)) return old.edit !== undefined;
  return replaceChild(container, index, follow(old, value, depth));
}

/** Stores what `follow` has returned, and returns whether it has changed. @param {Container} container @param {number} index @param {unknown} next */
function replaceChild(container, index, next) {
  // Even `toJSON` can return this, and a list has no gaps.
  if (next === undefined && container.kind === LIST) next = null;
  if (next === undefined) tally.absent += 1;
  if (!hasChanged(container.values[index], next)) return false;

  container.values[index] = next;
  return true;
}

/** The loop over a collection. @param {Container} container @param {unknown[]} items @param {number} depth */
function followItems(container, items, depth) {
  const { values } = container;
  const blank = container.kind === OBJECT ? undefined : null;
  for (let index = 0; index < values.length; index++) {
    const item = items[index];
    const old = values[index];
    if (isContainer(old) && followEntity(old, item, depth)) {
      if (old.edit !== undefined) container.markChanged(index);
    } else if (typeof item === "string" && item === old) {
      tally.bytes += item.length;
    } else if (!isSameNumber(item, old) && replaceChild(container, index, follow(old, item === undefined ? blank : item, depth))) {
      container.markChanged(index);
    }
  }
}

/** The fast path for most values of a large world. Returns whether it applies. @param {Container} container @param {unknown} value @param {number} depth */
function followEntity(container, value, depth) {
  const { walker, keys } = container.shape;
  if (walker === undefined || typeof value !== "object" || value === null || depth > DEPTH_MAX) return false;

  const textLen = walker(value, container, depth + 1);
  if (textLen === MISFIT) return false;

  tally.bytes += textLen;
  countContainer(keys.length);
  return true;
}

/** With both types known, V8 compares without a call. @param {unknown} one @param {unknown} other */
const isSameNumber = (one, other) => typeof one === "number" && typeof other === "number" && one === other;

/** @param {unknown} old @param {unknown} next What `follow` has returned for it. */
export function hasChanged(old, next) {
  return isContainer(next) ? next.edit !== undefined : next !== old && !Object.is(next, old);
}

/** @param {Container} container @param {unknown[]} items @param {number} depth */
function followList(container, items, depth) {
  const count = items.length;
  countContainer(count);
  const numbers = asNumbers(items);
  if (numbers !== undefined) return followNumbers(container, numbers);

  if (!Array.isArray(container.values)) container.values = Array.from(container.values);
  if (container.origins !== undefined) moveShadows(container, container.origins.trace(items, container.values), count);
  resize(container, count);

  const bytesBefore = tallyBytes() - count * VALUE_BYTES;
  followItems(container, items, depth);

  if (count > 1 && tallyBytes() - bytesBefore >= TRACED_BYTES_MIN) {
    container.origins ??= new Origins(items);
    tally.bytes += ORIGINS_BYTES + count * ORIGIN_BYTES;
  } else {
    container.origins = undefined;
  }
  return container;
}

/** Cuts or extends a list's end. @param {Container} container @param {number} count */
function resize(container, count) {
  const { values } = container;
  if (values.length > count) {
    container.markRemoved([count]);
    values.length = count;
  }
  while (values.length < count) values.push(undefined);
}

/** Moves each shadow to where its item is now. @param {Container} container @param {Run[] | undefined} runs @param {number} itemCount */
function moveShadows(container, runs, itemCount) {
  if (runs === undefined || !hasShift(runs)) return;

  container.values = rearranged(container.values, runs, itemCount);
  container.markMoved(runs);
}

/** @param {Container} container @param {Numbers} numbers */
function followTypedArray(container, numbers) {
  const count = numbers.length;
  countContainer(count);
  if (count >= NUMBERS_MIN) return followNumbers(container, numbers);

  // A vector has a loop of its own, because each further type of array would slow down that of `followItems`.
  if (!Array.isArray(container.values)) container.values = Array.from(container.values);
  container.origins = undefined;
  resize(container, count);
  for (let index = 0; index < count; index++) {
    const number = numbers[index];
    if (!isSameNumber(number, container.values[index]) && replaceChild(container, index, number)) container.markChanged(index);
  }
  return container;
}

/** In a typed array, a changed number allocates nothing. @param {Container} container @param {Numbers} numbers */
function followNumbers(container, numbers) {
  const old = container.values;
  const count = numbers.length;
  // An edit has two cells for each number, and the node has to merge it.
  const runs = isSameKind(old, numbers) ? findRuns(byMemory(old, numbers), count / 4) : undefined;
  if (runs === undefined) {
    container.edit = WHOLE;
  } else {
    if (hasShift(runs)) container.markMoved(runs);
    else if (old.length > count) container.markRemoved([count]);
    forEachGap(runs, "to", count, (index) => container.markChanged(index));
  }

  if (container.edit !== undefined) container.values = copyOf(numbers, old);
  container.origins = undefined;
  tally.bytes += container.values.buffer.byteLength - count * VALUE_BYTES;
  return container;
}

/** @param {Container} container @param {Map<unknown, unknown>} map @param {number} depth */
function followMap(container, map, depth) {
  const count = map.size;
  countContainer(count);
  followKeys(container, [...map.keys()]);
  followItems(container, [...map.values()], depth);
  if (map.size !== count) throw changedError();

  const { keys, isEditable } = container.shape;
  tally.bytes += container.shape.bytes;
  if (!isEditable) {
    container.shape.keys = keys.map((key) => follow(undefined, key, depth));
    container.edit = WHOLE;
  }
  return container;
}

/** Gives a map or a table its current keys. @param {Container} container @param {unknown[]} keys */
function followKeys(container, keys) {
  const old = container.shape;
  if (areSame(old.keys, keys)) return;

  const { added, removed } = moveValues(container, keys);
  const isShared = container.kind === OBJECT && keys.length <= SHARED_KEYS_MAX;
  setShape(container, isShared ? shapeOf(/** @type {string[]} */ (keys)) : editedShape(old, keys, { added, removed }));
}

/** @param {Container} container @param {Record<string, unknown>} object @param {number} depth */
function followObject(container, object, depth) {
  // Checking the keys in advance would take a second loop over each entity.
  const isTable = container.shape.keys.length > SHARED_KEYS_MAX;
  if (isTable) followTable(container, object, depth);
  const matched = isTable ? -1 : followFields(container, object, 0, depth);
  if (matched >= 0) {
    const oldKeys = container.shape.keys;
    const shape = shapeOf(Object.keys(object));
    for (let index = 0; index < matched; index++) {
      if (shape.keys[index] !== oldKeys[index]) throw changedError();
    }

    moveValues(container, shape.keys);
    setShape(container, shape);
    if (followFields(container, object, matched, depth) >= 0) throw changedError();
  }

  const { shape } = container;
  container.prototype = Object.getPrototypeOf(object);
  countUse(shape, tally.walk, followChild);
  countContainer(shape.keys.length);
  if (!shape.isCached && shape !== NO_KEYS) tally.bytes += shape.bytes;
  if (!shape.isEditable) container.edit = WHOLE;
  return container;
}

/**
 * Follows an object that serves as a map. V8 sorts its keys for each loop over them, so this lists them only once.
 * @param {Container} container
 * @param {Record<string, unknown>} object
 * @param {number} depth
 */
function followTable(container, object, depth) {
  const keys = Object.keys(object);
  followKeys(container, keys);
  followItems(container, keys.map((key) => object[key]), depth);
}

/**
 * Follows the fields from the position `from` on. Returns the position of the first key that isn't the shape's, or -1.
 * @param {Container} container
 * @param {Record<string, unknown>} object
 * @param {number} from
 * @param {number} depth
 */
function followFields(container, object, from, depth) {
  const { values } = container;
  const { keys } = container.shape;
  let index = 0;
  for (const key in object) {
    // Inherited keys come last. V8 optimizes this check away, but not `Object.hasOwn`.
    if (!Object.prototype.hasOwnProperty.call(object, key)) break;
    if (index === keys.length || key !== keys[index]) return index;

    if (index >= from) {
      const value = object[key];
      if (!isSameNumber(value, values[index]) && followChild(container, index, value, depth)) container.markChanged(index);
    }
    index++;
  }
  return index === keys.length ? -1 : index;
}

/**
 * Moves each value to its key's new position, and marks the keys that are gone.
 * @param {Container} container
 * @param {unknown[]} keys
 * @returns {import("./shapes.js").KeyChanges}
 */
function moveValues(container, keys) {
  const { values, shape } = container;
  if (values.length === 0) {
    container.values = keys.map(() => undefined);
    return { added: keys, removed: [] };
  }

  // Most keys keep their neighbors, so only the others need a lookup.
  const runs = findRuns(byIdentity(shape.keys, keys, 1)) ?? [];
  const others = new Map();
  const inOldOrder = runs.toSorted((one, other) => one.from - other.from);
  forEachGap(inOldOrder, "from", values.length, (index) => others.set(shape.keys[index], values[index]));

  const moved = rearranged(values, runs, keys.length);
  /** @type {unknown[]} */
  const added = [];
  forEachGap(runs, "to", keys.length, (index) => {
    moved[index] = others.get(keys[index]);
    if (!others.delete(keys[index])) added.push(keys[index]);
  });

  const removed = [...others.keys()];
  container.values = moved;
  container.markRemoved(removed);
  return { added, removed };
}

/** @param {Container} container @param {Shape} shape */
function setShape(container, shape) {
  const { keys, isEditable } = container.shape;
  // An edit can't both remove `1` and set `"1"`.
  const hasOtherKeyType = keys.length > 0 && shape.keys.length > 0 && typeof keys[0] !== typeof shape.keys[0];
  if (!isEditable || hasOtherKeyType) container.edit = WHOLE;
  container.shape = shape;
}

/** Stops at a part that the node would reject, before its shadow fills the heap. @param {number} count Its values. */
function countContainer(count) {
  tally.containers += 1;
  tally.values += count;
  if (tally.containers * CONTAINER_LEN + tally.values - tally.absent > ENCODED_LEN_MAX) {
    throw new RangeError(`value is longer than ${ENCODED_LEN_MAX} bytes`);
  }
}

const changedError = () => new TypeError("a getter or `toJSON` has changed the value that contains it");
