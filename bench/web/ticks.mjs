// A thread that records when a room's ticks arrive, so that the load's own work doesn't delay their reading.
import { parentPort, workerData } from "node:worker_threads";

import { connect } from "../../clients/web/dunlin.js";

const PERIOD_MS = 50;
/** Among this many ticks, one is taken to be on time. */
const WINDOW_LEN = 20;

/** @type {number[]} */
let arrivals = [];
const client = await connect(`ws://${workerData}`).ready();
client.on("tick", () => arrivals.push(performance.now()));
await client.request("Clock.join", "clock");

/** Returns how late each tick was. A skipped tick shifts all later ones, so each is compared only with those. */
function delaysUs() {
  const offsets = arrivals.map((time, index) => time - index * PERIOD_MS);
  return offsets.map((offset, index) => (offset - Math.min(...offsets.slice(index, index + WINDOW_LEN))) * 1000);
}

// Each message returns the delays since the previous one.
parentPort?.on("message", () => {
  parentPort?.postMessage(delaysUs());
  arrivals = [];
});
parentPort?.postMessage([]);
