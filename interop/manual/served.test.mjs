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
const { browse, host, meet, quickMatch } = await import(resolve("page/tables.ts"));
const { unlock } = await import(resolve("page/vaults.ts"));
const launcher = new Launcher(".", process.env.PROGRAM, process.env.LOGS);
launcher.describe = () => ({ config: "dunlin.toml", listeners: ["clients", "admin"], settings: { "store.directory": "data" } });

before(() => launcher.start(0));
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

test("pages find, create, join and list tables", async (t) => {
  for (let seat = 0; seat < 2; seat++) await quickMatch(await newGuest(t));
  const ann = await newGuest(t);
  const key = await new Promise((invite) => host(ann, invite));
  meet(await newGuest(t), key);
  const bob = await newGuest(t);
  meet(bob, "attic");
  await eventually(async () => assert.deepEqual((await browse(ann)).sort(), ["duo: 2/2", "party: 1/4"]));

  await bob.request("Table.start");
  await eventually(async () => assert.deepEqual(await browse(ann), ["duo: 2/2"]));
});

test("a page awaits the verdict on its password", async (t) => {
  await (await newGuest(t)).request("Vault.join", { room: "cave", password: "sesame" });
  const bob = await newGuest(t);
  await assert.rejects(unlock(bob, "cave", "barley"), { code: 403 });
  await assert.rejects(unlock(bob, "cellar", "sesame"), { code: 404 });

  const vault = await unlock(bob, "cave", "sesame");
  await eventually(() => assert.equal(vault.value?.gold, 100));
});

test("a hall shows a table as it opens", async (t) => {
  const hall = sync(await newGuest(t), "Hall.join", "main");
  meet(await newGuest(t), "porch");
  await eventually(() => assert.equal(hall.value?.tables.porch?.clients, 1));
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
