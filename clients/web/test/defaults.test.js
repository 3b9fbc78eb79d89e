// defaults.test.js: the option `defaults` turns on what the manual lists, and each other option overrides it.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { ALL_DEFAULTS, connect } from "../testing/client.js";
import { fakeWebSocket } from "../testing/fake-socket.js";

/** Returns which options are in effect, judging by what the client does. */
function observe(options) {
  const WebSocket = fakeWebSocket();
  const client = connect("ws://gate.test/", { WebSocket, ...options });
  let gapAlias = false;
  client.on("gap", () => (gapAlias = true));
  const socket = WebSocket.last;
  socket.welcome({ heartbeat: 30 });
  socket.push("$session.gap", { reason: "link" });
  const resume = JSON.parse(Buffer.from(socket.take()[0].body)).sys.caps.includes("resume/1");
  socket.onclose({ code: 1006 });
  const reconnect = client.state !== "closed";
  client.close();
  return { reconnect, resume, gapAlias };
}

test("defaults turns on what the manual lists, and nothing changes without it", () => {
  const page = readFileSync(new URL("../../../docs/reference/defaults.md", import.meta.url), "utf8");
  const [row] = page.match(/^\| JavaScript \| `reconnect[^|]*/m);
  const listed = Array.from(row.matchAll(/`(\w+): (\w+)`/g), ([, name, value]) => [name, value === "true"]);
  for (const defaults of ALL_DEFAULTS.slice(1)) assert.deepEqual(observe({ defaults }), Object.fromEntries(listed));
  assert.deepEqual(observe({ defaults: undefined }), { reconnect: false, resume: false, gapAlias: true });
});

test("each option overrides defaults", () => {
  for (const defaults of ALL_DEFAULTS.slice(1)) {
    assert.deepEqual(observe({ defaults, resume: false }), { reconnect: true, resume: false, gapAlias: false });
    assert.deepEqual(observe({ defaults, reconnect: false, gapAlias: true }), observe({ defaults: undefined }));
    assert.deepEqual(observe({ defaults, reconnect: { maxDelay: 1 }, resume: undefined }), observe({ defaults }));
  }
});

test("without defaults, a client that reconnects doesn't resume", () => {
  assert.deepEqual(observe({ defaults: undefined, reconnect: true }), { reconnect: true, resume: false, gapAlias: true });
});

test("an unknown release is an error", () => {
  for (const defaults of ["latest", "0.1.3", "constructor", true]) {
    assert.throws(() => observe({ defaults }), /unknown release in options.defaults/);
  }
});
