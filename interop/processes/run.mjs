// run.mjs: runs projects of `dunlin new`, unchanged, as three equal nodes behind a round-robin balancer, through the events of events.mjs.
//
// Usage: node --experimental-websocket run.mjs LOGS WORKLOAD:FOLDER:PROGRAM...
// The projects run one after another. One line is printed for each claim, and the exit code is 0 if all hold. LOGS gets the logs of the nodes, and after
// a failure the records of the visitors.
import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { channels } from "./channels.mjs";
import { chat } from "./chat.mjs";
import { Deployment, NODES } from "./deployment.mjs";
import { BLOCKING_EVENTS, EVENTS } from "./events.mjs";
import { game } from "./game.mjs";
import { Visitor } from "./visitor.mjs";
import { eventually } from "./wait.mjs";

/** @import { Event } from "./events.mjs" */
/** @import { Workload } from "./workloads.mjs" */

const ROOMS = ["pond", "lake", "creek", "marsh"];
/** The mean pause between two calls of a visitor. */
const PAUSE_MS = 150;
/** Time for which visitors act before and after an event. */
const MARGIN_MS = 500;

/**
 * Fills each room with one visitor for each node: the balancer passes consecutive connections to different nodes.
 * @param {Deployment} deployment
 * @param {Workload} workload
 */
async function fillRooms({ url }, workload) {
  const rooms = [];
  for (const room of ROOMS) {
    const members = [];
    for (const number of NODES) {
      const visitor = new Visitor(url, workload, room, `${room}-${number}`);
      await eventually(() => assert.equal(visitor.client.state, "connected", `${visitor.name} cannot connect`));
      members.push(visitor);
    }
    rooms.push(members);
  }
  for (const visitor of rooms.flat()) {
    await eventually(() => assert(visitor.isInRoom, `${visitor.name} cannot enter: ${JSON.stringify(visitor.record)}`));
  }
  return rooms;
}

/**
 * Lets the visitors act while the event happens.
 * @param {Event} event
 * @param {Deployment} deployment
 * @param {Workload} workload
 * @param {Visitor[]} visitors
 */
async function act(event, deployment, workload, visitors) {
  if (event.isQuiet) return event.happen(deployment, visitors, workload);
  const over = new AbortController();
  const aborted = once(over.signal, "abort");
  const acting = visitors.map(async (visitor) => {
    while (!over.signal.aborted) {
      await workload.act(visitor).catch((error) => visitor.note("failed call", `${error.code}: ${error.message}`));
      await Promise.race([sleep(Math.random() * 2 * PAUSE_MS), aborted]);
    }
  });
  try {
    await sleep(MARGIN_MS);
    await event.happen(deployment, visitors, workload);
    await sleep(MARGIN_MS);
  } finally {
    over.abort();
    await Promise.all(acting);
  }
}

/**
 * Waits until the last pushes have arrived, and checks the records.
 * @param {Event} event
 * @param {Workload} workload
 * @param {Visitor[][]} rooms
 */
async function check(event, workload, rooms) {
  const checkNotices = () => {
    for (const { name, record } of rooms.flat()) {
      const entry = record.find(({ notice }) => notice && !event.allows?.includes(notice));
      assert(!entry, `${name} got the notice "${entry?.notice}": ${JSON.stringify(entry?.detail)}`);
    }
  };
  checkNotices();
  await eventually(() => {
    for (const { name, isInRoom, client } of rooms.flat()) assert(isInRoom && client.state === "connected", `${name} is not in its room`);
    workload.check(rooms);
  });
  checkNotices();
}

/** Forgets what was checked. Returns the number of calls. @param {Workload} workload @param {Visitor[][]} rooms */
function forget(workload, rooms) {
  const calls = rooms.reduce((sum, members) => sum + workload.end(members), 0);
  for (const visitor of rooms.flat()) visitor.record = [];
  return calls;
}

/** Runs one project up to its first false claim. Returns whether all claims hold. @param {string} logs @param {string} project */
async function run(logs, project) {
  const [kind, folder, program] = project.split(":");
  assert(kind === "channels" || kind === "chat" || kind === "game" || kind === "blocking", `unknown workload ${kind}`);
  const [workload, deployment] = [{ channels, chat, game, blocking: game }[kind](), new Deployment(folder, program, logs)];
  let claim = "three nodes start, and clients enter their rooms";
  /** @type {Visitor[][]} */
  let rooms = [];
  try {
    await deployment.startCluster();
    rooms = await fillRooms(deployment, workload);
    forget(workload, rooms);
    for (const event of kind === "blocking" ? BLOCKING_EVENTS : EVENTS) {
      claim = event.claim;
      await act(event, deployment, workload, rooms.flat());
      await check(event, workload, rooms);
      const calls = forget(workload, rooms);
      assert(event.isQuiet || calls > 0, "no call was made");
      console.log(`ok      ${deployment.name}: ${claim} (${calls} calls)`);
    }
    return true;
  } catch (error) {
    const file = join(logs, `${deployment.name}-records.json`);
    writeFileSync(file, JSON.stringify(Object.fromEntries(rooms.flat().map(({ name, record }) => [name, record])), null, 1));
    console.log(`FAILED  ${deployment.name}: ${claim}: ${error instanceof Error ? error.message : error}\n        see ${file}, and the logs beside it`);
    return false;
  } finally {
    for (const { client } of rooms.flat()) client.close();
    await deployment.close();
  }
}

const [logs, ...projects] = process.argv.slice(2);
if (projects.length === 0) {
  console.error("usage: node --experimental-websocket run.mjs LOGS WORKLOAD:FOLDER:PROGRAM...");
  process.exit(2);
}
// Nine unoptimized nodes at once can starve each other on two cores, until their leases expire.
const results = [];
for (const project of projects) results.push(await run(logs, project));
process.exit(results.every(Boolean) ? 0 : 1);
