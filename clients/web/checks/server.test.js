// server.test.js: a mini game and a real node, with real sockets behind the stand-in for `wx`.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createContext } from "node:vm";
import WebSocket from "ws";
import { importInto } from "../testing/context.js";
import { FakePlatform } from "../testing/fake-platform.js";
import { serve, skip } from "./node.js";

test("a mini game keeps its session and its channel while it is hidden", { skip, timeout: 60_000 }, async (t) => {
  const { url, command } = await serve(t, ["clients.compress_from=1KiB"]);
  const publish = (fields) => command("publish", { channel: "chat:pond", event: "onLine", ...fields });
  const [wx, sockets] = [new FakePlatform(), []];
  wx.useNetwork(
    class extends WebSocket {
      constructor(address) {
        super(address);
        sockets.push(this);
      }
    },
  );
  const [context, loaded] = [createContext({ setTimeout, clearTimeout, setInterval, clearInterval, wx }), new Map()];
  const [, { connect }, { subscribe }] = ["minigame.js", "dunlin.js", "channels.js"].map((path) => importInto(context, path, loaded));
  const inflate = t.mock.method(context.dunlinRuntime, "dunlinInflate");

  // With these delays only `show` causes the next connection.
  const client = connect(url, { reconnect: { minDelay: 2e9, maxDelay: 2e9 } });
  t.after(() => client.close());
  const next = (source, event) => new Promise((resolve) => source.on(event, resolve));
  const pond = subscribe(client, "chat:pond");
  await new Promise((resolve) => pond.presence().watchStatus(({ state }) => state === "live" && resolve()));

  const dropped = next(client, "drop");
  sockets[0].terminate();
  await dropped;
  const text = "池塘里的滨鹬 🐦 ".repeat(500);
  await publish({ body: text });
  const [line, resumed] = [next(pond, "onLine"), new Promise((resolve) => client.on("state", ({ resume }) => resume && resolve(resume)))];
  wx.show();
  assert.deepEqual([(await resumed).outcome, await line, inflate.mock.callCount()], ["resumed", text, 1]);

  const bytes = next(pond, "onLine");
  await publish({ body_base64: "AP+A" });
  assert.deepEqual([...(await bytes)], [0, 255, 128]);
});
