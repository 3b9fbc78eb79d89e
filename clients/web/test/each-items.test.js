// each-items.test.js: what `each` reports for a list or a set without a `key`.
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../dunlin.js";
import { sync } from "../sync.js";
import { FakeRoom } from "../testing/fake-room.js";
import { fakeWebSocket } from "../testing/fake-socket.js";

const ALL = ["added", "changed", "removed"];
const settle = () => new Promise((resolve) => setImmediate(resolve));

/** Returns a function that synchronizes the next list, and returns the calls that it causes. */
async function follow(t, first, { names = ALL, key, inPlace, takesIndex = true } = {}) {
  const WebSocket = fakeWebSocket();
  const client = connect("ws://gate.test/", { WebSocket });
  t.after(() => client.close());
  const socket = WebSocket.last;
  socket.welcome({});

  const calls = [];
  const note = (name) => (takesIndex ? (...values) => calls.push([name, ...values]) : (item) => calls.push([name, item]));
  const callbacks = Object.fromEntries(names.map((name) => [name, note(name)]));
  sync(client, "Table.join", "pond", { inPlace }).each((state) => state.list, { ...callbacks, key });
  await settle();
  for (let messages; (messages = socket.takeMessages()).length > 0; await settle()) {
    for (const { id } of messages) if (id !== null) socket.answer(id, {});
  }

  const room = new FakeRoom();
  socket.push("$patch", room.snapshot({ list: first }));
  await settle();
  return async (list, form = "patch") => {
    calls.length = 0;
    socket.push("$patch", room[form]({ list }));
    await settle();
    return [...calls];
  };
}

const line = (text) => ({ text });

for (const [claim, first, second, expected, options] of [
  ["a chat that drops its oldest line", ["a", "b", "c"], ["b", "c", "d"], [["removed", "a", 0], ["added", "d", 2]]],
  ["a chat that repeats itself", ["hi", "a", "hi"], ["a", "hi", "b"], [["removed", "hi", 0], ["added", "b", 2]]],
  ["a chat of objects", ["a", "b"].map(line), ["b", "c"].map(line), [["removed", line("a"), 0], ["added", line("c"), 1]]],
  ["a chat that only adds", ["a", "b"].map(line), ["b", "c"].map(line), [["added", line("c"), 1]], { names: ["added"] }],
  ["a set that loses its first item", ["ann", "bob"], ["bob"], [["removed", "ann", 0]]],
  ["a set that swaps an item", ["ann"], ["bob"], [["removed", "ann", 0], ["added", "bob", 0]], { names: ["added", "removed"] }],
  ["a list that gains a first item", [1, 2], [0, 1, 2], [["added", 0, 0]]],
  ["a list that is shuffled", [1, 2, 3], [3, 1, 2], [["removed", 3, 2], ["added", 3, 0]]],
  ["a list that is shuffled, without `removed`", [1, 2, 3], [3, 1, 2], [], { names: ["added"] }],
  ["a list that is shuffled, without indexes", [1, 2, 3], [3, 1, 2], [], { takesIndex: false }],
  ["a traded card", ["ace", "king"].map(line), ["ace", "ten"].map(line), [["removed", line("king"), 1], ["added", line("ten"), 1]], { names: ["added", "removed"] }],
  ["a list that becomes `null`", ["a", "b"], null, [["removed", "b", 1], ["removed", "a", 0]]],
  ["an item that changes", [{ x: 1 }, { x: 2 }], [{ x: 1 }, { x: 3 }], [["changed", { x: 3 }, 1, { x: 2 }]]],
  ["an item that changes while another comes", [{ x: 1 }], [{ x: 2 }, { x: 0 }], [["changed", { x: 2 }, 0, { x: 1 }], ["added", { x: 0 }, 1]]],
  ["a board without `removed`", ["K", ""], ["", "K"], [["changed", "", 0, "K"], ["changed", "K", 1, ""]], { names: ["added", "changed"] }],
  ["a board whose `key` is the index", ["K", ""], ["", "K"], [["changed", "", 0, "K"], ["changed", "K", 1, ""]], { key: (_, index) => index }],
]) {
  test(`each follows ${claim}`, async (t) => {
    const warn = t.mock.method(console, "warn");
    for (const form of ["patch", "snapshot"]) {
      const show = await follow(t, first, options);
      assert.deepEqual(await show(second, form), expected, form);
    }
    assert.equal(warn.mock.callCount(), 0);
  });
}

for (const [claim, names, second] of [
  ["all items change while one leaves", ALL, [{ x: 12 }, { x: 13 }]],
  ["an item is replaced, and nothing listens to `changed`", ["added"], [{ x: 1 }, { x: 2 }, { x: 4 }]],
  ["an item comes beside one that changes", ALL, [{ x: 0 }, { x: 11 }, { x: 2 }, { x: 3 }]],
]) {
  test(`each asks once for a key if ${claim}`, async (t) => {
    const warn = t.mock.method(console, "warn", () => {});
    const first = [{ x: 1 }, { x: 2 }, { x: 3 }];
    const show = await follow(t, first, { names });
    for (const list of [second, first, second]) await show(list);
    assert.deepEqual(warn.mock.calls.map((call) => /pass a `key`/.test(call.arguments[0])), [true]);
  });
}

test("a copy that applies each call has the list's items, whatever the edits", async (t) => {
  t.mock.method(console, "warn", () => {});
  let seed = 7;
  const below = (limit) => (seed = (seed * 48271) % 2147483647) % limit;

  for (const [item, inPlace, len] of [[() => below(5), undefined, 8], [() => ({ n: below(500) }), ["list"], 100]]) {
    const list = Array.from({ length: len }, item);
    const texts = (items) => items.map((each) => JSON.stringify(each)).sort();
    const copy = texts(list);
    const show = await follow(t, structuredClone(list), { inPlace });

    for (let round = 0; round < 200; round++) {
      for (let edit = below(4); edit >= 0; edit--) list.splice(below(list.length + 1), below(3), ...Array.from({ length: below(3) }, item));
      for (const [name, now, , before] of await show(structuredClone(list))) {
        const gone = copy.indexOf(JSON.stringify(name === "changed" ? before : now));
        if (name !== "added") assert.equal(copy.splice(gone, Number(gone >= 0)).length, 1);
        if (name !== "removed") copy.push(JSON.stringify(now));
      }
      assert.deepEqual(copy.sort(), texts(list));
    }
  }
});
