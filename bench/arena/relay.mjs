// Measures how long a lone message takes through an otherwise idle room to another member, and prints that
// as JSON.
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { startMeter } from "./kernel.mjs";
import { PATIENCE_MS, percentiles } from "./player.mjs";

/** The time between two messages: one frame of a game, which is longer than any batch waits. */
const PERIOD_MS = 16;

const { values: options } = parseArgs({
  options: {
    target: { type: "string" },
    pid: { type: "string", multiple: true, default: [] },
    colyseus: { type: "boolean", default: false },
    messages: { type: "string", default: "200" },
  },
});

/** @type {{ joinChat: import("./chat.mjs").JoinChat }} */
const { joinChat } = await import(options.colyseus ? "../peers/colyseus-server/client.mjs" : "./client.mjs");

/** When each message was sent. @type {number[]} */
const sentAt = [];
/** @type {number[]} */
const delaysUs = [];
let wrong = 0;

const url = `ws://${options.target}`;
const speaker = await joinChat(url, "relay", () => (wrong += 1));
await joinChat(url, "relay", ({ number }) => {
  if (number !== delaysUs.length) wrong += 1;
  delaysUs.push((performance.now() - sentAt[number]) * 1000);
});

/** Sends messages, and waits for the last one. @param {number} count */
async function speak(count) {
  for (let index = 0; index < count; index += 1) {
    const number = sentAt.length;
    sentAt.push(performance.now());
    speaker.say({ number, text: "hello" });
    await sleep(PERIOD_MS);
  }

  const deadline = performance.now() + PATIENCE_MS;
  while (delaysUs.length < sentAt.length && performance.now() < deadline) await sleep(PERIOD_MS);
}

const messages = Number(options.messages);
await speak(messages / 4);

const readMeter = startMeter(options.pid);
await speak(messages);
const [p50_us, p99_us] = percentiles(delaysUs.slice(-messages));
const report = {
  server_cpu_us_per_op: readMeter().cpuUs / messages,
  p50_us,
  p99_us,
  lost: Math.max(0, sentAt.length - delaysUs.length),
  wrong,
};
process.stdout.write(`${JSON.stringify(report)}\n`, () => process.exit());
