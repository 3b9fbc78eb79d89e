// The load of the game with synchronized state, with the real client of dunlin or Colyseus.
//
// It prints `measuring` after the warm-up, measures until it reads a line, and prints its report as JSON.
// Fields mean what they do in bench/src/report.rs. An operation is an input with its patch.
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { sendInputs } from "./inputs.mjs";
import { measureRates, residentBytes, startMeter } from "./kernel.mjs";
import { roundRobin } from "./network.mjs";
import { PATIENCE_MS, Player, ROOM_SIZE, percentiles } from "./player.mjs";

/** The warm-up waits until at most this share of the players is remote, but for no more than this time. */
const [REMOTE_SHARE_MAX, GATHERING_MS] = [0.01, 10_000];
/** Nodes count their remote members once a second. */
const COUNTING_MS = 1500;

const { values: options } = parseArgs({
  options: {
    // Addresses of the servers, and the processes whose processor time counts, with that of their children.
    target: { type: "string", multiple: true, default: [] },
    pid: { type: "string", multiple: true, default: [] },
    // The main process of a database server, whose processor time counts too.
    parent: { type: "string", multiple: true, default: [] },
    // The room that anonymous players join: `Arena` or a subclass.
    room: { type: "string", default: "Arena" },
    // Players log in, and join this service instead.
    service: { type: "string" },
    // A node will crash, so rooms may miss inputs.
    crash: { type: "boolean", default: false },
    // Connections take the targets in turn. Without this option, the players of a room have the same one.
    "round-robin": { type: "boolean", default: false },
    // Admin ports of a cluster's nodes, whose metrics show where the players are.
    admin: { type: "string", multiple: true, default: [] },
    // Admin ports of the nodes whose saves count.
    "saves-at": { type: "string", multiple: true, default: [] },
    "no-inputs": { type: "boolean", default: false },
    // Players stay on the nodes that they reach first.
    "no-gather": { type: "boolean", default: false },
    // No session or room moves, so a tick without its own patch counts as lost.
    "every-patch": { type: "boolean", default: false },
    // Players send their inputs to a script's `onInput`.
    predicted: { type: "boolean", default: false },
    // Further entities that move in each room. The servers read their number from the room's key.
    bots: { type: "string", default: "0" },
    // Further entities that stand still.
    still: { type: "string", default: "0" },
    // Inputs that are due within this time are sent together. By default, players are independent.
    "batch-ms": { type: "string", default: "0" },
    // dunlin's client mutates its map of players, as Colyseus' does.
    "in-place": { type: "boolean", default: false },
    colyseus: { type: "boolean", default: false },
    rooms: { type: "string", default: "30" },
    "warm-up-ms": { type: "string", default: "3000" },
  },
});
const pids = [...options.pid, ...options.parent];

/** Microseconds of processor time that the servers use in a second without players. */
async function measureIdle() {
  if (options.pid.length === 0) return 0;
  // Nodes that have just started still connect to each other, and poll a database at the full rate for 2 s.
  await sleep(options.parent.length > 0 ? 4000 : 1500);
  return (await measureRates(1000, pids)).cpuUs;
}

/** Each node's sum of a metric. @param {string} metric */
async function readMetric(metric, { admins = options.admin, isRequired = true } = {}) {
  const texts = await Promise.all(admins.map(async (admin) => (await fetch(`http://${admin}/metrics`)).text()));
  const samples = texts.map((text) => [...text.matchAll(new RegExp(`^${metric}(?:\\{.*\\})? (\\S+)$`, "gm"))]);
  if (isRequired && samples.flat().length === 0) throw new Error(`no node has ${metric}`);
  return samples.map((all) => all.reduce((sum, [, value]) => sum + Number(value), 0));
}

async function countSaves() {
  // A counter appears with its first save.
  const counts = await readMetric("dunlin_room_saves_total", { admins: options["saves-at"], isRequired: false });
  return counts.reduce((sum, one) => sum + one, 0);
}

/** Waits until the players of a cluster have gathered, and reports where they are. @param {number} count */
async function awaitGathering(count) {
  if (options.admin.length === 0) return {};
  const deadline = performance.now() + (options["no-gather"] ? 0 : GATHERING_MS);
  for (;;) {
    const remote_share = (await readMetric("dunlin_room_members_remote")).reduce((sum, one) => sum + one) / count;
    if (remote_share <= REMOTE_SHARE_MAX || performance.now() >= deadline) {
      return { remote_share, node_players_max: Math.max(...(await readMetric("dunlin_sessions"))) };
    }
    await sleep(500);
  }
}

/** @returns {Promise<import("./player.mjs").Join>} */
async function chooseJoin() {
  const client = await import(options.colyseus ? "../peers/colyseus-server/client.mjs" : "./client.mjs");
  if (options.service) return client.joinAsUser(options.service);
  return options.predicted ? client.joinPredicted : client.joinRoom(options.room);
}

/** Joins one player after the other, so the ticks of the rooms have different phases. */
async function joinAll() {
  const join = await chooseJoin();
  const balancer = options["round-robin"] ? { WebSocket: roundRobin(options.target) } : {};
  const inPlace = options["in-place"] ? ["players"] : [];
  const players = [];
  for (let index = 0; index < Number(options.rooms) * ROOM_SIZE; index += 1) {
    const room = Math.floor(index / ROOM_SIZE);
    const target = options.target[room % options.target.length];
    const key = `${room}+${options.bots}+${options.still}`;
    const player = new Player();
    player.send = await join(`ws://${target}`, key, player, { ...balancer, inPlace, gather: !options["no-gather"] });
    players.push(player);
  }
  return players;
}

const idle_cpu_us_per_s = await measureIdle();
const players = await joinAll();
/** @param {(player: Player) => number} count */
const total = (count) => players.reduce((sum, player) => sum + count(player), 0);

const stopInputs = options["no-inputs"] ? () => {} : sendInputs(players, Number(options["batch-ms"]));
await sleep(COUNTING_MS);
const placement = await awaitGathering(players.length);
// Reading the metrics disturbs this process, so the warm-up follows it. Otherwise only a cluster would pay for that.
await sleep(Number(options["warm-up-ms"]));
const savesBefore = await countSaves();
const meters = [startMeter(pids), startMeter(["self"])];
const begin = performance.now();
for (const player of players) player.beginMeasurement();
console.log("measuring");
await once(process.stdin, "readable");

stopInputs();
const end = performance.now();
const patches = total((player) => player.patches);
const [servers, load] = meters.map((read) => read());
const saves = (await countSaves()) - savesBefore;
while (total((player) => player.missing) > 0 && performance.now() < end + PATIENCE_MS) await sleep(10);

const delays = players.flatMap((player) => player.delaysMs);
const [p50_us, p99_us] = percentiles(delays).map((ms) => ms * 1000);
const [pause_p50_ms, pause_p99_ms] = percentiles(players.map((player) => player.longestPauseMs));
const report = {
  server_cpu_us_per_op: servers.cpuUs / delays.length,
  net_cpu_us_per_op: (servers.cpuUs - (idle_cpu_us_per_s * (end - begin)) / 1000) / delays.length,
  client_cpu_us_per_op: load.cpuUs / delays.length,
  server_cpu_us_per_s: (servers.cpuUs * 1000) / (end - begin),
  saves_per_s: (saves * 1000) / (end - begin),
  idle_cpu_us_per_s,
  switches_per_op: servers.switches / delays.length,
  server_bytes: residentBytes(options.pid),
  players: players.length,
  ...placement,
  rate: (patches * 1000) / (end - begin),
  p50_us,
  p99_us,
  pause_p50_ms,
  pause_p99_ms,
  undone_max_ms: Math.max(...players.map((player) => player.undoneMs)),
  lost: total((player) => player.missing + (options["every-patch"] ? player.missedPatches : 0)),
  wrong: options.crash ? 0 : total((player) => player.gaps),
  failed: total((player) => Number(player.hasFailed)),
};
process.stdout.write(`${JSON.stringify(report)}\n`, () => process.exit());
