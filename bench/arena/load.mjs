// The load of the game with synchronized state, with the real client of dunlin or Colyseus.
//
// It prints `measuring` after the warm-up, measures until it reads a line, and prints its report as JSON.
// Fields mean what they do in bench/src/report.rs. An operation is an input with its patch.
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { startMeter } from "./kernel.mjs";
import { Player } from "./player.mjs";

const ROOM_SIZE = 10;
/**
 * Time between two inputs of a player. It is 1 % less than a tick, so in 5 s the inputs of each player meet
 * every phase of the tick, and the percentiles do not depend on when the rooms opened.
 */
const INPUT_PERIOD_MS = 49.5;
/** A prime. Players send in the order of its multiples, so successive inputs are for different rooms. */
const STRIDE = 7919;
/** Time after which an input that no patch shows is lost. */
const PATIENCE_MS = 3000;

const { values: options } = parseArgs({
  options: {
    // Addresses of the servers, and the processes whose processor time counts.
    target: { type: "string", multiple: true, default: [] },
    pid: { type: "string", multiple: true, default: [] },
    // Processes whose children count too, such as a database server.
    parent: { type: "string", multiple: true, default: [] },
    // Players log in, and join this service instead of `Arena`.
    service: { type: "string" },
    // A node will crash, so rooms may miss inputs.
    crash: { type: "boolean", default: false },
    // Players take the targets in turn. Without this option, those of a room have the same one.
    "round-robin": { type: "boolean", default: false },
    colyseus: { type: "boolean", default: false },
    rooms: { type: "string", default: "30" },
    "warm-up-ms": { type: "string", default: "3000" },
  },
});

/** Microseconds of processor time that the servers use in a second without players. */
async function measureIdle() {
  // Nodes that have just started still connect to each other.
  await sleep(500);
  const read = startMeter(options.pid, options.parent);
  await sleep(1000);
  return read().cpuUs;
}

/** Joins one player after the other, so the ticks of the rooms have different phases. */
async function joinAll() {
  const client = await import(options.colyseus ? "../peers/colyseus-server/client.mjs" : "./client.mjs");
  const join = options.service ? client.joinAsUser(options.service) : client.join;
  const players = [];
  for (let index = 0; index < Number(options.rooms) * ROOM_SIZE; index += 1) {
    const room = Math.floor(index / ROOM_SIZE);
    const target = options.target[(options["round-robin"] ? index : room) % options.target.length];
    const player = new Player();
    player.send = await join(`ws://${target}`, String(room), player);
    players.push(player);
  }
  return players;
}

/**
 * Sends inputs, spread evenly over their period, until the returned timer is cleared.
 * @param {Player[]} players
 */
function play(players) {
  const begin = performance.now();
  let sent = 0;
  return setInterval(() => {
    const due = ((performance.now() - begin) / INPUT_PERIOD_MS) * players.length;
    for (; sent < due; sent += 1) players[(sent * STRIDE) % players.length].steer();
  }, 1);
}

/**
 * The median and the 99th percentile.
 * @param {number[]} values
 */
function percentiles(values) {
  const sorted = Float64Array.from(values).sort();
  return [0.5, 0.99].map((share) => sorted[Math.ceil(share * sorted.length) - 1]);
}

const idle_cpu_us_per_s = await measureIdle();
const players = await joinAll();
/** @param {(player: Player) => number} count */
const total = (count) => players.reduce((sum, player) => sum + count(player), 0);

const timer = play(players);
await sleep(Number(options["warm-up-ms"]));
const meters = [startMeter(options.pid, options.parent), startMeter(["self"])];
const begin = performance.now();
for (const player of players) player.beginMeasurement();
console.log("measuring");
await once(process.stdin, "readable");

clearInterval(timer);
const end = performance.now();
const patches = total((player) => player.patches);
const [servers, load] = meters.map((read) => read());
while (total((player) => player.missing) > 0 && performance.now() < end + PATIENCE_MS) await sleep(10);

const delays = players.flatMap((player) => player.delaysMs);
const [p50_us, p99_us] = percentiles(delays).map((ms) => ms * 1000);
const [pause_p50_ms, pause_p99_ms] = percentiles(players.map((player) => player.longestPauseMs));
const report = {
  server_cpu_us_per_op: servers.cpuUs / delays.length,
  client_cpu_us_per_op: load.cpuUs / delays.length,
  idle_cpu_us_per_s,
  switches_per_op: servers.switches / delays.length,
  rate: (patches * 1000) / (end - begin),
  p50_us,
  p99_us,
  pause_p50_ms,
  pause_p99_ms,
  undone_max_ms: Math.max(...players.map((player) => player.undoneMs)),
  lost: total((player) => player.missing),
  wrong: options.crash ? 0 : total((player) => player.gaps),
  failed: total((player) => Number(player.hasFailed)),
};
process.stdout.write(`${JSON.stringify(report)}\n`, () => process.exit());
