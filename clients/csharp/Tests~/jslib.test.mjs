// jslib.test.mjs: the plugin for WebGL, with stand-ins for Emscripten and for the browser's WebSocket.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { test } from "node:test";
import { runInNewContext } from "node:vm";

const read = (path) => readFileSync(new URL(`../Runtime/${path}`, import.meta.url), "utf8");
const SOURCE = read("Plugins/WebGL/dunlin.jslib");
const [CONNECTING, OPEN, CLOSED] = [0, 1, 2];

/** Links the plugin as Emscripten does: each function is copied as text, so it cannot use a variable of the file. */
function load() {
  const [library, sockets, errors, heap] = [{}, [], [], new Uint8Array(64)];
  runInNewContext(SOURCE, { LibraryManager: { library }, mergeInto: Object.assign, autoAddDeps() {} });
  class WebSocket {
    bufferedAmount = 0;
    sent = [];
    closes = [];

    constructor(url) {
      if (!url.startsWith("ws")) throw new SyntaxError(url);
      sockets.push(this);
    }

    send(bytes) {
      this.sent.push(bytes);
    }

    close(code, reason) {
      this.closes.push([code, reason]);
    }
  }
  const copy = (value) => (typeof value === "function" ? String(value) : JSON.stringify(value));
  const linked = (object) => `({ ${Object.entries(object).map(([name, value]) => `${name}: ${copy(value)}`).join(",\n")} })`;
  const { $dunlin, ...functions } = library;
  const globals = { WebSocket, HEAPU8: heap, UTF8ToString: String, console: { error: (text) => errors.push(text) } };
  return { plugin: runInNewContext(`var dunlin = ${linked($dunlin)}; ${linked(functions)}`, globals), sockets, errors, heap };
}

function open() {
  const loaded = load();
  const id = loaded.plugin.DunlinOpen("ws://gate.test/");
  assert.equal(loaded.plugin.DunlinState(id), CONNECTING);
  loaded.sockets[0].onopen();
  assert.equal(loaded.plugin.DunlinState(id), OPEN);
  return { ...loaded, id, socket: loaded.sockets[0] };
}

test("the plugin is ES5", () => {
  const { parse } = createRequire(new URL("../../../.ci/lint/", import.meta.url))("acorn");
  assert.doesNotThrow(() => parse(SOURCE, { ecmaVersion: 5 }));
});

test("it has exactly the functions that C# imports, with as many arguments", () => {
  const imports = [...read("Unity/BrowserSocket.cs").matchAll(/static extern \w+ (\w+)\((.*)\);/g)];
  const expected = Object.fromEntries(imports.map(([, name, parameters]) => [name, parameters.split(",").length]));
  assert.deepEqual(Object.fromEntries(Object.entries(load().plugin).map(([name, fn]) => [name, fn.length])), expected);
});

test("a sent packet is a copy of the heap's bytes", () => {
  const { plugin, id, socket, heap } = open();
  heap.set([1, 2, 3], 8);
  plugin.DunlinSend(id, 8, 3);
  heap.fill(0);
  socket.bufferedAmount = 3;
  assert.deepEqual([socket.binaryType, socket.sent, plugin.DunlinBuffered(id)], ["arraybuffer", [Uint8Array.of(1, 2, 3)], 3]);
});

test("messages are received as a stream, also after the close", () => {
  const { plugin, id, socket, heap } = open();
  for (const bytes of [[1, 2, 3], [], [4, 5, 6]]) socket.onmessage({ data: Uint8Array.from(bytes).buffer });
  socket.onclose({ code: 1001 });
  assert.deepEqual([plugin.DunlinState(id), plugin.DunlinCloseCode(id)], [CLOSED, 1001]);
  assert.deepEqual([plugin.DunlinReceive(id, 1, 4), plugin.DunlinReceive(id, 6, 4), plugin.DunlinReceive(id, 9, 4)], [4, 2, 0]);
  assert.deepEqual([...heap.subarray(0, 9)], [0, 1, 2, 3, 4, 0, 5, 6, 0]);
});

test("a text message ends the connection and keeps the session", () => {
  const { plugin, id, socket } = open();
  socket.onmessage({ data: "text" });
  assert.deepEqual([plugin.DunlinState(id), plugin.DunlinCloseCode(id), socket.closes], [CLOSED, 1003, [[4000, "protocol"]]]);
});

test("a page without frames does not queue messages without limit", () => {
  const { plugin, id, socket } = open();
  const data = new ArrayBuffer(1 << 20);
  for (let count = 0; count < 40; count += 1) socket.onmessage?.({ data });
  assert.deepEqual([plugin.DunlinState(id), socket.closes], [CLOSED, [[4000, "overflow"]]]);
});

test("closing during the handshake leaves no socket and no listener", () => {
  const { plugin, sockets } = load();
  const id = plugin.DunlinOpen("ws://gate.test/");
  plugin.DunlinClose(id, 1000, "");
  plugin.DunlinSend(id, 0, 1);
  const [{ closes, sent, onopen, onmessage, onclose }] = sockets;
  assert.deepEqual([closes, sent, onopen, onmessage, onclose, plugin.DunlinState(id)], [[[1000, ""]], [], null, null, null, CLOSED]);
});

test("an address that the browser rejects gives a closed socket, and is not logged", () => {
  const { plugin, errors } = load();
  assert.equal(plugin.DunlinState(plugin.DunlinOpen("tcp://gate.test/?token=secret")), CLOSED);
  assert.deepEqual(errors, ["dunlin: failed to open a WebSocket: SyntaxError"]);
});
