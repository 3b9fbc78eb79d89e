// auction.test.mjs: follows docs/coming-from-colyseus.md with real servers, clients and PostgreSQL.
//
// interop/manual/run runs it in an installed copy of auction/, which it edits, and sets PROGRAM and LOGS.
import assert from "node:assert/strict";
import { cpSync, globSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { resolve } from "node:path";
import { after, before, test } from "node:test";
import { accepts, balancerCommand } from "../processes/balancer.mjs";
import { Launcher, PORTS, get } from "../processes/launcher.mjs";
import { startPostgres } from "../processes/postgres.mjs";
import { eventually } from "../processes/wait.mjs";
import { blocksOf } from "./blocks.mjs";

const SALES = [
  { lot: "clock", buyer: "Ann", price: 30 },
  { lot: "globe", buyer: "Bob", price: 45 },
  { lot: "violin", buyer: "Ann", price: 70 },
];

const blocks = blocksOf("coming-from-colyseus.md", "ts", "toml", "sql");
const [toGold, backToCoins] = blocks.splice(-2);
const launcher = new Launcher(".", process.env.PROGRAM, process.env.LOGS);
const databaseUrl = `postgres://dunlin:hunter2@${launcher.host}/dunlin`;
const pg = createRequire(resolve("package.json"))("pg");
const database = new pg.Client(databaseUrl);

before(async () => {
  await startPostgres(launcher);
  await database.connect();
  await database.query(readFileSync("schema.sql", "utf8"));
});

after(async () => {
  await database.end();
  await launcher.close();
});

/** Joins an auction as Ann and Bob, with the client in a file. */
async function startAuction(file, url) {
  const { joinAuction } = await import(resolve(file));
  const players = [];
  for (const name of ["Ann", "Bob"]) {
    const lines = [];
    players.push({ name, lines, ...(await joinAuction(url, name, (line) => lines.push(line))) });
  }

  for (const { lines } of players) await eventually(() => assert.deepEqual(lines.toSorted(), ["Ann is here", "Bob is here"]));
  return players;
}

/** Plays one of `SALES`. Each player first bids one coin more than they should have left. */
async function sell(players, index) {
  const { lot, buyer, price } = SALES[index];
  for (const { name, lines, coins, bid } of players) {
    const purchases = SALES.slice(0, index).filter((sale) => sale.buyer === name);
    const left = purchases.reduce((sum, sale) => sum - sale.price, 100);
    assert.equal(coins(), left);

    lines.length = 0;
    await bid(left + 1);
    await bid(name === buyer ? price : 5);
  }

  const expected = new RegExp(`^.*invalid bid\n${buyer} buys the ${lot} for ${price}$`);
  for (const { lines } of players) await eventually(() => assert.match(lines.join("\n"), expected));
}

/** Waits until this many auctions are recorded, and deletes them. */
async function takeResults(count) {
  await eventually(async () => {
    const { rows } = await database.query("SELECT sales FROM results");
    assert.deepEqual(rows, Array(count).fill({ sales: SALES }));
  });
  await database.query("DELETE FROM results");
}

/** Writes each release that the page describes to a folder of its own. */
function writeReleases() {
  cpSync("server", "renamed", { recursive: true });
  launcher.edit("renamed/state.ts", /\bcoins\b/g, "gold");
  launcher.edit("renamed/rooms.ts", /\.coins\b/g, ".gold");

  for (const [version, base, migrate] of [[2, "renamed", toGold], [3, "server", backToCoins]]) {
    cpSync(base, `version-${version}`, { recursive: true });
    launcher.edit(`version-${version}/rooms.ts`, "maxClients:", `version: ${version}, $&`);
    launcher.edit(`version-${version}/rooms.ts`, "  onJoin", `${migrate}$&`);
  }
}

function startNode(id, release) {
  launcher.describe = () => ({
    config: "dunlin.toml",
    listeners: ["clients", "admin", "cluster"],
    settings: { "scripts.main": `${release}/rooms.ts` },
    env: {
      PATH: process.env.PATH,
      SCRIPT_DATABASE_URL: databaseUrl,
      DUNLIN_STORE__POSTGRES_URL: databaseUrl,
      DUNLIN_CLUSTER__REGISTRY: "postgres",
    },
  });
  return launcher.start(id);
}

async function roomCount(id) {
  const sum = await launcher.metrics([id]);
  return sum('dunlin_rooms\\{service="Auction"\\}')[0];
}

test("the page shows the project's code", () => {
  const files = globSync(["{client,colyseus,server,test}/*.ts", "*.{sql,toml}"]).map((path) => readFileSync(path, "utf8"));
  for (const block of blocks) assert(files.some((text) => text.includes(block)), `no file contains:\n${block}`);
});

test("the game on Colyseus has the result that the port must have", async () => {
  const env = { HOST: launcher.host, DATABASE_URL: databaseUrl, TSX_TSCONFIG_PATH: "colyseus/tsconfig.json" };
  const command = [process.execPath, "--import=tsx", "colyseus/main.ts"];
  await launcher.run("colyseus", command, () => accepts(launcher.host, 2567), { env });

  const players = await startAuction("colyseus/client.ts", `ws://${launcher.host}:2567`);
  for (const index of SALES.keys()) await sell(players, index);
  await takeResults(1);
});

test("the ported game survives a rollout and its cancellation", async (t) => {
  writeReleases();
  await startNode(1, "server");
  await launcher.run("balancer", balancerCommand(launcher, "haproxy", (text) => text), () => accepts(launcher.host, PORTS.clients));

  const auctions = [];
  /** Opens auctions, and sells their first lot, until a node hosts one. */
  async function occupy(id) {
    while ((await roomCount(id)) === 0) {
      assert(auctions.length < 40, `no auction opens on node ${id}`);
      auctions.push(await startAuction("client/auction.ts", launcher.url));
      await sell(auctions.at(-1), 0);
    }
  }
  await occupy(1);
  await startNode(2, "server");
  await occupy(2);

  await t.test("a renamed field without a migration halts the rollout", async () => {
    const neverReady = assert.rejects(startNode(3, "renamed"));
    await eventually(() => assert.match(launcher.log(3), /cannot read the cluster's rooms.*Bidder\.gold/));
    await assert.rejects(get(`http://${launcher.address(3, "admin")}/readyz`));
    await launcher.end(3, "SIGTERM");
    await neverReady;
  });

  await t.test("halfway through the rollout, the auctions continue on both versions", async () => {
    await startNode(3, "version-2");
    await launcher.stop(1);
    for (const id of [2, 3]) await occupy(id);
    for (const players of auctions) await sell(players, 1);
  });

  await t.test("the old code as version 3 takes over the auctions of both versions", async () => {
    await startNode(1, "version-3");
    await launcher.stop(3);
    await launcher.stop(2);
    assert.equal(await roomCount(1), auctions.length);
  });

  await t.test("each auction finishes and is stored once, although an insert fails", async () => {
    await database.query("ALTER TABLE results RENAME TO hidden");
    await Promise.all(auctions.map((players) => sell(players, 2)));
    await eventually(() => assert.match(launcher.log(1), /results.* does not exist/));

    await database.query("ALTER TABLE hidden RENAME TO results");
    await takeResults(auctions.length);
  });
});
