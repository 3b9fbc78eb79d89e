// Which changes of a failed `onJoin` are noticed, and what looking for them may cost.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Joins } from "../../js/joins.js";

const ANN = { userId: "ann", sessionId: "7" };

/** @template State @param {State} state @param {(state: State) => unknown} change @param {Joins} joins */
function needsLeave(state, change, joins = new Joins()) {
  const onJoin = () => {
    change(state);
    throw new RangeError("rejected");
  };
  assert.throws(() => joins.run(ANN, state, onJoin), RangeError);
  return joins.needsLeave(ANN, state, "failed");
}

function world() {
  const crowd = () => Array.from({ length: 5000 }, (_, index) => /** @type {const} */ ([`user ${index}`, { score: 0 }]));
  return {
    monsters: crowd(),
    players: new Map([...crowd(), ["ann", { score: 0 }]]),
    seats: /** @type {Record<string, unknown>} */ (Object.fromEntries(crowd())),
    teams: { red: { members: new Set() } },
    cells: new Uint8Array(1e6),
    count: NaN,
  };
}

test("a change is noticed in any collection of a large state", () => {
  /** @type {((state: ReturnType<typeof world>) => unknown)[]} */
  const changes = [
    (state) => state.monsters.push(["user 0", { score: 0 }]),
    (state) => state.players.set("ann", { score: 1 }),
    (state) => (state.seats[7] = true),
    (state) => state.teams.red.members.add("ann"),
    (state) => state.cells[3]++,
    (state) => (state.count = 1),
  ];
  for (const change of changes) assert(needsLeave(world(), change), String(change));
  assert(!needsLeave(world(), () => {}));
});

test("any change is noticed in a small state", () => {
  const hall = () => ({ tables: Array.from({ length: 60 }, () => ({ seats: new Array(50).fill(null) })) });
  assert(needsLeave(hall(), (state) => (state.tables[47].seats[40] = "someone")));
  assert(!needsLeave(hall(), () => {}));
});

test("a fingerprint runs no getter, survives cycles and proxies, and reads little of a large list", () => {
  let reads = 0;
  const list = new Proxy(new Array(100_000).fill(0), {
    getOwnPropertyDescriptor(target, key) {
      reads++;
      return Reflect.getOwnPropertyDescriptor(target, key);
    },
  });
  const { proxy: revoked, revoke } = Proxy.revocable({}, {});
  revoke();
  const state = {
    list,
    revoked,
    own: {},
    get computed() {
      return ++reads;
    },
  };
  state.own = state;

  assert(!needsLeave(state, () => {}));
  assert(reads < 100, `${reads} reads`);
});

test("a join that has taken the user's only seat needs `onLeave`, even without a change", () => {
  const joins = new Joins();
  joins.handleLeave({ userId: "ann", sessionId: "6" }, "replaced");
  assert(needsLeave({}, () => {}, joins));
  assert(!needsLeave({}, () => {}, joins));
});

test("after an await, only a change that names the client counts", async () => {
  const changes = [(state) => state.clock++, (state) => state.players.push({ id: ANN.userId }), (state) => state.ready.add(ANN.userId)];
  const outcomes = [];
  for (const change of changes) {
    const [joins, state] = [new Joins(), { clock: 0, players: Array.from({ length: 50 }, () => ({})), ready: new Set() }];
    const joining = joins.run(ANN, state, async () => {
      await null;
      change(state);
      throw new Error("full");
    });
    await assert.rejects(joining);
    outcomes.push(joins.needsLeave(ANN, state, "failed"));
  }
  assert.deepEqual(outcomes, [false, true, true]);
});
