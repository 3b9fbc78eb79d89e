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
  const plain = ["drop", "error", "kick", "reconnect", "state"];
  assert.deepEqual(plainNames("dunlin.js", /\bemit\("([^"]+)/g), plain);
  assert.deepEqual(plainNames("channels.d.ts", /\bon\(event: "([^"]+)"/g), ["reset"]);
});

test("$gap receives only the event, and gap only its pushes", () => {
  const WebSocket = fakeWebSocket();
  const client = connect("ws://gate.test/", { WebSocket });
  /** @type {Record<string, unknown[]>} */
  const got = { $gap: [], gap: [], "push:gap": [] };
  for (const name of Object.keys(got)) client.on(name, (value) => got[name].push(value));
  const [push, event] = [{ seconds: 3 }, { reason: "link" }];
  WebSocket.last.welcome({ heartbeat: 30 });
  WebSocket.last.push("gap", push);
  WebSocket.last.push("$session.gap", event);
  client.close();
  assert.deepEqual(got, { $gap: [event], gap: [push], "push:gap": [push] });
});

test("a listener that is added or removed during a push takes effect with the next push", () => {
  const WebSocket = fakeWebSocket();
  const client = connect("ws://gate.test/", { WebSocket });
  const calls = [];
  const removePrefixed = client.on("push:onMove", (number) => calls.push(`prefixed ${number}`));
  const removeFirst = client.on("onMove", (number) => {
    calls.push(`first ${number}`);
    for (const remove of [removeFirst, removeFirst, removePrefixed]) remove();
    client.on("onMove", (later) => calls.push(`added ${later}`));
  });
  WebSocket.last.welcome();
  for (const number of [1, 2]) WebSocket.last.push("onMove", number);
  client.close();
  assert.deepEqual(calls, ["first 1", "prefixed 1", "added 2"]);
});

test("a binary listener owns its bytes, unless it sets copy to false", () => {
  const WebSocket = fakeWebSocket();
  const client = connect("ws://gate.test/", { WebSocket });
  const bodies = [];
  client.on("onMove", (bytes) => bodies.push(bytes.fill(0)), { binary: true });
  client.on("onMove", (bytes) => bodies.push(bytes), { binary: true, copy: false });
  WebSocket.last.welcome();
  WebSocket.last.push("onMove", Uint8Array.of(1, 2));
  client.close();
  assert.deepEqual(bodies, [Uint8Array.of(0, 0), Uint8Array.of(1, 2)]);
  assert.deepEqual(bodies.map(({ buffer }) => buffer.byteLength === 2), [true, false]);
});
