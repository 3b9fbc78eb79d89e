// stores.test.js: all that the client hands out works in reactive stores, and so do their proxies when passed back in.
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { QueryClient } from "@tanstack/query-core";
import * as mobx from "mobx";
import { createPinia, defineStore } from "pinia";
import * as valtio from "valtio/vanilla";
import * as vue from "vue";
import { onUserChange, refetchQueries, watchChanges } from "../changes.js";
import { subscribe } from "../channels.js";
import { Client, Dictionary, DunlinError, PacketReader, decodeMessage, encodeMessage, encodePacket, leaveRoom, retryWhileFull } from "../dunlin.js";
import { matchmaking } from "../matchmaking.js";
import { interpolate, predict } from "../predict.js";
import { readPusher } from "../pusher.js";
import { watchRows } from "../rows.js";
import { fetch as fetchEvents } from "../sse.js";
import { joinRoom } from "../room.js";
import { Replica, sync, whenLive } from "../sync.js";
import { FakeGate } from "../testing/fake-gate.js";
import { Dice, FakeRoom } from "../testing/fake-room.js";

const PARTS = { round: 1, units: { a: { x: 0 } }, inputs: { applied: 0, period_ms: 50 } };
const SUBSCRIBED = { position: "1-1001", items: [] };

/** Wraps every object but the built-in ones that no such proxy can use, anew for each access. It has no opt-out. */
function wrapped(value) {
  if (typeof value !== "object" || value === null || ArrayBuffer.isView(value) || value instanceof Map) return value;
  return new Proxy(value, { get: (target, key, receiver) => wrapped(Reflect.get(target, key, receiver)) });
}

function inPinia(held) {
  return defineStore("page", { state: () => ({ held }) })(createPinia()).held;
}

/** Each puts a value into a store, and returns what a page reads from there. */
const STORES = {
  "Vue's ref": (held) => vue.ref(held).value,
  "Vue's reactive": (held) => vue.reactive({ held }).held,
  "Vue's readonly": (held) => vue.readonly(vue.reactive({ held })).held,
  Pinia: inPinia,
  Valtio: (held) => valtio.proxy({ held }).held,
  MobX: (held) => mobx.observable({ held }).held,
  "a plain proxy": wrapped,
};

async function connected(t, wrap) {
  const gate = new FakeGate(t, wrap);
  const errors = [];
  const warn = t.mock.method(console, "warn", () => {});
  gate.client.on("error", (error) => errors.push(error));
  t.after(() => assert.deepEqual([errors, warn.mock.calls.map((call) => call.arguments)], [[], []]));

  for (const namespace of ["chat", "pusher"]) gate.responses[`$channel:${namespace}.subscribe`] = SUBSCRIBED;
  await gate.welcome();
  return gate;
}

async function responded(gate, request) {
  request.catch(() => {});
  await gate.settle();
  return request;
}

const plain = (value) => JSON.parse(JSON.stringify(value));
const callsOf = (gate, route) => gate.calls.filter((call) => call.route === route).map(({ json }) => json);
const publish = (gate, channel, body) => gate.push("$channel.item", { channel, position: "2-1002", event: "onLine", body });

/** Reads all fields, as developer tools, a deep watcher and a plugin that saves the store do. */
function readAll(object) {
  for (let owner = object; owner !== null; owner = Object.getPrototypeOf(owner)) {
    for (const name of Object.getOwnPropertyNames(owner)) Reflect.get(object, name);
  }
  JSON.stringify(object);
}

for (const [name, hold] of Object.entries(STORES)) {
  describe(`in ${name}`, () => {
    test("a client calls, listens, stays, reconnects and closes", async (t) => {
      const gate = await connected(t, ({ WebSocket, ...options }) => ({ ...hold(options), WebSocket }));
      const client = hold(gate.client);
      const seen = [];
      gate.responses["Chat.topic"] = { topic: "ducks" };
      readAll(client);

      await client.ready();
      client.on("onLine", (line) => seen.push(line));
      const stay = hold(client.stay("Chat.join", hold({ room: "pond" }), () => seen.push("entered"), hold({ silent: true })));
      assert.deepEqual(await responded(gate, client.request("Chat.topic", {}, hold({ timeout: 9_000 }))), { topic: "ducks" });
      await gate.push("onLine", "hello");
      await gate.reconnect();
      stay.repeat();
      await gate.settle();
      stay();
      assert.deepEqual(seen, ["entered", "hello", "entered", "entered"]);

      await responded(gate, client.renewLogin(hold({ token: "new" })));
      await responded(gate, retryWhileFull(client, () => client.request("Chat.topic")));
      await responded(gate, leaveRoom(client, "Chat", hold({})));
      client.tie("Chat")();
      assert.deepEqual([client instanceof Client, client.state, client.handshake.code], [true, "connected", 200]);
      client.close();
      assert.deepEqual([client.state, client.reason.code], ["closed", "closed"]);
    });

    test("a payload arrives as its content, and an error keeps its class", async (t) => {
      const gate = await connected(t);
      const client = hold(gate.client);
      gate.responses["Chat.say"] = { code: 403, message: "denied", details: { reason: "muted" } };

      const body = hold({ text: "hi", tags: [{ id: 1 }], image: Uint8Array.of(1, 2, 3) });
      client.notify("Chat.type", body);
      const error = hold(await responded(gate, client.request("Chat.say", body)).catch((failure) => failure));

      const sent = { text: "hi", tags: [{ id: 1 }], image: { $bytes: "AQID" } };
      assert.deepEqual(gate.calls.map(({ json }) => json), [sent, sent]);
      assert.deepEqual([error instanceof DunlinError, error.code, error.message, error.details.reason], [true, 403, "denied", "muted"]);
    });

    test("a synced handle follows its room", async (t) => {
      const gate = await connected(t);
      const table = hold(sync(hold(gate.client), "Table.join", hold({ table: "pond" }), hold({ inPlace: ["units"] })));
      const [room, seen] = [new FakeRoom(), []];
      table.watchStatus(({ state }) => seen.push(state));
      table.watch((state) => state.round, (round) => seen.push(round));
      table.each((state) => state.units, hold({ added: (_, id) => seen.push(`+${id}`), removed: (_, id) => seen.push(`-${id}`) }));
      await gate.settle();

      await gate.push("$patch", room.snapshot(PARTS));
      const kept = table.immutable(table.value.units);
      await gate.push("$patch", room.patch({ ...PARTS, round: 2, units: { b: { x: 1 } } }));
      readAll(table);
      assert.deepEqual(plain([kept, table.value.units, table.isLive, table.time]), [PARTS.units, { b: { x: 1 } }, true, 100]);
      assert.ok(table.now() >= 100);
      assert.equal(await whenLive(table, async () => "sent"), "sent");

      table.close();
      assert.deepEqual(seen, ["joining", "live", 1, "+a", 2, "-a", "+b", "ended"]);
    });

    test("a client and its proxy share their memberships", async (t) => {
      const gate = await connected(t);
      const clients = [gate.client, hold(gate.client)];
      const leave = t.mock.fn();
      const pairs = clients.map((client) => [sync(client, "Table.join", "pond", { leave }), subscribe(client, "chat:pond")]);
      await gate.settle();

      for (const [at, handles] of pairs.entries()) {
        for (const handle of handles) handle.close();
        await gate.settle();
        assert.deepEqual([leave.mock.callCount(), callsOf(gate, "$channel:chat.unsubscribe").length], [at, at]);
      }
    });

    test("a joined room has its key, state, calls and events", async (t) => {
      const gate = await connected(t);
      gate.responses["Table.find"] = "pond";
      const table = hold(joinRoom("Table", hold({ client: gate.client, data: { name: "ann" } })));
      const heard = [];
      table.on("over", (data) => heard.push(data));
      const played = table.request("play", hold({ card: 7 }));
      await gate.settle();
      await gate.push("$patch", new FakeRoom().snapshot(PARTS));
      await gate.push("$room.event", { service: "Table", room: "pond", name: "over", data: 1 });

      await played;
      readAll(table);
      assert.deepEqual([table.key, table.value.round, table.client.state, heard], ["pond", 1, "connected", [1]]);
      assert.deepEqual(callsOf(gate, "Table.play"), [{ card: 7 }]);
      await responded(gate, table.leave());
      assert.equal(table.status.reason, "left");
    });

    test("a handle and its proxy send their waiting requests in order", async (t) => {
      const gate = await connected(t);
      const table = sync(gate.client, "Table.join", "pond");
      const sent = [];
      const first = whenLive(table, async () => sent.push(1));
      await gate.settle();

      await gate.push("$patch", new FakeRoom().snapshot(PARTS));
      await Promise.all([first, whenLive(hold(table), async () => sent.push(2))]);
      assert.deepEqual(sent, [1, 2]);
    });

    for (const inPlace of [[], ["cards", "map.units"]]) {
      test(`a store that receives each value disturbs no callback, with inPlace [${inPlace}]`, async (t) => {
        const gate = await connected(t);
        const table = sync(gate.client, "Table.join", "pond", { inPlace });
        const dice = new Dice(1);
        const [room, shownCards, shownUnits] = [new FakeRoom({ dice }), [], {}];
        let held;
        table.subscribe((value) => (held = hold(value)));
        table.each((state) => state.cards, {
          added: (card, index) => shownCards.splice(index, 0, card),
          removed: (_, index) => shownCards.splice(index, 1),
        });
        const show = (unit, id) => (shownUnits[id] = unit);
        table.each((state) => state.map.units, { added: show, changed: show, removed: (_, id) => delete shownUnits[id] });
        await gate.settle();

        const parts = { cards: [{ id: 0 }], map: { units: {} } };
        for (let turn = 0; turn < 60; turn += 1) {
          const [kept, before] = [table.immutable(held), plain(parts)];
          if (dice.below(2)) parts.cards.splice(dice.below(parts.cards.length), dice.below(2), { id: turn });
          if (dice.below(2)) parts.map.units[dice.below(4)] = { x: turn };
          if (dice.below(4) === 0) delete parts.map.units[dice.below(4)];

          await gate.push("$patch", turn % 7 === 0 ? room.snapshot(parts) : room.patch(parts));
          assert.deepEqual(plain([held, shownCards, shownUnits]), [parts, parts.cards, parts.map.units], `turn ${turn}`);
          if (turn > 0) assert.deepEqual(plain(kept), before, `turn ${turn}`);
        }
      });
    }

    test("a channel delivers items, and has presence", async (t) => {
      const gate = await connected(t);
      const pond = hold(subscribe(hold(gate.client), "chat:pond", hold({ data: { invitation: 7 } })));
      const seen = [];
      pond.on("onLine", (line) => seen.push(line));
      pond.setInfo(hold({ name: "ann" }));
      pond.updateInfo(hold({ mood: "fine" }));
      const presence = hold(pond.presence());
      gate.responses["$channel:chat.history"] = { items: [] };
      await gate.settle();

      await publish(gate, "chat:pond", "hello");
      await gate.push("$patch", new FakeRoom({ service: "$channel:chat" }).snapshot({ count: 1 }));
      await responded(gate, Promise.all([pond.send("onLine", hold({ text: "hi" })), pond.pass("onType"), pond.history(), pond.members()]));
      readAll(pond);
      assert.deepEqual([seen, pond.name, pond.position, presence.value.count], [["hello"], "chat:pond", "2-1002", 1]);
      assert.deepEqual(callsOf(gate, "$channel:chat.set_info"), [{ key: "pond", info: { name: "ann", mood: "fine" } }]);

      pond.close();
      assert.deepEqual([pond.status.state, presence.status.state], ["ended", "ended"]);
    });

    test("rows and changes become live, and report nothing twice", async (t) => {
      const gate = await connected(t);
      const client = hold(gate.client);
      const rows = hold(watchRows(client, "chat:rows", hold({ load: async () => [{ id: 1 }] })));
      const changes = hold(watchChanges(client, "chat:changes", hold(refetchQueries(new QueryClient(), hold({ queryKey: ["lines"] })))));
      const values = [];
      rows.subscribe((value) => values.push(hold(value)));
      onUserChange(client, assert.fail)();
      await gate.settle();

      for (const handle of [rows, changes]) readAll(handle);
      assert.deepEqual(plain([rows.value, changes.value.state]), [{ rows: [{ id: 1 }], state: "live", error: null }, "live"]);
      const { length } = values;
      await publish(gate, "chat:rows", "hello");
      await gate.push("$channel.item", { channel: "chat:rows", position: "2-1002" });
      await responded(gate, client.renewLogin({ token: "new" }));
      assert.equal(values.length, length);

      rows.reload();
      for (const handle of [rows, changes]) handle.close();
    });

    test("matchmaking reaches its match", async (t) => {
      const gate = await connected(t);
      const game = hold(matchmaking(hold(gate.client), hold({ join: "Table.join", hasStarted: (state) => state.round > 0 })));
      let view;
      game.subscribe((next) => (view = hold(next)));
      game.search("ranked");
      await gate.settle();

      await gate.push("$patch", new FakeRoom({ service: "Queue", key: "ranked", stream: 2 }).snapshot({ status: { stage: "found", room: "pond" } }));
      game.accept();
      await gate.settle();
      await gate.push("$patch", new FakeRoom().snapshot(PARTS));
      await responded(gate, game.request("Table.play"));
      assert.deepEqual([view.stage, view.match.value.round], ["playing", 1]);

      game.leave();
      assert.equal(view.stage, "idle");
      game.close();
    });

    test("interpolation and prediction draw frames", async (t) => {
      const gate = await connected(t);
      const table = hold(sync(gate.client, "Table.join", "pond"));
      const batches = [];
      const others = hold(interpolate(table, (state) => state.units));
      const options = { state: (state) => state.units.a, step: ({ x }, { run }) => ({ x: x + run }), send: (batch) => batches.push(batch), others };
      const own = hold(predict(table, hold(options)));
      await gate.settle();
      await gate.push("$patch", new FakeRoom().snapshot(PARTS));

      assert.deepEqual(plain(others.frame(0)), PARTS.units);
      own.markSeen();
      for (const now of [0, 10]) own.frame(now, () => hold({ run: 2 }));
      others.defer(() => {});
      others.close();
      assert.deepEqual(plain([own.state, batches.map(({ inputs }) => inputs), typeof others.time]), [{ x: 2 }, [[{ run: 2 }]], "number"]);
    });

    test("a Pusher reader delivers events", async (t) => {
      const gate = await connected(t);
      const seen = [];
      const reader = hold(readPusher(hold(gate.client), "orders", hold({ onEvent: (...event) => seen.push(event), onReset: assert.fail })));
      await gate.settle();

      await publish(gate, "pusher:orders", '{"id":7}');
      assert.deepEqual([seen, reader.position], [[["onLine", { id: 7 }]], "2-1002"]);
      reader.close();
    });

    test("a stream of events takes its options", async (t) => {
      const events = "id: 1\nevent: $end\ndata: {}\n\n";
      const { mock } = t.mock.method(globalThis, "fetch", async () => new Response(events, { headers: { "content-type": "text/event-stream" } }));
      const response = await fetchEvents("http://gate.test/events", hold({ headers: { authorization: "Bearer ann" }, giveUpMs: 1 }));
      assert.deepEqual([await response.text(), mock.calls[0].arguments[0].headers.get("authorization")], [events, "Bearer ann"]);
    });

    test("the codec's objects decode", () => {
      const [replica, reader, dictionary] = [new Replica(), new PacketReader(), new Dictionary({ onLine: 1 })].map((object) => hold(object));
      replica.apply(new FakeRoom().snapshot(PARTS));
      const [packet] = reader.read(encodePacket(4, encodeMessage({ type: 3, route: "onLine" }, dictionary)));
      assert.deepEqual([replica.value.round, decodeMessage(packet.body, dictionary).route], [1, "onLine"]);
    });
  });
}

test("Pinia's `$patch` replaces a handle instead of merging into it", async (t) => {
  const gate = await connected(t);
  const open = (name) => ({ channel: subscribe(gate.client, `chat:${name}`), reader: readPusher(gate.client, name, {}) });
  const [first, second] = [open("pond"), open("lake")];
  const store = defineStore("page", { state: () => ({ ...first }) })(createPinia());

  store.$patch(second);
  assert.deepEqual([first.channel.name, vue.toRaw(store.channel) === second.channel, vue.toRaw(store.reader) === second.reader], ["chat:pond", true, true]);
});

test("a handle keeps its room when a store changes the options", async (t) => {
  const gate = await connected(t);
  const options = vue.reactive({ room: "pond" });
  const table = sync(gate.client, "Table.join", "pond", options);
  options.room = "lake";
  await gate.settle();

  await gate.push("$patch", new FakeRoom().snapshot(PARTS));
  assert.deepEqual([table.isLive, callsOf(gate, "Table.$sync")], [true, [{ room: "pond" }]]);
});

test("Valtio's snapshots follow a client and a handle, and their methods work", async (t) => {
  const gate = await connected(t);
  const store = valtio.proxy({ client: gate.client, table: null });
  const shown = [];
  store.table = sync(valtio.snapshot(store).client, "Table.join", "pond");
  valtio.subscribe(store, () => {
    const { client, table } = valtio.snapshot(store);
    shown.push(`${client.state} ${table.status.state} ${table.value?.round}`);
  });
  await gate.settle();

  const room = new FakeRoom();
  await gate.push("$patch", room.snapshot(PARTS));
  await gate.push("$patch", room.patch({ ...PARTS, round: 2 }));
  valtio.snapshot(store).client.close();
  await gate.settle();
  assert.deepEqual(shown.slice(-3), ["connected live 1", "connected live 2", "closed ended 2"]);
});
