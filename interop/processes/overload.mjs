// overload.mjs: offers a node more rooms than its core or its memory can hold, in Rust, on QuickJS and on Node.
// It also replaces one of two full nodes while a crowd is waiting.
//
// Usage: node overload.mjs LOGS DUNLIN PROGRAM, where PROGRAM is built from overload.rs.
// Needs PostgreSQL and two cores.
//
// A room's work is fixed, but a core's speed and spare time aren't. So the bounds on rates and counts follow what
// machine.mjs measures in the same run. They only give way to a core that has become too small for the rooms that fit.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Rig, dunlin, isSeated, program } from "./overload-rig.mjs";
import { startPostgres } from "./postgres.mjs";
import { childrenOf } from "./tree.mjs";
import { eventually } from "./wait.mjs";

/** @import { TestContext } from "node:test" */
/** @import { Span } from "./machine.mjs" */
/** @import { Client, Player, Seat, Settings } from "./overload-rig.mjs" */
/** @typedef {{ kind: "data" | "heap", megabytes: number, afterCrash: number }} Limit */
/** @typedef {{ name: string, program: string, settings: Settings, limits: Limit[] }} Engine */
/** @typedef {{ steps: number, capacity: number, work: number }} Load `work` is what the core offered for `capacity`. */

const TICK_RATE = 20;
/** A core runs a little under 20 such rooms. */
const TICK_MS = 2.5;
const CROWD_MS = 20_000;
const RECOVERY_MS = 5000;
/** They need more than any of the limits below. */
const BARNS = 160;
/** The players who wait for a room while a node is replaced. */
const WAITING = 150;
/** The time from a replacement's start until the running matches have their rate again. */
const RELIEF_MS = 10_000;
/** The first and the last core that this process may use. */
const CORES = String(readFileSync("/proc/self/status", "utf8").match(/Cpus_allowed_list:\s*(.*)$/m)?.[1]).split(/\D/);
const ONE_CORE = CORES[CORES.length - 1];
const OTHER_CORE = CORES[0];
/** The utilization up to which a node takes running rooms. They keep their rate while its core offers this share. */
const USED_MAX = 0.9;
/** With less, the bound on the rate would be too low to show anything. */
const STEADINESS_MIN = 0.7;
/** A room without options is saved this often. */
const SAVE_MS = 2000;

/** Returns the prefix for a node's command. @param {Limit["kind"]} kind @param {number} megabytes */
function limited(kind, megabytes) {
  if (kind === "data") return ["prlimit", `--data=${megabytes << 20}`];
  return ["env", `NODE_OPTIONS=--max-old-space-size=${megabytes}`];
}

const QUICKJS = { "scripts.main": "rooms.ts" };
const NODE = { ...QUICKJS, "scripts.node": process.execPath };
/** @type {Limit} */
const DATA = { kind: "data", megabytes: 256, afterCrash: 190 };
/** The megabytes of a data limit that an idle Node process takes, of which V8 reserves 512 for code. */
const NODE_IDLE = 735;
/**
 * New rooms may fill 0.8 of a limit, and saved ones 0.9. These leave them 120 and 50 megabytes.
 * @type {Limit}
 */
const NODE_DATA = { kind: "data", megabytes: Math.round((NODE_IDLE + 120) / 0.8), afterCrash: Math.round((NODE_IDLE + 50) / 0.9) };
/** @type {Limit} */
const HEAP = { kind: "heap", megabytes: 128, afterCrash: 64 };
/** @type {Engine[]} */
const ENGINES = [
  { name: "rust", program, settings: {}, limits: [{ ...DATA, afterCrash: 160 }] },
  { name: "quickjs", program: dunlin, settings: QUICKJS, limits: [DATA] },
  { name: "node", program: dunlin, settings: NODE, limits: [NODE_DATA, HEAP] },
];

/** @type {(count: number, open: (index: number) => Promise<Seat>) => Promise<Seat[]>} */
const openMany = (count, open) => Promise.all(Array.from({ length: count }, (_, index) => open(index)));
/** @type {(service: string, seats: Seat[]) => Promise<unknown>} */
const closeAll = (service, seats) => Promise.all(seats.map(({ client }) => client.request(`${service}.close`, null)));

/** Returns a room's ticks per second until `end` resolves. @param {{ client: Client }} member @param {Promise<unknown>} end */
async function tickRate({ client }, end, service = "Mill") {
  const first = Number(await client.request(`${service}.grind`, 0));
  const began = performance.now();
  await end;
  const last = Number(await client.request(`${service}.grind`, 0));
  return ((last - first) * 1000) / (performance.now() - began);
}

/** Returns the slowest rate of the players' matches in the next `ms`. @param {Player[]} players @param {number} ms */
async function slowestRate(players, ms) {
  const end = sleep(ms);
  return Math.min(...(await Promise.all(players.map((player) => tickRate(player, end, "Forge")))));
}

/** Returns the time from `from` until now. @param {number} from @returns {Span} */
const since = (from) => ({ from, to: performance.now() });

/**
 * Checks a measured tick rate against a share of the best that the cores have allowed.
 * @param {TestContext} context
 * @param {Rig} rig
 * @param {{ rate: number, share: number, span: Span, admission: Span }} measured `admission` is when the rooms opened.
 * @param {string} fault
 */
function checkRate(context, rig, { rate, share, span, admission }, fault) {
  const steadiness = Math.min(...rig.cores.map((core) => core.steadiness(span, admission)));
  const bound = share * TICK_RATE * Math.min(1, Math.max(steadiness, STEADINESS_MIN) / USED_MAX);
  const facts = `${rate.toFixed(1)} Hz for a bound of ${bound.toFixed(1)}, on cores with ${steadiness.toFixed(2)} of their best supply`;
  context.diagnostic(facts);
  rig.mark(facts);

  const cause = steadiness >= STEADINESS_MIN ? fault : "the machine is too unsteady for this trial";
  assert(rate >= bound, `${cause}: ${facts}`);
}

/** Returns the steps that take `TICK_MS` on this machine. @param {Rig} rig */
async function calibrate(rig) {
  const seat = await rig.openMill(0);
  for (let steps = 1000; ; steps *= 2) {
    let bestMs = Infinity;
    for (let attempt = 0; attempt < 4; attempt++) {
      const began = performance.now();
      await seat.client.request("Mill.grind", steps);
      bestMs = Math.min(bestMs, performance.now() - began);
    }
    if (bestMs < 20) continue;

    await closeAll("Mill", [seat]);
    return Math.round((steps * TICK_MS) / bestMs);
  }
}

/** Returns how long six players' inputs are still queued after three seconds. @param {Rig} rig @param {string} key @param {number} steps */
async function inputBacklogMs(rig, key, steps) {
  const players = await openMany(6, () => rig.enter("Mill", key));
  for (let tick = 0; tick < 3 * TICK_RATE; tick++) {
    for (const { client } of players) client.notify("Mill.grind", steps);
    await sleep(1000 / TICK_RATE);
  }

  const began = performance.now();
  await players[0].client.request("Mill.grind", 0);
  return performance.now() - began;
}

/** Overloads a node that rejects nothing, and returns how many rooms it could run. @param {TestContext} context @param {Rig} rig */
async function measureCapacity(context, rig) {
  await rig.startHost({ core: ONE_CORE, settings: { "node.rejects_when_full": "false" } });
  const steps = await calibrate(rig);
  const seats = await openMany(40, () => rig.openMill(steps));
  assert(seats.every(isSeated));

  const began = performance.now();
  const end = sleep(4000);
  const rates = await Promise.all(seats.map((seat) => tickRate(seat, end)));
  const { work } = rig.cores[0].supply(since(began));
  const capacity = rates.reduce((sum, rate) => sum + rate) / TICK_RATE;
  const utilization = await rig.metric("dunlin_node_utilization");
  // Such inputs are too slow to run on the thread that receives them.
  const backlogMs = await inputBacklogMs(rig, seats[0].key, Math.round(steps / 25));
  context.diagnostic(`capacity ${capacity.toFixed(1)} rooms; with 40, utilization ${utilization.toFixed(2)}`);
  context.diagnostic(`inputs were queued for ${backlogMs.toFixed(0)} ms`);

  assert(utilization > 1.2, "the gauge stops growing at saturation");
  assert((await rig.metric("dunlin_room_ticks_skipped_total")) > 0);
  assert(backlogMs < 1000, "inputs queue up behind ticks");
  await rig.end("host", "SIGKILL");
  return { steps, capacity, work };
}

/** @param {Rig} rig @param {number} steps */
async function checkHarmless(rig, steps) {
  const seats = await openMany(5, () => rig.openMill(Math.round(steps / 4)));
  const slow = await rig.openMill(steps * 22);
  await sleep(3000);
  await closeAll("Mill", [slow]);
  assert.doesNotMatch(rig.log("host"), /the node is full/, "one slow room fills the node");

  const pid = Number(rig.process("host").child.pid);
  const processes = [pid, ...childrenOf(pid)];
  for (const each of processes) process.kill(each, "SIGSTOP");
  await sleep(1000);
  for (const each of processes) process.kill(each, "SIGCONT");
  await sleep(2000);
  await closeAll("Mill", seats);
  assert.doesNotMatch(rig.log("host"), /the node is full/, "one pause fills the node");
}

/** @param {TestContext} context @param {Rig} rig @param {Load} load */
async function checkCrowd(context, rig, { steps, capacity, work }) {
  const loggedLen = ["host", "voter"].map((id) => rig.log(id).length);
  const offered = Math.ceil(4 * capacity);
  rig.mark(`${offered} rooms begin to arrive`);
  const arrivedAt = performance.now();
  const end = sleep(CROWD_MS + 3000);
  /** @type {Promise<number>[]} */
  const rates = [];
  const seats = await openMany(offered, async (index) => {
    await sleep((index * CROWD_MS) / offered);
    const seat = await rig.openMill(steps);
    if (isSeated(seat)) rates.push(tickRate(seat, end));
    return seat;
  });

  const admission = since(arrivedAt);
  const running = seats.filter(isSeated);
  const rate = Math.min(...(await Promise.all(rates)));
  const currentCapacity = (capacity * rig.cores[0].supply(admission).work) / work;
  const counts = `${running.length} of ${offered} rooms run, on a core that now holds ${currentCapacity.toFixed(1)}`;
  context.diagnostic(counts);
  checkRate(context, rig, { rate, share: 0.9, span: since(arrivedAt), admission }, "running rooms have lost their rate");
  assert(running.length >= 0.6 * currentCapacity, `the node runs too few rooms: ${counts}`);
  assert.equal(await rig.metric("dunlin_rooms_rejected_total"), offered - running.length);

  await rig.checkReady();
  assert(isSeated(await rig.enter("Mill", running[0].key)), "a member cannot return");
  const logged = ["host", "voter"].map((id, index) => rig.log(id).slice(loggedLen[index])).join("");
  // The rebalancer opens a second link when it first compares the nodes.
  assert.doesNotMatch(logged, /^(?!.*opened).*\b(link|lease|record|leader)\b.*$/m, "a link or the registry is affected");

  await closeAll("Mill", running.slice(running.length / 2));
  const began = performance.now();
  await eventually(async () => assert(isSeated(await rig.openMill(steps)), "the node stays full"), RECOVERY_MS);
  context.diagnostic(`it admits again after ${(performance.now() - began).toFixed(0)} ms`);
}

/** Offers an idle node a crowd that would fill it many times within a second. @param {TestContext} context @param {Rig} rig */
async function checkBurst(context, rig) {
  await rig.startHost({ core: ONE_CORE, settings: {} });
  // A core runs about six such rooms.
  const steps = 3 * (await calibrate(rig));
  await sleep(3000);

  rig.mark("the burst begins");
  const arrivedAt = performance.now();
  const seats = await openMany(WAITING, async (index) => {
    await sleep((index * 1000) / WAITING);
    return rig.openMill(steps);
  });
  const admission = since(arrivedAt);
  const running = seats.filter(isSeated);
  const end = sleep(4000);
  const rate = Math.min(...(await Promise.all(running.map((seat) => tickRate(seat, end)))));
  context.diagnostic(`${running.length} of ${WAITING} rooms run`);
  assert(running.length > 0, "the idle node has admitted no room");
  checkRate(context, rig, { rate, share: 0.9, span: since(admission.to), admission }, "the burst has overloaded the node");
}

/** Kills one of two full nodes, and replaces it once the other runs all matches. @param {TestContext} context @param {Rig} rig */
async function checkReplacement(context, rig) {
  await startPostgres(rig);
  await rig.startPeer("host", ONE_CORE);
  const steps = Math.round(0.8 * (await calibrate(rig)));
  await rig.startPeer("peer", OTHER_CORE);
  await sleep(3000);

  /** @type {Player[]} */
  const players = [];
  const arrivedAt = performance.now();
  while (players.filter(({ isPlaying }) => !isPlaying).length < WAITING) {
    players.push(rig.addPlayer(steps));
    await sleep(100);
  }
  const playing = players.filter(({ isPlaying }) => isPlaying);
  const before = await slowestRate(playing, 4000);
  const admission = since(arrivedAt);

  rig.mark(`${playing.length} matches run, and the peer is killed`);
  await rig.end("peer", "SIGKILL");
  await eventually(() => slowestRate(playing, 0));
  await sleep(3000);
  const alone = await slowestRate(playing, 4000);

  rig.mark("the replacement starts");
  const relieved = sleep(RELIEF_MS);
  await rig.startPeer("replacement", OTHER_CORE);
  await relieved;

  const rates = [before, alone].map((rate) => rate.toFixed(1));
  context.diagnostic(`the slowest of ${playing.length} matches: ${rates[0]} Hz on two nodes, and ${rates[1]} Hz on one`);
  assert(alone < 0.9 * TICK_RATE, "the crash has not overloaded the other node");

  // No speed of the cores excuses this.
  const kept = await rig.metric("dunlin_rooms");
  assert(kept <= 0.8 * playing.length, `the overloaded node still has ${kept} of ${playing.length} matches`);

  for (const ms of [5000, 10_000]) {
    const began = performance.now();
    const rate = await slowestRate(playing, ms);
    checkRate(context, rig, { rate, share: 0.95, span: since(began), admission }, "the running matches are still slow");
  }
  context.diagnostic(`${players.filter(({ isPlaying }) => isPlaying).length} matches run now`);
}

/** Opens barns until the node is short of memory, and not only busy opening them. @param {Rig} rig */
async function fillMemory(rig) {
  const seats = await openMany(BARNS, () => rig.enter("Barn"));
  let admittedAt = performance.now();
  while (performance.now() - admittedAt < 2000) {
    const seat = await rig.enter("Barn");
    seats.push(seat);
    if (isSeated(seat)) admittedAt = performance.now();
    else await sleep(100);
  }
  return seats.filter(isSeated);
}

/** @param {TestContext} context @param {Rig} rig @param {Limit} limit */
async function checkMemory(context, rig, { kind, megabytes, afterCrash }) {
  const settings = { "store.directory": "store" };
  await rig.startHost({ core: ONE_CORE, command: limited(kind, megabytes), settings });
  const first = await fillMemory(rig);
  await rig.checkReady();
  assert(first.length >= 20, `only ${first.length} rooms fit`);

  // The newest room stays, so that the allocator can't return the memory below it.
  await closeAll("Barn", first.slice(0, -1));
  await eventually(async () => assert.equal(await rig.metric("dunlin_node_full"), 0), RECOVERY_MS);
  const saved = await fillMemory(rig);
  context.diagnostic(`${first.length} rooms fit, and ${saved.length} after those have ended`);
  assert(saved.length >= 0.6 * first.length, "memory that the allocator keeps counts as used");

  await sleep(SAVE_MS);
  await rig.end("host", "SIGKILL");
  await rig.startHost({ core: ONE_CORE, command: limited(kind, afterCrash), settings });
  const returned = await Promise.all(saved.map(({ key }) => rig.enter("Barn", key)));
  const loaded = returned.filter(isSeated);
  const waiting = returned.filter((seat) => seat.rejection?.saved);
  context.diagnostic(`with less memory, ${loaded.length} are loaded and ${waiting.length} wait`);
  assert(loaded.length > 0 && waiting.length > 0);
  assert.equal(loaded.length + waiting.length, saved.length);
  assert(loaded.every(({ response }) => response === 2), "a room has lost its state");

  await closeAll("Barn", loaded);
  await eventually(async () => assert.equal((await rig.enter("Barn", waiting[0].key)).response, 2), RECOVERY_MS);
  assert.doesNotMatch(rig.log("host"), /^.*\bERROR\b.*$/m);
  if (kind === "heap") assert.doesNotMatch(rig.log("host"), /the memory is filling up/, "rooms pass for a leak");
}

/** Makes a full Node process hand its rooms to a fresh one, while a crowd keeps coming. @param {TestContext} context @param {Rig} rig */
async function checkFreshProcess(context, rig) {
  await rig.startHost({ core: ONE_CORE, command: limited(HEAP.kind, HEAP.megabytes), settings: { "store.directory": "store" } });
  const [looping, ...others] = await fillMemory(rig);

  looping.client.notify("Barn.loop", null);
  /** @type {Promise<Seat>[]} */
  const crowd = [];
  const arrivals = setInterval(() => crowd.push(rig.enter("Barn")), 5);
  try {
    await eventually(() => assert.match(rig.log("host"), /a callback was interrupted[^]*restarted the Node/), 30_000);
    await sleep(2000);
  } finally {
    clearInterval(arrivals);
  }

  const admitted = (await Promise.all(crowd)).filter(isSeated);
  context.diagnostic(`${others.length} rooms have moved, and ${admitted.length} of ${crowd.length} new ones fit`);
  assert.doesNotMatch(rig.log("host"), /the Node process failed/);
  assert.ok(admitted.length <= others.length / 10, `${admitted.length} new rooms got into a process that was full`);

  // Every room responds, and frees its space.
  await closeAll("Barn", [...others, ...admitted]);
  await eventually(async () => assert.equal(await rig.metric("dunlin_node_full"), 0), RECOVERY_MS);
}

for (const engine of ENGINES) {
  test(`${engine.name}: a node that is offered four times its capacity keeps its matches playable`, async (context) => {
    const load = await measureCapacity(context, new Rig(context, engine, "capacity"));
    const rig = new Rig(context, engine, "crowd");
    await rig.startHost({ core: ONE_CORE, settings: await rig.startVoter() });
    await checkHarmless(rig, load.steps);
    await checkCrowd(context, rig, load);
  });

  test(`${engine.name}: an idle node admits no more of a burst than it can run`, (context) =>
    checkBurst(context, new Rig(context, engine, "burst")));

  test(`${engine.name}: a replacement relieves its peer before it admits the waiting crowd`, async (context) => {
    if (ONE_CORE === OTHER_CORE) console.log("NOT RUN: a replacement under load: it needs two cores");
    else await checkReplacement(context, new Rig(context, engine, "replacement"));
  });

  for (const limit of engine.limits) {
    test(`${engine.name}: a node survives at its ${limit.kind} limit, and its saved rooms wait`, (context) =>
      checkMemory(context, new Rig(context, engine, limit.kind), limit));
  }

  if (engine.settings === NODE) {
    test(`${engine.name}: a fresh process keeps its heap for the rooms of a full one`, (context) =>
      checkFreshProcess(context, new Rig(context, engine, "fresh")));
  }
}
