// Decides what to report for the edits of a list that has no `key`.
//
// Invariant: with `added` and `removed`, the reports turn the old list into the new one, whether a page applies them
// by index or by content. So removals come first, from the end, and an item that moves is never reported as changed.
import { isEqual, isObject } from "./values.js";

/** @import { Report } from "./each.js" */
/** @import { Edits, Placed } from "./edits.js" */

/** @typedef {{ added?: Function, changed?: Function, removed?: Function }} Callbacks */
/** @typedef {[gone: Placed, come: Placed]} Twins An item that both sides of the edits have. */

export const NEEDS_KEY =
  "dunlin: `each` can't tell which items of a list are new and which have changed; pass a `key`, such as `(item) => item.id`";

const holdsObject = (/** @type {Placed} */ [, item]) => isObject(item);

/**
 * Whether the callbacks treat a list of strings or numbers as fixed cells, like those of a board.
 * @param {Callbacks} callbacks
 * @param {Edits} edits
 */
export function wantsCells(callbacks, { gone, come }) {
  return Boolean(callbacks.changed) && !callbacks.removed && !gone.some(holdsObject) && !come.some(holdsObject);
}

/**
 * @param {Edits} edits By position.
 * @returns {Report[]}
 */
export function cellReports({ gone, come }) {
  return come.map(([index, item], at) => (at < gone.length ? ["changed", item, index, gone[at][1]] : ["added", item, index]));
}

/**
 * Drops the items that have only shifted, which a snapshot shows as a change of each position. Also returns those
 * that have moved past others.
 * @param {Edits} edits
 * @returns {{ edits: Edits, moved: Set<Placed> }}
 */
export function withoutShifted(edits) {
  const twins = twinsOf(edits);
  const gaps = new Map([...edits.gone.map(withGap), ...edits.come.map(withGap)]);
  const shifted = new Set(longestInOrder(twins.filter(([gone, come]) => gaps.get(gone) === gaps.get(come))).flat());
  return { edits: without(edits, shifted), moved: new Set(twins.flat().filter((placed) => !shifted.has(placed))) };
}

/**
 * @param {{ edits: Edits, moved: Set<Placed> }} changes
 * @param {number} length The new list's.
 * @param {Callbacks} callbacks
 * @returns {{ reports: Report[], isGuess: boolean }} Also whether a page could mistake one item for another.
 */
export function itemReports({ edits, moved }, length, callbacks) {
  const isMirror = Boolean(callbacks.added && callbacks.removed);
  const goneByGap = byGap(edits.gone, moved);
  /** The old forms of the items that count as changed. @type {Map<Placed, Placed>} */
  const olds = new Map();
  let isGuess = false;

  // An item that has taken another's place between the same neighbors has probably just changed.
  byGap(edits.come, moved).forEach((arrivals, gap) => {
    const departures = goneByGap.get(gap) ?? [];
    if (callbacks.changed) departures.slice(0, arrivals.length).forEach((old, at) => olds.set(arrivals[at], old));

    const isInsertion = arrivals.length > departures.length && arrivals[arrivals.length - 1][0] < length - 1;
    const isAmbiguous = callbacks.changed ? departures.length > arrivals.length || isInsertion : !isMirror;
    if (isAmbiguous && departures.some(holdsObject)) isGuess = true;
  });

  // What looks like a move in a log is a new line that equals the dropped one.
  const { gone, come } = followsOrder(callbacks) || isQueue(edits, length) ? edits : without(edits, moved);
  const replaced = new Set(olds.values());
  /** @type {Report[]} */
  const reports = gone.filter((placed) => !replaced.has(placed)).reverse().map(([index, item]) => ["removed", item, index]);
  for (const placed of come) {
    const [index, item] = placed;
    const old = olds.get(placed);
    reports.push(old ? ["changed", item, index, old[1]] : ["added", item, index]);
  }
  return { reports, isGuess };
}

/**
 * Whether a page needs reports of moves, because its indexes would otherwise be wrong from then on.
 * @param {Callbacks} callbacks
 */
function followsOrder({ added, removed }) {
  return Boolean(added && removed) && !(added?.length === 1 && removed?.length === 1);
}

/** Whether items have only left at the start, and come at the end. @param {Edits} edits @param {number} length */
function isQueue({ gone, come }, length) {
  return gone.every(([index], at) => index === at) && come.every(([index], at) => index === length - come.length + at);
}

/**
 * Pairs equal items, in the order of the new list. Of several equal ones, the first is gone and the last has come, as
 * in a queue.
 * @param {Edits} edits
 * @returns {Twins[]}
 */
function twinsOf({ gone, come }) {
  if (gone.length === 0 || come.length === 0) return [];

  const goneByHash = grouped(gone, hashOf);
  /** @type {Twins[]} */
  const twins = [];
  grouped(come, hashOf).forEach((arrivals, text) => {
    const departures = goneByHash.get(text)?.slice(-arrivals.length) ?? [];
    departures.forEach((old, at) => {
      if (isEqual(old[1], arrivals[at][1])) twins.push([old, arrivals[at]]);
    });
  });
  return twins.sort(([, one], [, other]) => one[0] - other[0]);
}

/** A selector may return the application's own objects, which can hold a `BigInt` or a cycle. @param {Placed} placed */
function hashOf([, item]) {
  if (!isObject(item)) return item;

  try {
    return JSON.stringify(item, (_, part) => (typeof part === "bigint" ? `${part}n` : part));
  } catch {
    return item;
  }
}

/**
 * The most twins that have the same order in both lists: a longest increasing subsequence of their old indexes.
 * @param {Twins[]} twins
 */
function longestInOrder(twins) {
  /** @typedef {{ last: Twins, rest: Chain | undefined }} Chain */
  /** For each length, the chain that ends at the lowest old index. @type {Chain[]} */
  const chains = [];
  for (const last of twins) {
    let [low, high] = [0, chains.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (chains[middle].last[0][0] < last[0][0]) low = middle + 1;
      else high = middle;
    }
    chains[low] = { last, rest: chains[low - 1] };
  }

  const longest = [];
  for (let chain = chains.pop(); chain; chain = chain.rest) longest.push(chain.last);
  return longest;
}

/** @param {Edits} edits @param {Set<Placed>} dropped @returns {Edits} */
function without({ gone, come }, dropped) {
  const isKept = (/** @type {Placed} */ placed) => !dropped.has(placed);
  return { gone: gone.filter(isKept), come: come.filter(isKept) };
}

/**
 * An item's *gap* is the number of unedited items before it.
 * @param {Placed} placed
 * @param {number} at Its index in its part of the edits.
 * @returns {[Placed, number]}
 */
function withGap(placed, at) {
  return [placed, placed[0] - at];
}

/** @param {Placed[]} items @param {Set<Placed>} skipped */
function byGap(items, skipped) {
  const gaps = new Map(items.map(withGap));
  return grouped(items.filter((placed) => !skipped.has(placed)), (placed) => gaps.get(placed));
}

/** @param {Placed[]} items @param {(placed: Placed) => unknown} keyOf */
function grouped(items, keyOf) {
  /** @type {Map<unknown, Placed[]>} */
  const groups = new Map();
  for (const placed of items) {
    const key = keyOf(placed);
    const group = groups.get(key);
    if (group) group.push(placed);
    else groups.set(key, [placed]);
  }
  return groups;
}
