// feed.test.js: which states of the cluster its page shows. Needs no browser.
import assert from "node:assert/strict";
import { test } from "node:test";
import { steady } from "../../crates/dunlin-admin/page/feed.js";

/**
 * The numbers of the states that are shown.
 * @param {string[]} polls For each state, the nodes that were not reached.
 */
function shown(polls) {
  const numbers = [];
  const show = steady((/** @type {any} */ state) => numbers.push(state.number));
  polls.forEach((missed, number) => show({ number, nodes: ["a", "b"].map((id) => ({ id, is_unreached: missed.includes(id) })) }));
  return numbers;
}

test("missed polls of a healthy cluster are not shown", () => {
  assert.deepEqual(shown(["", "ab", "", "a", "a", ""]), [0, 2, 5]);
});

test("a node that stays out of reach is shown with its third poll, and at once on a page that has just opened", () => {
  assert.deepEqual(shown(["", "a", "a", "a", "a"]), [0, 3, 4]);
  assert.equal(shown(["a"]).length, 1);
});

test("nodes that miss polls in turn do not freeze the page", () => {
  assert.deepEqual(shown(["", "a", "b", "a", "b", "a", "b"]), [0, 3, 6]);
});
