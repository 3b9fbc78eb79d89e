// compat.test.js: the table of old behaviors, and files of different releases that are used together.
//
// Each behavior itself is tested with its feature, for each value in `ALL_DEFAULTS`.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { hasDefaults015, legacyOf } from "../channels.js";
import * as dunlin from "../dunlin.js";
import { ALL_DEFAULTS, isAtLeast } from "../testing/client.js";
import { fakeWebSocket, parse } from "../testing/fake-socket.js";

const { NEWEST_DEFAULTS } = dunlin;

/** Returns a client that has sent its handshake and closed, and the capabilities in that handshake. */
function greet(defaults, { connect } = dunlin) {
  const WebSocket = fakeWebSocket();
  const client = connect("ws://gate.test/", { WebSocket, defaults });
  WebSocket.last.onopen({});
  const { caps } = parse(WebSocket.last.take()[0].body).sys;
  client.close();
  return { client, caps };
}

const namesOn = (legacy) => Object.keys(legacy).filter((name) => legacy[name]);

test("each release only ends old behaviors, and the newest leaves none", () => {
  const lists = ALL_DEFAULTS.map((defaults) => namesOn(greet(defaults).client.moduleLegacy));
  assert.deepEqual(lists[0], Object.keys(greet(undefined).client.moduleLegacy));
  for (let index = 1; index < lists.length; index++) {
    assert.deepEqual(lists[index].filter((name) => !lists[index - 1].includes(name)), []);
  }
  assert.deepEqual([ALL_DEFAULTS.at(-1), lists.at(-1)], [NEWEST_DEFAULTS, []]);
});

test("a made-up next release inherits every rule", async () => {
  // As text, it sorts before the real ones.
  const next = "0.1.100";
  const source = readFileSync(new URL("../dunlin.js", import.meta.url), "utf8");
  const changed = source.replace(/^(const RELEASES = \[.*)\];$/m, `$1, "${next}"];`);
  const future = await import(`data:text/javascript,${encodeURIComponent(changed)}`);
  assert.equal(future.NEWEST_DEFAULTS, next);

  const { client, caps } = greet(next, future);
  assert.deepEqual(namesOn(legacyOf(client)), []);
  assert.deepEqual(caps, greet(NEWEST_DEFAULTS).caps);
  assert.ok(caps.includes("user/1") && hasDefaults015(client));
});

test("the modules of 0.1.5 find their release in each later one", () => {
  for (const defaults of ALL_DEFAULTS) {
    const { client } = greet(defaults);
    const isNew = isAtLeast(defaults, "0.1.5");
    assert.equal(client.moduleOptions.defaults, isNew ? "0.1.5" : defaults);
    assert.equal(hasDefaults015(client), isNew);
  }
});

test("the modules behave the same with a dunlin.js that reports only its release, or nothing", () => {
  for (const [defaults, older] of [
    [undefined, {}],
    [undefined, { moduleOptions: {} }],
    ["0.1.4", { moduleOptions: { defaults: "0.1.4" } }],
    ["0.1.5", { moduleOptions: { defaults: "0.1.5" } }],
  ]) {
    const entries = Object.entries(greet(defaults).client.moduleLegacy);
    const ofModules = entries.filter(([name]) => /^(lists|hooks)/.test(name));
    assert.deepEqual(legacyOf(older), Object.fromEntries(ofModules));
  }
});
