// react.test.js: the hooks of the packed package with React's renderer for the DOM, with and without strict mode.
import assert from "node:assert/strict";
import { afterEach, beforeEach, describe, test } from "node:test";
import { connect } from "@dunlin/client";
import { refetchQueries } from "@dunlin/client/changes";
import { useChanges, useChannel, useOutdated, usePresence, useSync, useSyncStatus, useSynced } from "@dunlin/client/react";
import { useRoom, useRooms } from "@dunlin/client/react-room";
import { QueryClient, QueryObserver } from "@tanstack/query-core";
import { parseHTML } from "linkedom";
import { Fragment, StrictMode, act, createElement as h } from "react";
import { renderToString } from "react-dom/server";
import { proxy, useSnapshot } from "valtio";
import { FakeRoom } from "../testing/fake-room.js";
import { fakeWebSocket } from "../testing/fake-socket.js";

const { window, document } = parseHTML("<html><body></body></html>");
Object.assign(globalThis, { window, document, location: new URL("app://test/"), IS_REACT_ACT_ENVIRONMENT: true });
// React's renderer reads these when it is loaded. Node has `navigator` from version 21 on.
globalThis.navigator ??= window.navigator;
const { createRoot } = await import("react-dom/client");

const PARTS = { board: { round: 1 }, units: { a: { x: 0 } } };

let client, socket, container, root, rendered, warnings;

beforeEach((t) => {
  const WebSocket = fakeWebSocket();
  client = connect("ws://gate.test/", { WebSocket });
  socket = WebSocket.last;
  socket.welcome({});
  container = document.createElement("div");
  [root, rendered, warnings] = [createRoot(container), new Set(), t.mock.method(console, "error").mock];
});

afterEach(async () => {
  await act(async () => root.unmount());
  client.close();
  assert.deepEqual(warnings.calls.map((call) => call.arguments), []);
});

test("a component that selects a collection of `inPlace` renders its changes", async () => {
  function Units() {
    const table = useSync(client, "Table.join", "pond", { inPlace: ["units"] });
    handle = table;
    return JSON.stringify([useSynced(table, (s) => s.units), useSynced(table, ({ units }) => ({ units }))]);
  }
  let handle;
  const room = new FakeRoom();
  await act(async () => root.render(h(Units)));
  await act(async () => socket.answer(socket.takeMessages()[0].id, {}));
  await act(async () => socket.push("$patch", room.snapshot({ units: { a: 1 } })));
  const { units } = handle.value;
  await act(async () => socket.push("$patch", room.patch({ units: { a: 2 } })));
  assert.equal(container.textContent, '[{"a":2},{"units":{"a":2}}]');
  assert.equal(handle.value.units, units);
});

test("`useRoom` joins once in strict mode, keeps its seat when `data` changes, and leaves on unmount", async () => {
  function Game({ name }) {
    const duel = useRoom("Duel", { client, data: { name } });
    return `${useSyncStatus(duel).state} ${useSynced(duel, (s) => s.board.round)}`;
  }
  const render = (name) => act(async () => root.render(h(StrictMode, null, name && h(Game, { name }))));
  const requests = () => socket.takeMessages().filter(({ id }) => id !== null);
  assert.equal(renderToString(h(Game, { name: "ann" })), "joining undefined");

  await render("ann");
  const [find, ...others] = requests();
  assert.deepEqual([find.route, find.json, others], ["Duel.find", { name: "ann" }, []]);
  await act(async () => socket.answer(find.id, "pond"));
  await act(async () => socket.answer(requests()[0].id, {}));
  await act(async () => socket.push("$patch", new FakeRoom({ service: "Duel" }).snapshot(PARTS)));
  requests();

  await render("anne");
  assert.deepEqual([container.textContent, requests()], ["live 1", []]);
  await render(null);
  assert.deepEqual(requests().map(({ route }) => route), ["$member.release"]);
});

test("`useRooms` waits for its client, and then follows the list", async () => {
  const Hall = (options) => Object.keys(useSynced(useRooms("Duel", options))?.rooms ?? {}).join();
  await act(async () => root.render(h(Hall, { client: null })));
  await act(async () => root.render(h(Hall, { client })));
  await act(async () => socket.answer(socket.takeMessages()[0].id, {}));
  await act(async () => socket.push("$patch", new FakeRoom({ service: "Duel:lobby", key: "[false,{}]" }).snapshot({ rooms: { a: {}, b: {} } })));
  assert.equal(container.textContent, "a,b");
});

test("a client from Valtio's snapshot enters once, and the snapshot follows the client", async () => {
  const store = proxy({ client });
  function Page() {
    const snapshot = useSnapshot(store);
    const table = useSync(snapshot.client, "Table.join", "pond");
    return `${snapshot.client.state} ${snapshot.client.rtt !== null} ${useSynced(table, (s) => s.board.round)}`;
  }
  await act(async () => root.render(h(Page)));
  await act(async () => socket.answer(socket.takeMessages()[0].id, {}));
  await act(async () => socket.push("$patch", new FakeRoom().snapshot(PARTS)));
  await act(async () => Promise.all([client.ping(), socket.heartbeat()]));

  assert.equal(container.textContent, "connected true 1");
  assert.deepEqual(socket.takeMessages().filter(({ route }) => route === "Table.join"), []);
});

test("`useChanges` follows the query that a render selects, without waiting for a change", async () => {
  const queryClient = new QueryClient({ defaultOptions: { queries: { gcTime: Infinity, staleTime: Infinity } } });
  const second = new QueryObserver(queryClient, { queryKey: ["card", 2], queryFn: () => "new", initialData: "old" });
  second.subscribe(() => {});
  function Card({ id }) {
    return useChanges(client, "org:acme", refetchQueries(queryClient, { queryKey: ["card", id] }), { check: false }).state;
  }
  await act(async () => root.render(h(Card, { id: 1 })));
  await act(async () => socket.answer(socket.takeMessages()[0].id, { position: "0-1", items: [], recovered: false }));
  assert.deepEqual([container.textContent, second.getCurrentResult().data], ["live", "old"]);

  await act(async () => root.render(h(Card, { id: 2 })));
  assert.equal(second.getCurrentResult().data, "new");
});

function Round({ table }) {
  rendered.add("Round");
  return useSynced(table, (s) => s.board)?.round ?? "-";
}

function Names({ table }) {
  rendered.add("Names");
  return useSynced(table, (s) => Object.keys(s.units))?.join() ?? "-";
}

function Position({ table, name }) {
  rendered.add("Position");
  return useSynced(table, (s) => s.units[name]?.x) ?? "-";
}

function Status({ table }) {
  rendered.add("Status");
  return useSyncStatus(table).state;
}

function Table({ name = "pond", unit = "a", route = "Table.join", options = {} }) {
  rendered.add("Table");
  const table = useSync(client, route, { name }, { leave: () => client.notify("Table.leave", name), ...options });
  return h("p", null, h(Status, { table }), " ", h(Round, { table }), " ", h(Names, { table }), " ", h(Position, { table, name: unit }));
}

function Chat({ name, options }) {
  const { channel, items } = useChannel(client, `chat:${name}`, { last: 2, ...options });
  const count = useSynced(usePresence(channel), (s) => s.count);
  return `${useSyncStatus(channel).state} ${count ?? "-"} [${items.map(({ body }) => body)}]`;
}

function Lines(options) {
  return useChannel(client, "chat:pond", options).items.map(({ body }) => body).join();
}

const line = (number) => ({ position: `${number}-${number}0`, event: "onLine", body: number });

/** Responds to all requests, and returns the routes and bodies of all calls except acknowledgements. */
async function serve(answer = { key: "pond" }) {
  const calls = [];
  for (let messages; (messages = socket.takeMessages()).length > 0; ) {
    for (const { id, route, json } of messages.filter(({ route }) => !route.endsWith(".$ack"))) {
      calls.push([route, json]);
      if (id !== null) await deliver(() => socket.answer(id, answer));
    }
  }
  return calls;
}

/** Returns the names of the components that have rendered. */
async function deliver(send) {
  rendered.clear();
  await act(async () => {
    send();
    await new Promise((resolve) => setImmediate(resolve));
  });
  return Array.from(rendered);
}

const push = (bytes) => deliver(() => socket.push("$patch", bytes));
const publish = (...numbers) => deliver(() => numbers.forEach((number) => socket.push("$channel.item", { channel: "chat:pond", ...line(number) })));

for (const [mode, Mode] of [["default mode", Fragment], ["strict mode", StrictMode]]) {
  const render = (props) => act(async () => root.render(h(Mode, null, props && h(Table, props))));

  async function mount(props = {}) {
    const room = new FakeRoom();
    await render(props);
    const calls = await serve();
    await push(room.snapshot(PARTS));
    return { room, calls };
  }

  describe(mode, () => {
    test("a component renders only when its selection changes", async () => {
      const { room } = await mount();
      assert.equal(container.textContent, "live 1 a 0");
      assert.deepEqual(await push(room.patch({ ...PARTS, units: { a: { x: 5 } } })), ["Position"]);
      assert.deepEqual(await push(room.patch({ ...PARTS, units: { a: { x: 5 }, b: { x: 7 } } })), ["Names"]);
      assert.deepEqual(await push(room.patch({ ...room.parts, board: { round: 2 } })), ["Round"]);
      assert.deepEqual(await push(room.snapshot()), []);
      assert.deepEqual(await deliver(() => socket.push("$room.lost", { service: "Table", room: "pond" })), ["Status"]);
      assert.equal(container.textContent, "returning 2 a,b 5");
      await serve();
      assert.deepEqual(await push(room.snapshot()), ["Status"]);
      await render({ unit: "b" });
      assert.deepEqual([container.textContent, await serve()], ["live 2 a,b 7", []]);
    });

    test("a component enters once, leaves with its own room's options, and never shows the previous room", async () => {
      const { calls } = await mount();
      assert.deepEqual(calls, [["Table.join", { name: "pond" }], ["Table.$sync", {}]]);
      await render({ name: "lake" });
      assert.equal(container.textContent, "joining - - -");
      assert.deepEqual(await serve(), [["Table.leave", "pond"], ["Table.join", { name: "lake" }], ["Table.$sync", {}]]);
      await render(null);
      assert.deepEqual(await serve(), [["Table.leave", "lake"]]);
    });

    test("`entered` is that of the last render", async () => {
      const seen = [];
      const props = (label) => ({ options: { entered: () => seen.push(label) } });
      await mount(props("first"));
      await render(props("second"));
      await deliver(() => socket.push("$session.gap", {}));
      assert.deepEqual([await serve(), seen], [[["Table.join", { name: "pond" }], ["Table.$sync", {}]], ["first", "second"]]);
    });

    test("a channel is subscribed to once, keeps its newest items until a reset, and never shows those of the previous one", async () => {
      const seen = [];
      const options = { keep: 3, onItem: ({ body }) => seen.push(body), onReset: () => seen.push("reset") };
      const show = (name) => act(async () => root.render(h(Mode, null, name && h(Chat, { name, options }))));
      const routes = async (answer) => (await serve(answer)).map(([route, { key, room }]) => `${route.split(".")[1]} ${key ?? room}`);
      await show("pond");
      assert.deepEqual(await routes({ position: "2-20", items: [line(1), line(2)] }), ["subscribe pond", "$sync pond"]);
      await push(new FakeRoom({ service: "$channel:chat" }).snapshot({ members: { ann: {} }, count: 1 }));
      for (const number of [3, 4]) await deliver(() => socket.push("$channel.item", { channel: "chat:pond", ...line(number) }));
      assert.equal(container.textContent, "live 1 [2,3,4]");
      await deliver(() => socket.push("$session.gap", {}));
      await serve({ position: "9-90", recovered: false, items: [line(9)] });
      assert.deepEqual([container.textContent, seen], ["live 1 [9]", [1, 2, 3, 4, "reset", 9]]);
      await show("lake");
      assert.equal(container.textContent, "joining - []");
      assert.deepEqual(await routes({ position: "0-1", items: [] }), ["unsubscribe pond", "subscribe lake", "$sync lake"]);
      await show(null);
      assert.deepEqual(await routes(), ["unsubscribe lake"]);
    });

    test("a later `since` removes the items up to it", async () => {
      const show = (since) => act(async () => root.render(h(Mode, null, h(Lines, { since }))));
      await show("1-10");
      await serve({ position: "3-30", recovered: true, items: [line(2), line(3)] });
      assert.equal(container.textContent, "2,3");
      await show("3-30");
      await publish(4);
      assert.deepEqual([container.textContent, await serve()], ["4", []]);
    });

    for (const isLate of [false, true]) {
      test(`a channel that is denied ${isLate ? "just after" : "before"} renewLogin comes back, and a live one is left alone`, async () => {
        await act(async () => root.render(h(Mode, null, h(Lines, { last: 1 }))));
        const [{ id }] = socket.takeMessages();
        const deny = () => deliver(() => socket.answer(id, { code: 403 }, 0x20));
        const renew = async () => {
          await deliver(() => void client.renewLogin({ token: 2 }));
          return (await serve({ position: "1-10", items: [line(1)] })).map(([route]) => route);
        };
        if (!isLate) await deny();
        await renew();
        if (isLate) await deny();
        await serve({ position: "1-10", items: [line(1)] });
        assert.deepEqual([container.textContent, await renew()], ["1", ["$login.refresh"]]);
      });
    }

    test("with `events`, an oversized item of those events calls onTooLarge, or else onReset", async () => {
      const seen = [];
      const options = { events: ["onLine"], onReset: () => seen.push("reset") };
      const show = (more) => act(async () => root.render(h(Mode, null, h(Lines, { ...options, ...more }))));
      const notice = (number, event) => ({ channel: "chat:pond", ...line(number), event: "$too_large", body: { event, length: 70_000 } });
      await show();
      await serve({ position: "1-10", items: [line(1)] });
      await deliver(() => socket.push("$channel.item", notice(2, "onLine")));
      await show({ onTooLarge: ({ length }) => seen.push(length) });
      await deliver(() => socket.push("$channel.item", notice(3, "onOther")));
      await deliver(() => socket.push("$channel.item", notice(4, "onLine")));
      await publish(5);
      assert.deepEqual([container.textContent, seen], ["1,5", ["reset", 70_000]]);
    });
  });
}

test("the next user sees items and presence only with access", async () => {
  const WebSocket = fakeWebSocket();
  let user = "ann";
  const welcome = async () => {
    await deliver(() => client.check());
    socket = WebSocket.last;
    await deliver(() => socket.welcome({ login: { user_tag: user, serial: 1 } }));
  };
  client.close();
  client = connect("ws://gate.test/", { WebSocket, user: () => ({ token: user }) });
  await welcome();
  await act(async () => root.render(h("div", null, h(Chat, { name: "pond" }), " | ", h(Table))));
  await serve({ position: "1-10", items: [line(1)] });
  await push(new FakeRoom({ service: "$channel:chat" }).snapshot({ members: { ann: {} }, count: 1 }));
  await push(new FakeRoom().snapshot(PARTS));
  await deliver(() => {
    user = "bob";
    assert.equal(container.textContent, "live 1 [1] | live 1 a 0");
    socket.lose();
  });

  await welcome();
  assert.match(container.textContent, /^returning - \[\]/);
  // After a sign-in, a denied hook subscribes once more.
  for (let round = 0; round < 2; round += 1) {
    for (const { id } of socket.takeMessages()) {
      if (id !== null) await deliver(() => socket.answer(id, { code: 403 }, 0x20));
    }
  }
  assert.equal(container.textContent, "ended - [] | ended - - -");

  await deliver(() => void client.renewLogin());
  await serve({ position: "2-20", recovered: true, items: [line(2)] });
  assert.match(container.textContent, /^live - \[1,2\]/);
});

test("a page that is rendered on a server has no value, and enters no room", async () => {
  assert.equal(renderToString(h(Table)).replace(/<.*?>/g, ""), "joining - - -");
  assert.deepEqual(await serve(), []);
});

test("useOutdated follows the last handshake, also in a component that is mounted after the event", async () => {
  const WebSocket = fakeWebSocket();
  const old = connect("ws://gate.test/", { WebSocket, api: "1", reconnect: true });
  const Banner = () => String(useOutdated(old));
  await act(async () => root.render(h("p", null, h(Banner))));
  assert.equal(container.textContent, "false");
  await deliver(() => WebSocket.last.welcome({ outdated: { current: "2" } }));
  await act(async () => root.render(h("p", null, h(Banner), " ", h(Banner))));
  assert.equal(container.textContent, "true true");
  await deliver(() => WebSocket.last.onclose({ code: 1006 }));
  await deliver(() => old.check());
  await deliver(() => WebSocket.last.welcome({}));
  assert.equal(container.textContent, "false false");
  await deliver(() => old.close());
});
