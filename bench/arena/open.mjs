// Opens rooms that import zod, one after the other, and prints what each costs as JSON. Each room has one
// member, whose connection counts toward its CPU time and memory.
import { parseArgs } from "node:util";

import { residentBytes, startMeter } from "./kernel.mjs";
import { percentiles } from "./player.mjs";

const { values: options } = parseArgs({
  options: {
    target: { type: "string" },
    pid: { type: "string", multiple: true, default: [] },
    colyseus: { type: "boolean", default: false },
    rooms: { type: "string", default: "1000" },
  },
});

/** @type {{ joinChat: import("./chat.mjs").JoinChat }} */
const { joinChat } = await import(options.colyseus ? "../peers/colyseus-server/client.mjs" : "./client.mjs");

/**
 * Returns the time that each room took to open, in microseconds.
 * @param {string} prefix
 * @param {number} count
 */
async function openRooms(prefix, count) {
  const timesUs = [];
  for (let room = 0; room < count; room += 1) {
    const { joinMs } = await joinChat(`ws://${options.target}`, `${prefix}-${room}`, () => {});
    timesUs.push(joinMs * 1000);
  }
  return timesUs;
}

const rooms = Number(options.rooms);
await openRooms("warm-up", rooms / 10);

const server_bytes = residentBytes(options.pid);
const readMeter = startMeter(options.pid);
const [p50_us, p99_us] = percentiles(await openRooms("measured", rooms));
const report = {
  server_cpu_us_per_op: readMeter().cpuUs / rooms,
  p50_us,
  p99_us,
  server_bytes,
  bytes_per_room: (residentBytes(options.pid) - server_bytes) / rooms,
};
process.stdout.write(`${JSON.stringify(report)}\n`, () => process.exit());
