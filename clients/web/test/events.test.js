// events.test.js: events share their names with the pushes of applications, and must not take further ones.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { connect } from "../dunlin.js";
import { fakeWebSocket } from "../testing/fake-socket.js";

/**
 * The names without `$` that a pattern captures in a module.
 * @param {string} file
 * @param {RegExp} pattern
 * @returns {string[]}
 */
function plainNames(file, pattern) {
  const source = readFileSync(new URL(`../${file}`, import.meta.url), "utf8");
  const names = new Set(Array.from(source.matchAll(pattern), ([, name]) => name));
  return Array.from(names).filter((name) => !name.startsWith("$")).sort();
}

test("new events of the client and of channels begin with $", () => {
  const released = ["drop", "error", "gap", "kick", "reconnect", "state"];
  assert.deepEqual(plainNames("dunlin.js", /\.#emit\("?([^",)]+)/g), released);
  assert.deepEqual(plainNames("channels.d.ts", /\bon\(event: "([^"]+)"/g), ["reset"]);
});

for (const gapAlias of [undefined, false]) {
  test(`with gapAlias ${gapAlias}, $gap gets only the event, and gap gets its pushes`, () => {
    const WebSocket = fakeWebSocket();
    const client = connect("ws://gate.test/", { WebSocket, gapAlias });
    /** @type {Record<string, unknown[]>} */
    const got = { $gap: [], gap: [], "push:gap": [] };
    for (const name of Object.keys(got)) client.on(name, (value) => got[name].push(value));
    const [push, event] = [{ seconds: 3 }, { reason: "link" }];
    WebSocket.last.welcome({ heartbeat: 30 });
    WebSocket.last.push("gap", push);
    WebSocket.last.push("$session.gap", event);
    client.close();
    assert.deepEqual(got, { $gap: [event], gap: gapAlias === false ? [push] : [push, event], "push:gap": [push] });
  });
}
