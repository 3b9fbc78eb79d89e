// reference.test.mjs: runs the settings, JSON and JavaScript of the manual against a real server.
//
// interop/manual/run runs it in the built project of extract.mjs, and sets PROGRAM and LOGS. The tests share one
// server, and run in order.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createHmac, randomUUID } from "node:crypto";
import { once } from "node:events";
import { copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { resolve } from "node:path";
import { json } from "node:stream/consumers";
import { after, afterEach, before, beforeEach, test } from "node:test";
import { compileFunction } from "node:vm";
import { Launcher } from "../processes/launcher.mjs";
import { eventually } from "../processes/wait.mjs";
import { blocksOf, RECIPES } from "./blocks.mjs";

const MODULES = ["dunlin", "sync", "channels", "changes", "pusher", "react"];
const library = Object.assign({}, ...(await Promise.all(MODULES.map((name) => import(resolve(`node_modules/@dunlin/client/${name}.js`))))));
const { connect, subscribe, sync } = library;
const require = createRequire(resolve("package.json"));

const SECRET = randomUUID();
const API_KEY = randomUUID();
const launcher = new Launcher(".", process.env.PROGRAM, process.env.LOGS);
const dunlin = (...args) => execFileSync(launcher.program, args, { encoding: "utf8", stdio: "pipe" });

/** The JavaScript blocks that no test has run yet, and all settings. */
const unused = new Set();
const settings = [];

/** The pages whose blocks run here. */
const GUIDES = ["javascript.md", "react.md", "files.md", "security.md", "rooms.md", "typescript-rooms.md", "state.md", "users.md", "channels.md", "http-services.md", "coming-from-pusher.md"];
for (const page of GUIDES) {
  const text = readFileSync(new URL(`../../docs/${page}`, import.meta.url), "utf8");
  if (text.includes("```toml\n")) settings.push(...blocksOf(page, "toml"));
}

for (const page of ["capacity.md", "clusters.md", "failures.md"]) settings.push(...blocksOf(page, "toml"));

/** Each JavaScript block of these pages must run here, except those that match the page's pattern. */
const SKIPPED = {
  // web-logins.test.js of dunlin-scripts runs the block with `SignedIn`, which needs a mounted app.
  "javascript.md": /joinRoom|Chat\.say|\$too_large|retryDenied|defineStore|watchRows|minigame|SignedIn/,
  "react.md": /typeof window/,
  "rooms.md": /onScored|showTable|turn_ends_at|leaveRoom/,
  "state.md": /showHand|showNotice|tied: true|inPlace/,
  "users.md": /\{ user: \{ token \} \}\);\n$|SignJWT|"kick"|fetchToken/,
  "channels.md": /last: 20|"typing"|showOnline|onErased/,
  "http-services.md": /client\.stay|catch \(error\)|fetchToken|express-session/,
  "coming-from-pusher.md": /new Echo|function onMissedEvents|const orders/,
};
for (const code of [...blocksOf("typescript-rooms.md", "js"), ...blocksOf(RECIPES, "js")]) unused.add(code);
for (const [page, skipped] of Object.entries(SKIPPED)) {
  for (const code of blocksOf(page, "js")) {
    if (!skipped.test(code)) unused.add(code);
  }
}

function block(page, language, text) {
  const found = blocksOf(page, language).find((code) => code.includes(text));
  return found ?? assert.fail(`${page} has no example with ${text}`);
}

// The web app records the node's requests, and responds with `reply`.
const requests = [];
let reply = { status: 200, body: "{}" };
const webApp = createServer(async (request, response) => {
  requests.push(await json(request));
  const { status, body } = request.url === "/events" ? { status: 200, body: "{}" } : reply;
  response.writeHead(status, { "content-type": "application/json" }).end(body);
});

before(async () => {
  await once(webApp.listen(0, "127.0.0.1"), "listening");
  writeFileSync("dunlin.secret", `whsec_${btoa(SECRET)}\n`);
  writeFileSync("pusher.secret", SECRET);
  writeFileSync("reference.ts", `
    import { Room } from "dunlin";
    export * from "./duel.ts";
    export * from "./lounge.ts";
    export * from "./race.ts";
    export class Broken extends Room {
      sync = { board: () => { throw new Error("no board"); } };
    }`);

  const blocks = [
    `[node]\nname = "only"\n[clients.jwt]\nsecret = "${SECRET}"\nalgorithms = ["HS256"]\n[api]\nkey = "${API_KEY}"\n[sse]\n`,
    `[channels.club]\nallow = "application"\npresence = true\nurl = "http://127.0.0.1:8000/subscribe"\nsecret_file = "dunlin.secret"\n`,
    block("typescript-rooms.md", "toml", "[scripts]").replace("rooms.ts", "reference.ts"),
    ...["subscriptions_max", "claims.orgs", "channels.orders", "strict_call_order"].map((text) => block("channels.md", "toml", text)),
    block("channels.md", "toml", "[store]").replace('"data"', `"${launcher.data}"`),
    block("http-services.md", "toml", "idempotent"),
    block("http-services.md", "toml", "node.started"),
    `${block("coming-from-pusher.md", "toml", "bookmarks_after_breaks")}readers = true\n`,
  ];
  writeFileSync("reference.toml", blocks.join("\n").replaceAll("127.0.0.1:8000", `127.0.0.1:${webApp.address().port}`));
  launcher.describe = () => ({ config: "reference.toml", listeners: ["clients", "admin", "api"] });
  await launcher.start(0);
});
after(async () => {
  await launcher.close();
  webApp.close();
});

let shown;
let clients;
let client;

beforeEach(async () => {
  shown = [];
  clients = [];
  client = await logIn("ann", { orgs: ["acme"] });
});
afterEach(() => clients.forEach((each) => each.close()));

function tokenOf(user, claims = {}) {
  const iat = Math.floor(Date.now() / 1000);
  const parts = [{ alg: "HS256" }, { sub: user, iat, exp: iat + 900, ...claims }];
  const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  return `${signed}.${createHmac("sha256", SECRET).update(signed).digest("base64url")}`;
}

function connectForTest(url, options) {
  clients.push(connect(url, options));
  return clients.at(-1);
}

async function logIn(user, claims) {
  const other = connectForTest(launcher.url, { user: { token: tokenOf(user, claims) } });
  await other.ready();
  return other;
}

/** Runs the block that contains `text`, with `names` for what it leaves to the reader, and returns `result`. */
function run(page, text, names = {}, result = "") {
  const code = block(page, "js", text);
  unused.delete(code);

  const show = (...values) => shown.push(...values);
  const scope = { ...library, connect: connectForTest, url: launcher.url, client, show, ...names };
  const body = `return (async () => { ${code.replace(/^import .*/gm, "")}\nreturn ${result}; })();`;
  return compileFunction(body, Object.keys(scope))(...Object.values(scope));
}

/** Runs the shell block that contains `text`, against the test's node. */
function runShell(page, text) {
  const script = block(page, "sh", text).replaceAll("127.0.0.1:7080", launcher.address(0, "api")).replaceAll("curl ", "curl --silent --fail ");
  const env = { ...process.env, PROGRAM: launcher.program, KEY: API_KEY, DUNLIN_API: `http://${launcher.address(0, "api")}` };
  return execFileSync("bash", ["-ec", script.replace(/^dunlin /gm, '"$PROGRAM" ')], { encoding: "utf8", env });
}

async function command(method, body) {
  const headers = { authorization: `Bearer ${API_KEY}`, "content-type": "application/json" };
  const response = await fetch(`http://${launcher.address(0, "api")}/v1/${method}`, { method: "POST", headers, body: JSON.stringify(body) });
  assert(response.ok, await response.clone().text());
  return response.json();
}

const sees = (value) => eventually(() => assert.partialDeepStrictEqual(shown, [value]));
const isLive = (handle) => eventually(() => assert.equal(handle.status.state, "live"));

async function win(driver) {
  for (let lap = 0; lap < 3; lap++) await driver.request("Race.lap");
}

test("each block of settings is valid", () => {
  dunlin("certs", `${launcher.data}/certs`);
  for (const [from, to] of [["gate.pem", "chain.pem"], ["gate.pem", "login.pem"], ["gate.key", "key.pem"]]) {
    copyFileSync(`${launcher.data}/certs/${from}`, to);
  }
  writeFileSync("proxy.token", "Bearer proxy");
  writeFileSync("blog.secret", SECRET);

  for (const code of settings) {
    writeFileSync("block.toml", code.replace('"export"', '"dist"').replace("/etc/dunlin/", ""));
    const sets = ["clients.listen=127.0.0.1:3250"];
    if (code.includes("[scripts]") && !code.includes("main")) sets.push("scripts.main=race.ts");
    if (code.includes("[cluster.")) sets.push("cluster.listen=127.0.0.1:7001", "cluster.voters.1=http://127.0.0.1:7001");
    assert.doesNotThrow(() => dunlin("check-config", "--config", "block.toml", ...sets.flatMap((set) => ["--set", set])), code);
  }
});

test("a page joins, creates, finds and lists races", async () => {
  const { laps, key, createdKey } = await run("typescript-rooms.md", "Race.list", {}, "{ laps, key, createdKey }");
  assert.equal(laps, 1);
  assert.notEqual(key, createdKey);
  await eventually(async () => assert.partialDeepStrictEqual(await client.request("Race.list", null), [{ key, info: { track: "oval" } }]));

  const { drive } = await import(resolve("page/races.ts"));
  assert.equal(await drive(await logIn("typed"), assert.fail), 1);
});

test("only a host opens a lounge, and a camp keeps its classes", async () => {
  await assert.rejects(client.request("Lounge.join", "attic"), { code: 403 });
  const key = await (await logIn("bob", { role: "host" })).request("Lounge.create", { topic: "ducks" });
  assert.equal(await client.request("Lounge.joinExisting", key), "ducks");

  // The room moves after each step.
  const { open } = await import(resolve("node_modules/dunlin/testing/index.js"));
  const ann = await (await open(() => import(resolve("camp.ts")), "Camp")).join("ann");
  await ann.request("loot");
  await ann.request("loot");
  assert.partialDeepStrictEqual(ann.view.camp, { leader: { level: 1 }, purse: 10 });
});

test("a handle shows laps, and leaves with its button", async () => {
  const leaveButton = {};
  await run("javascript.md", "table.each", { leaveButton, showLaps: (user, laps) => shown.push(`${user}: ${laps}`) });
  await sees("live");
  await client.request("Race.lap");
  await sees("ann: 1");

  await run("javascript.md", "Object.fromEntries", { splits: new Map([["first", 12]]) });
  await sees("ann: 2");

  leaveButton.onclick();
  await sees("left");
  await assert.rejects(client.request("Race.lap"), { code: 409 });
});

test("listeners, stays and handles report a race's end", async () => {
  await run("rooms.md", "$room.ended");
  await run("javascript.md", "stopListening");
  await run("rooms.md", "isRetried");
  await sees("racing");
  const bob = await logIn("bob");
  await isLive(await run("state.md", "Race.joinExisting", { client: bob, key: "monza", showResult: ({ laps }) => shown.push(laps.ann) }, "race"));

  await client.request("Race.lap");
  for (const value of ["ann has won", "Race monza has ended: closed", "out of the race: closed", 3]) await sees(value);

  await run("rooms.md", "details.finished", { key: "monza" });
  await run("rooms.md", "details.finished", { key: "nowhere" });
  assert.deepEqual(shown.slice(-2), ["This race is over", "There is no such race"]);
});

test("a page names the parts that have failed", async () => {
  await run("state.md", "$failed", { table: sync(client, "Broken.join", "attic") });
  await sees("Out of date: board");
});

test("a stay creates one race, and leaves it", async () => {
  const leaveButton = {};
  await new Promise((showInvitation) => run("javascript.md", "leaveRoom", { leaveButton, showInvitation }));
  assert.deepEqual(shown, ["Joining"]);

  await leaveButton.onclick();
  await assert.rejects(win(client), { code: 409 });
  assert.equal(typeof (await run("rooms.md", "retryWhileFull", { cancellation: new AbortController() }, "key")), "string");
});

test("a client logs in, renews its login and reports its state", async () => {
  await run("users.md", "Please sign in", { token: "wrong" });
  assert.deepEqual(shown, ["Please sign in"]);

  const sessionStorage = { getItem: () => null, setItem() {}, removeItem() {} };
  await (await run("javascript.md", "sessionStorage", { token: tokenOf("tab"), sessionStorage }, "client")).ready();

  const fetch = async () => Response.json({ token: tokenOf("carl") });
  const carl = await run("javascript.md", "/api/token", { fetch }, "client");
  await run("javascript.md", "retryIn", { client: carl });
  await sees("Online");
  await run("javascript.md", "client.ping", { client: carl });
  assert.match(shown.at(-1), /^\d+ ms$/);

  const dora = await logIn("dora");
  await isLive(await run("users.md", "renewLogin", { client: dora, token: tokenOf("dora", { orgs: ["acme"] }) }, "board"));
});

test("another user's login clears the drafts", async () => {
  let token = tokenOf("fay");
  const shared = connectForTest(launcher.url, { user: () => ({ token }) });
  await shared.ready();
  const drafts = new Set(["hello"]);
  await run("javascript.md", "onUserChange", { client: shared, drafts });

  token = tokenOf("gus");
  await shared.renewLogin();
  await eventually(() => assert.equal(drafts.size, 0));
});

test("a copy of an in-place collection doesn't change", async () => {
  const { race, keepStandings } = await run("javascript.md", "inPlace", {}, "{ race, keepStandings }");
  await isLive(race);
  const kept = keepStandings();

  await client.request("Race.lap");
  await eventually(() => assert.deepEqual(race.value.laps, { ann: 1 }));
  assert.deepEqual(kept, {});
});

test("patterns admit a tenant's channels, and a removal ends them", async () => {
  await isLive(subscribe(client, "org:acme"));
  const foreign = subscribe(client, "org:acme-corp/board");
  await eventually(() => assert.equal(foreign.status.error?.code, 403));

  const board = subscribe(await logIn("bob", { orgs: ["acme"] }), "org:acme/board");
  await isLive(board);
  runShell("channels.md", "v1/leave");
  await eventually(() => assert.equal(board.status.reason, "removed"));
});

test("a chat has lines, pages, presence and erasure", async () => {
  await run("channels.md", "presence().subscribe");
  await sees({ members: { ann: { status: "away" } }, count: 1 });

  const sendButton = {};
  const pages = await run("javascript.md", "pages()", { client: await logIn("bob"), sendButton, input: { value: "hi" } }, "pages");
  await sendButton.onclick();
  await sees("bob: hi");
  for (let line = 20; line < 80; line++) await command("publish", { channel: "chat:pond", event: "onLine", body: line, id: `line-${line}` });
  assert.deepEqual((await Array.fromAsync(pages())).map((items) => items.length), [50, 11]);

  const useLines = await run("react.md", "useLines", {}, "useLines");
  const Lines = () => void shown.push(useLines("pond").lines.at(-1));
  const root = require("react-test-renderer").create(require("react").createElement(Lines));
  await sees(79);
  root.unmount();

  runShell("channels.md", "v1/erase");
  const { items } = await command("history", { channel: "chat:pond", limit: 100 });
  assert(!items.some(({ body }) => body === 77 || body === "hi"));
});

test("a subscription continues from a position", async () => {
  const { position } = await command("publish", { channel: "orders:ann", event: "onOrder", body: "old" });
  await command("publish", { channel: "orders:ann", event: "onOrder", body: "new" });
  await run("channels.md", "since: position", { position, reload: assert.fail });
  await eventually(() => assert.deepEqual(shown, ["new"]));
});

test("a change refetches the queries of two prefixes", async () => {
  const { QueryClient, QueryObserver } = require("@tanstack/query-core");
  const queryClient = new QueryClient();
  let version = 1;
  for (const name of ["issues", "labels"]) {
    new QueryObserver(queryClient, { queryKey: [name], queryFn: () => `${name} ${version}` }).subscribe(({ data }) => shown.push(data));
  }
  const changes = await run("javascript.md", "predicate", { queryClient }, "changes");
  await eventually(() => assert.equal(changes.value.state, "live"));

  version = 2;
  await command("publish", { channel: "org:acme/issues", event: "changed", body: {} });
  await sees("issues 2");
  await sees("labels 2");
});

test("a reader receives a Pusher channel", async () => {
  const news = await run("coming-from-pusher.md", "const news", { reload: assert.fail }, "news");
  await eventually(async () => {
    await command("publish", { channel: "pusher:news", event: "headline", body: "ducks" });
    assert(shown.includes("headline"));
  });
  news.close();
});

test("the web app's replies have their effects", async () => {
  const respond = (text, status = 200) => (reply = { status, body: block("http-services.md", "json", text) });
  respond("except_caller");
  assert.equal(await client.request("Chat.join", {}), "welcome");

  respond("suggestion", 422);
  await assert.rejects(client.request("Chat.say", "hello"), JSON.parse(reply.body));
  const request = requests.findLast(({ kind }) => kind);
  const { session, address } = request;
  assert.partialDeepStrictEqual(request, { ...JSON.parse(block("http-services.md", "json", '"kind"')), session, address });

  respond("may_send");
  const club = subscribe(client, "club:7");
  await eventually(() => assert.deepEqual(club.presence().value?.members, { ann: { name: "Ann" } }));

  subscribe(client, "chat:all", { last: 1 }).on("onLine", (line) => shown.push(line));
  respond('"channels"');
  await client.request("Chat.say", "hi");
  await sees("hi");
});

test("webhooks tell which sessions a crash has closed", async () => {
  const { handle, sessions } = await run("http-services.md", "closeAll", {}, "{ handle, sessions }");
  const openUsers = () => {
    const events = requests.flatMap((request) => request.events ?? []);
    sessions.clear();
    events.forEach(handle);
    return events.filter(({ type, data }) => type === "session.opened" && sessions.has(data.session)).map(({ data }) => data.uid);
  };
  const eve = await logIn("eve");
  await eventually(() => assert(openUsers().includes("eve")));

  await launcher.end(0, "SIGKILL");
  eve.close();
  await launcher.start(0);
  await eventually(() => assert(!openUsers().includes("eve")));
});

test("Sentry's preload leaves only uncaught errors to `onError`", () => {
  const code = block(RECIPES, "js", "Sentry.init");
  unused.delete(code);
  writeFileSync("instrument.mjs", code);

  const names = 'require("@sentry/node").getClient().getOptions().integrations.map(({ name }) => name).join(" ")';
  const env = { SENTRY_DSN: `http://key@127.0.0.1:${webApp.address().port}/1` };
  const flags = ["--import", "./instrument.mjs", "--eval", `console.log(${names}); process.exit()`];
  const integrations = execFileSync(process.execPath, flags, { encoding: "utf8", env });
  assert.match(integrations, /LinkedErrors/);
  assert.doesNotMatch(integrations, /Uncaught|Unhandled/);
});

test("a recheck counts the user's sessions, and each block of JavaScript has run", () => {
  assert(JSON.parse(runShell("users.md", "v1/recheck")).count > 0);
  assert.deepEqual([...unused], []);
});
