// Measures the pause of patches while a player switches to the node of its room, and prints a report as JSON.
//
// A player switches only once, so players come in waves: a percentile needs more of them than fit at a time.
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { joinRoom } from "./client.mjs";
import { delayed, roundRobin } from "./network.mjs";
import { INPUT_PERIOD_MS, PATIENCE_MS, Player, ROOM_SIZE, percentiles } from "./player.mjs";

const ROUND_TRIP_MS = 50;
/** Time over which the players of a wave arrive. */
const ARRIVAL_MS = 500;
/** Time for which a player stays. Nearly all have switched by then. */
const PLAY_MS = 3000;
/** Pauses count if they end after the start of a switch, and begin less than this after it. */
const WINDOW_MS = 500;

const { values: options } = parseArgs({
  options: {
    target: { type: "string", multiple: true, default: [] },
    rooms: { type: "string", default: "8" },
    waves: { type: "string", default: "6" },
  },
});

const targets = await Promise.all(options.target.map((target) => delayed(target, ROUND_TRIP_MS)));
const Balanced = roundRobin(targets);
/** The longest pause of each switch. @type {number[]} */
const pauses = [];
const counts = { probes: 0, lost: 0, wrong: 0, failed: 0 };

/** Waits for a condition, but not for longer than a lost input takes. @param {() => boolean} isSo */
async function until(isSo) {
  const deadline = performance.now() + PATIENCE_MS;
  while (!isSo() && performance.now() < deadline) await sleep(10);
}

/** The longest pause around a switch that begins now. @param {Player} player */
async function measureSwitch(player) {
  player.beginMeasurement();
  await sleep(WINDOW_MS);
  // A pause is known only when it has ended.
  const { patches } = player;
  await until(() => player.patches > patches);
  return player.patches > patches ? player.longestPauseMs : PATIENCE_MS;
}

/** One player, from its arrival until it leaves. @param {string} room */
async function play(room) {
  const player = new Player();
  /** @type {Promise<number> | undefined} */
  let pause;
  class Watched extends Balanced {
    /** @param {string} address */
    constructor(address) {
      super(address);
      this.isProbe = address.includes("dunlin_gate=");
      counts.probes += Number(this.isProbe);
    }

    /** The first packet on a probe is the handshake of a switch. @param {Parameters<WebSocket["send"]>[0]} data */
    send(data) {
      if (this.isProbe) pause ??= measureSwitch(player);
      super.send(data);
    }
  }
  await sleep(Math.random() * ARRIVAL_MS);
  player.send = await joinRoom("Arena")(`ws://${targets[0]}`, room, player, { WebSocket: Watched });
  const timer = setInterval(() => player.steer(), INPUT_PERIOD_MS);
  await sleep(PLAY_MS);
  clearInterval(timer);
  await until(() => player.missing === 0);
  if (pause) pauses.push(await pause);
  counts.lost += player.missing;
  counts.wrong += player.gaps;
  counts.failed += Number(player.hasFailed);
  player.leave();
}

for (let wave = 0; wave < Number(options.waves); wave += 1) {
  const length = Number(options.rooms) * ROOM_SIZE;
  await Promise.all(Array.from({ length }, (_, index) => play(`${wave}-${Math.floor(index / ROOM_SIZE)}`)));
}
if (pauses.length === 0) throw new Error("no player has switched");
const [pause_p50_ms, pause_p99_ms] = percentiles(pauses);
const { probes, ...faults } = counts;
const switched = pauses.length;
const report = { pause_p50_ms, pause_p99_ms, switched, probes_per_switch: probes / switched, ...faults };
process.stdout.write(`${JSON.stringify(report)}\n`, () => process.exit());
