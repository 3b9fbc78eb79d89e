// vue.test.js: Vue's renderer for the DOM shows what the client's objects say, also with the code of the guide.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { afterEach, beforeEach, test } from "node:test";
import { compileFunction } from "node:vm";
import { parseHTML } from "linkedom";
import { subscribe, watchChanges } from "../channels.js";
import { interpolate } from "../predict.js";
import { readPusher } from "../pusher.js";
import { joinRoom } from "../room.js";
import { watchRows } from "../rows.js";
import { sync } from "../sync.js";
import { FakeGate } from "../testing/fake-gate.js";
import { FakeRoom } from "../testing/fake-room.js";

// Vue's renderer reads these when it is loaded.
const { window, document, Element, SVGElement } = parseHTML("<html><body></body></html>");
Object.assign(globalThis, { window, document, Element, SVGElement });
const vue = await import("vue");
const pinia = await import("pinia");
const { compileScript, parse } = await import("vue/compiler-sfc");
const { renderToString } = await import("vue/server-renderer");

const GUIDE = readFileSync(new URL("../../../docs/javascript.md", import.meta.url), "utf8");
const PARTS = { board: { round: 1 }, units: { a: { x: 0 } } };

let gate, container, warnings;

beforeEach((t) => {
  gate = new FakeGate(t);
  for (const namespace of ["chat", "pusher"]) gate.responses[`$channel:${namespace}.subscribe`] = { position: "1-1001", items: [] };
  container = document.createElement("div");
  warnings = t.mock.method(console, "warn").mock;
});

afterEach(() => assert.deepEqual(warnings.calls.map((call) => call.arguments), []));

function mount(component) {
  const app = vue.createApp(component).use(pinia.createPinia());
  app.mount(container);
  return app;
}

async function shows(text) {
  await gate.settle();
  assert.equal(container.textContent.trim().replace(/\s+/g, " "), text);
}

const publish = (channel, number, event, body) => gate.push("$channel.item", { channel, position: `${number}-${1000 + number}`, event, body });
const countPresent = (count) => gate.push("$patch", new FakeRoom({ service: "$channel:chat", stream: count }).snapshot({ count }));

/** Runs the guide's block that contains `text`, and returns its export. */
function fromGuide(language, text, modules) {
  const block = GUIDE.match(new RegExp(`(?<=\`\`\`${language}\n).*?(?=\`\`\`)`, "gs")).find((code) => code.includes(text));
  const code = language === "vue" ? compileScript(parse(block).descriptor, { id: "guide", inlineTemplate: true }).content : block;
  const body = code
    .replace(/^import (\{[^}]*\}) from (["'][^"']+["'])/gm, (_, names, path) => `const ${names.replaceAll(" as ", ": ")} = modules[${path}]`)
    .replace(/^export (default|const \w+ =)/m, "return");
  const library = { vue, pinia, "@dunlin/client/sync": { sync }, "@dunlin/client/channels": { subscribe } };
  return compileFunction(body, ["modules"])({ ...library, ...modules });
}

test("the guide's table follows its room and its prop, and closes when it unmounts", async () => {
  const Table = fromGuide("vue", "Table.join", { "./client.js": { client: gate.client } });
  const name = vue.ref("pond");
  const app = mount({ render: () => vue.h(Table, { name: name.value }) });
  await gate.welcome();
  await shows("joining");

  const room = new FakeRoom();
  await gate.push("$patch", room.snapshot(PARTS));
  await shows("Round 1");
  await gate.push("$patch", room.patch({ ...PARTS, board: { round: 2 } }));
  await shows("Round 2");
  await gate.reconnect();
  await shows("returning");

  name.value = "lake";
  await shows("joining");
  await gate.push("$patch", new FakeRoom({ key: "lake", stream: 2 }).snapshot({ board: { round: 7 } }));
  await shows("Round 7");

  app.unmount();
  await gate.reconnect();
  assert.deepEqual(gate.calls.filter(({ route }) => route === "Table.join").map(({ json }) => json.table), ["pond", "pond", "lake"]);
});

test("a component follows a joined room's key and status", async () => {
  gate.responses["Table.find"] = "pond";
  const setup = () => ({ table: vue.ref(joinRoom("Table", { client: gate.client })) });
  mount({ setup, template: "{{ table.status.state }} {{ table.key }} {{ table.value?.board.round }}" });
  await shows("joining");
  await gate.welcome();
  await gate.push("$patch", new FakeRoom().snapshot(PARTS));
  await shows("live pond 1");
});

test("the guide's table renders on a server without a client", async () => {
  const Table = fromGuide("vue", "Table.join", { "./client.js": { client: null } });
  assert.equal(await renderToString(vue.createSSRApp(Table, { name: "pond" })), "<p>joining</p>");
});

test("the guide's Pinia store shows lines and who is online", async () => {
  const useChat = fromGuide("js", "defineStore", { "./client.js": { client: gate.client } });
  let chat;
  mount({ setup: () => ({ chat: (chat = useChat()) }), template: "{{ chat.online }} {{ chat.lines.map((line) => line.text).join() }}" });
  await gate.welcome();

  await countPresent(1);
  await publish("chat:pond", 2, "onLine", { text: "hello" });
  await shows("1 hello");
  await countPresent(2);
  await shows("2 hello");

  const sent = chat.say("hi");
  await gate.settle();
  await sent;
  assert.deepEqual(gate.calls.at(-1).json, { key: "pond", event: "onLine", body: { text: "hi" } });

  await gate.push("$channel.item", { channel: "chat:pond", position: "3-1003", event: "$erased", body: { positions: ["2-1002"] } });
  await shows("2");
  chat.$dispose();
  await gate.settle();
  assert.equal(gate.calls.at(-1).route, "$channel:chat.unsubscribe");
});

for (const [name, keep] of Object.entries({
  "data()": (held) => ({ data: () => ({ held }) }),
  ref: (held) => ({ setup: () => ({ held: vue.ref(held) }) }),
  readonly: (held) => ({ setup: () => ({ held: vue.readonly(vue.ref(held)) }) }),
  Pinia: (held) => ({ setup: () => pinia.storeToRefs(pinia.defineStore("page", { state: () => ({ held }) })()) }),
})) {
  test(`a template follows a client in ${name}`, async () => {
    mount({ ...keep(gate.client), template: "{{ held.state }} {{ held.handshake?.code }} {{ held.rtt !== null }} {{ held.reason?.code }}" });
    await shows("connecting false");
    await gate.welcome();
    await shows("connected 200 false");

    const ping = gate.client.ping();
    gate.socket.heartbeat();
    await ping;
    await shows("connected 200 true");
    gate.client.close();
    await shows("closed 200 true closed");
  });

  test(`a template follows a channel, its presence, rows, changes and a Pusher reader in ${name}`, async () => {
    const { client } = gate;
    const held = {
      pond: subscribe(client, "chat:pond"),
      rows: watchRows(client, "chat:rows", { table: "lines", load: () => [{ id: 1 }] }),
      changes: watchChanges(client, "chat:changes", () => {}),
      reader: readPusher(client, "orders", { onEvent() {} }),
    };
    // Each has its own component, so that another one's render can't hide a missing one.
    const fields = ["pond.status.state", "pond.position", "pond.presence().value?.count", "rows.value.rows.length", "changes.value.state", "reader.position"];
    const components = fields.map((field) => ({ ...keep(held), template: `{{ held.${field} ?? "-" }}` }));
    mount({ render: () => components.flatMap((component) => [vue.h(component), " "]) });
    await shows("joining - - 0 loading -");

    await gate.welcome();
    await shows("live 1-1001 - 1 live 1-1001");
    await publish("chat:pond", 2, "onLine", "hello");
    await countPresent(3);
    await publish("chat:rows", 2, "row", { table: "lines", key: { id: 2 }, row: { id: 2 } });
    await publish("pusher:orders", 2, "Shipped", "{}");
    await shows("live 2-1002 3 2 live 2-1002");
  });
}

test("a computed value and a child's prop follow a collection that is updated in place", async () => {
  const table = vue.ref(sync(gate.client, "Table.join", "pond", { inPlace: ["units"] }));
  const units = vue.computed(() => table.value.value?.units ?? {});
  const Names = { props: ["units"], template: "{{ Object.keys(units).join() }}" };
  mount({ render: () => vue.h(Names, { units: units.value }) });
  await gate.welcome();

  const room = new FakeRoom();
  await gate.push("$patch", room.snapshot(PARTS));
  await shows("a");
  await gate.push("$patch", room.patch({ ...PARTS, units: { b: { x: 1 } } }));
  await shows("b");
});

test("a component that reads only the status doesn't render for a patch", async (t) => {
  const table = vue.reactive(sync(gate.client, "Table.join", "pond"));
  const render = t.mock.fn(() => table.status.state);
  mount({ render });
  await gate.welcome();

  const room = new FakeRoom();
  await gate.push("$patch", room.snapshot(PARTS));
  await gate.push("$patch", room.patch({ ...PARTS, board: { round: 2 } }));
  await shows("live");
  assert.equal(render.mock.callCount(), 2);
});

test("an effect that opens handles doesn't run again when the client or a handle changes", async (t) => {
  const client = vue.reactive(gate.client);
  const effect = t.mock.fn(() => {
    interpolate(vue.reactive(sync(client, "Table.join", "pond")), (state) => state.units);
    subscribe(client, "chat:pond");
    watchRows(client, "chat:rows", { load: () => [] });
  });
  vue.watchEffect(effect);

  await gate.welcome();
  await gate.push("$patch", new FakeRoom().snapshot(PARTS));
  await gate.reconnect();
  assert.equal(effect.mock.callCount(), 1);
});
