// served.test.mjs: runs those examples of the TypeScript guides that need a real server.
//
// interop/manual/run runs it in the built project of extract.mjs, and sets PROGRAM and LOGS.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { resolve } from "node:path";
import { after, before, test } from "node:test";
import { Launcher, get } from "../processes/launcher.mjs";
import { eventually } from "../processes/wait.mjs";

const { connect } = await import(resolve("node_modules/@dunlin/client/dunlin.js"));
const { sync } = await import(resolve("node_modules/@dunlin/client/sync.js"));
const { browse } = await import(resolve("page/halls.ts"));
const { accept, host, meet, quickMatch } = await import(resolve("page/tables.ts"));
const { unlock } = await import(resolve("page/vaults.ts"));
const launcher = new Launcher(".", process.env.PROGRAM, process.env.LOGS);
launcher.describe = () => ({ config: "dunlin.toml", listeners: ["clients", "admin"], settings: { "store.directory": "data" } });

before(async () => {
  await launcher.start(0);
  // The examples connect to their page's host. Without a document, each call is another guest.
  globalThis.location = new URL(launcher.url);
});
after(() => launcher.close());

async function newGuest(t) {
  const client = connect(launcher.url, { user: { secret: randomUUID() } });
  t.after(() => client.close());
  await client.ready();
  return client;
}

test("the built page is served, with its fallback", async () => {
  const origin = `http://${launcher.address(0, "clients")}`;
  assert.match(await get(`${origin}/duel.html`), /scissors/);
  assert.equal(await get(`${origin}/game/KEY`, { accept: "text/html" }), await get(origin));
});

/** Closes a handle, and with it its client, after the test. */
function closing(t, handle) {
  t.after(() => handle.close());
  return handle;
}

test("pages find, create, join and list tables", async (t) => {
  let lines;
  closing(t, browse((shown) => (lines = shown.sort())));
  for (let seat = 0; seat < 2; seat++) await closing(t, quickMatch()).ready();
  let invitation;
  closing(t, await host((key) => (invitation = key)));
  await closing(t, accept(invitation)).ready();
  const attic = closing(t, meet("attic"));
  await eventually(() => assert.deepEqual(lines, ["duo: 2/2", "party: 1/4"]));

  await attic.request("start");
  await eventually(() => assert.deepEqual(lines, ["duo: 2/2"]));
});

test("a page awaits the verdict on its password", async (t) => {
  await (await newGuest(t)).request("Vault.join", { room: "cave", password: "sesame" });
  await assert.rejects(unlock("cave", "barley"), { code: 403 });
  await assert.rejects(unlock("cellar", "sesame"), { code: 404 });

  assert.equal(closing(t, await unlock("cave", "sesame")).value.gold, 100);
});

test("only a league opens matches, and learns of their end", async (t) => {
  const ann = await newGuest(t);
  const finished = [];
  ann.on("finished", (key) => finished.push(key));
  await assert.rejects(ann.request("Match.create", { league: "north" }), { code: 403 });

  await ann.request("League.join", "north");
  const key = await ann.request("League.open");
  await eventually(async () => assert.deepEqual(await ann.request("League.vacancies"), [key]));

  await ann.request("Match.join", key);
  await ann.request("Match.resign");
  await eventually(() => assert.deepEqual(finished, [key]));
});

test("an input moves the puck, and the server has logged no error", async (t) => {
  const ann = await newGuest(t);
  const rink = sync(ann, "Rink.join", "ice");
  await eventually(() => assert.equal(rink.value?.x, 0));

  ann.notify("Rink.inputs", { first: 1, inputs: [1] });

  await eventually(() => assert(rink.value.x > 0.1));
  assert.doesNotMatch(launcher.log(0), /ERROR/);
});
