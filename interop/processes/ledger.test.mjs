// ledger.test.mjs: each rule of ledger.mjs detects its violation.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Ledger } from "./ledger.mjs";

/** A ledger with the entries 1, 2, … from consecutive calls of a player who was notified afterward. */
function ledgerOf(...calls) {
  const ledger = new Ledger("Saved", "pond");
  const usual = { player: 0, host: "a", token: "1", mayBeSuperseded: false };
  ledger.receipts = calls.map((call, index) => ({ ...usual, entry: index + 1, sentAt: index + 1, answeredAt: index + 1.5, ...call }));
  ledger.notifiedAt.set(0, 100);
  return ledger;
}

test("only a lost host may undo calls", () => {
  assert.deepEqual(ledgerOf({}, {}).check([], ["a"]), []);
  assert.deepEqual(ledgerOf({}, {}).check([], ["b"]), ["pond: 2 calls were undone"]);
});

test("a lost host may not undo a confirmed save", () => {
  const ledger = ledgerOf({}, {}, {});
  ledger.saved.add(1).add(2);
  assert.deepEqual(ledger.check([1, 2], ["a"]), []);
  assert.deepEqual(ledger.check([], ["a"]), ["pond: 2 calls were undone after a confirmed save"]);
});

test("a notice covers neither later calls nor other players", () => {
  const ledger = ledgerOf({}, { player: 1 }, { sentAt: 101 });
  assert.deepEqual(ledger.check([], ["a"]), ["pond: 2 calls were undone without a notice"]);
});

test("an instance that runs after its successor must know that it may be superseded", () => {
  const ledger = ledgerOf({ token: "2" }, { sentAt: 1.2 }, { mayBeSuperseded: true }, {}, {});
  assert.deepEqual(ledger.check([1], ["a"]), ["pond: 2 calls ran in a replaced instance that was unaware of it"]);
});

test("no call may run twice", () => {
  assert.deepEqual(ledgerOf({}, {}).check([1, 2, 1, 2], []), ["pond: 2 calls ran twice"]);
});
