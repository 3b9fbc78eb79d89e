// check.mjs: starts a node with a web application and a client. Each generated client has to push to that client, and what the node sends has to fit the
// description.
//
// Usage: node check.mjs DUNLIN, in this folder, after interop/openapi/run has made the clients.
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { Ajv2020 } from "ajv/dist/2020.js";
import { connect } from "../../clients/web/dunlin.js";

/** @typedef {import("./target/api.js").components["schemas"]} Schemas */

const dunlin = process.argv[2];
const WAIT_MS = 60_000;
const PROGRAMS = {
  typescript: ["node", "push.mjs"],
  python: ["target/venv/bin/python", "push.py"],
  java: ["java", "-XX:TieredStopAtLevel=1", "-cp", "target/java/classes:target/jars/*", "PushCheck"],
};

/** @type {Required<Schemas["ReplyPush"]>} */
const WELCOME = {
  event: "onWelcome", body: 1, body_base64: "", group: "", user: "", users: ["ann"], session: "", except_caller: false,
  channel: "", channels: [], id: "", author: "", passing: false,
};
/** @type {Required<Omit<Schemas["ServiceReply"], "kick">>} A reply with all other described fields. The node rejects unknown ones. */
const LOGIN = {
  logout: false, uid: "ann", claims: { plan: "pro" }, expires_in: 0, set: { role: 1 }, leave: [], join: ["pond"], push: [WELCOME],
  body: 1, body_base64: "", info: null, hidden: false, may_send: false,
};
/** @type {Record<string, Schemas["ServiceReply"]>} Replies by path. */
const REPLIES = { "/shop/login": LOGIN, "/shop/quit": { kick: "bye" }, "/subscribe": { info: { name: "Ann" }, may_send: true } };

const description = JSON.parse(await readFile("../../docs/openapi.json", "utf8"));
/** @type {{call: Schemas["ServiceCall"][], events: Schemas["WebhookEvents"][]}} */
const received = { call: [], events: [] };

/**
 * The faults of a value by the schema of this name; empty if it fits. A field that the description lacks is a fault, too.
 * @type {(name: keyof Schemas, value: unknown) => string}
 */
const faults = (() => {
  const { components } = structuredClone(description);
  for (const schema of Object.values(components.schemas)) if (schema.properties) schema.additionalProperties = false;
  const ajv = new Ajv2020({ strict: false, validateFormats: false }).addSchema({ components }, "api");
  return (name, value) => (ajv.validate(`api#/components/schemas/${name}`, value) ? "" : `${ajv.errorsText()} in ${JSON.stringify(value)}`);
})();

/** @param {import("node:http").Server} server */
async function listen(server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (server.address()).port}`;
}

/**
 * @param {string} what
 * @param {() => unknown} condition
 */
async function until(what, condition) {
  for (const end = Date.now() + WAIT_MS; !(await condition()); await sleep(20)) assert(Date.now() < end, `timed out: ${what}`);
}

/**
 * Runs a program to its end, and returns its output.
 * @param {string[]} command
 * @param {{cwd?: string, env?: NodeJS.ProcessEnv}} options
 */
const run = async ([program, ...words], options) => (await promisify(execFile)(program, words, { timeout: WAIT_MS, ...options })).stdout.trim();

function checkSelection() {
  /** @type {[keyof Schemas, object, boolean][]} */
  const cases = [
    ["Push", { event: "e", user: "ann", group: null, users: [], all: false }, true],
    ["Push", { event: "e", user: "ann", all: true }, false],
    ["Push", { event: "e" }, false],
    ["Kick", { session: "7" }, true],
    ["Membership", { group: "pond", user: "ann", session: "7" }, false],
    ["Members", { channel: "chat:pond", group: "" }, true],
    ["Members", { channel: "chat:pond", group: "pond" }, false],
  ];
  for (const [name, value, isValid] of cases) assert.equal(faults(name, value) === "", isValid, JSON.stringify(value));
}

/**
 * @param {string} gate
 * @param {string} api
 * @param {string} key
 */
async function checkClients(gate, api, key) {
  const client = connect(`ws://${gate}/`, { reconnect: false });
  /** @type {unknown[]} */
  const gifts = [];
  client.on("onGift", (gift) => gifts.push(gift));
  await client.ready();
  await client.request("Shop.login");
  await client.request("$channel:chat.subscribe", { key: "pond" });
  for (const [from, command] of Object.entries(PROGRAMS)) {
    await run([...command, `http://${api}`], { env: { ...process.env, DUNLIN_KEY: key, PYTHONPATH: "target/python" } });
    await until(`the push of ${from}`, () => gifts.length);
    assert.deepEqual(gifts.splice(0), [{ from }]);
    console.log(`ok  the client in ${from} pushes`);
  }
  await client.request("Shop.quit");
  await until("the kick", () => client.state === "closed");
}

async function checkWebhooks() {
  for (const awaited of ["presence.joined", "session.closed"]) {
    await until(awaited, () => received.events.some(({ events }) => events.some(({ type }) => type === awaited)));
  }
  for (const call of received.call) assert.equal(faults("ServiceCall", call), "");
  for (const events of received.events) assert.equal(faults("WebhookEvents", events), "");
  console.log("ok  calls, replies and events of a web application fit the description");
}

const application = createServer(async (request, response) => {
  received[request.url === "/events" ? "events" : "call"].push(/** @type {never} */ (await json(request)));
  response.setHeader("content-type", "application/json").end(JSON.stringify(REPLIES[request.url ?? ""] ?? { body: { coins: 5 } }));
});
const reserved = [createServer(), createServer()];
const [own, gate, api] = await Promise.all([application, ...reserved].map(listen));
const cwd = await mkdtemp(join(tmpdir(), "dunlin-openapi-"));
const key = await run([dunlin, "key", "check", "--may", "*"], { cwd });
await run([dunlin, "secret", "dunlin.secret"], { cwd });
const settings = [
  `clients.listen=${gate}`, "admin.listen=off", `api.listen=${api}`, "api.keys_file=api-keys.toml", "log.level=warn,dunlin::audit=off",
  `http_services.Shop.url=http://${own}/shop`, "http_services.Shop.secret_file=dunlin.secret",
  "channels.chat.allow=application", `channels.chat.url=http://${own}/subscribe`, "channels.chat.secret_file=dunlin.secret",
  "channels.chat.history=10", "channels.chat.presence=true",
  `webhooks.app.url=http://${own}/events`, "webhooks.app.secret_file=dunlin.secret",
];
await Promise.all(reserved.map((server) => once(server.close(), "close")));
const node = spawn(dunlin, ["serve", ...settings.flatMap((setting) => ["--set", setting])], { cwd, stdio: "inherit" });
try {
  const served = () => fetch(`http://${api}/v1/openapi.json`).then((response) => response.json(), () => null);
  await until("the start of the node", served);
  assert.deepEqual(await served(), description, "the node serves another description");
  checkSelection();
  await checkClients(gate, api, key);
  await checkWebhooks();
} finally {
  node.kill("SIGKILL");
  application.close();
  await rm(cwd, { recursive: true });
}
