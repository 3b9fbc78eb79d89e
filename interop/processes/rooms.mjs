// rooms.mjs: fills rooms with visitors, lets them act during an event, and checks what they have seen.
import assert from "node:assert/strict";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { NODES } from "./deployment.mjs";
import { Visitor } from "./visitor.mjs";
import { eventually } from "./wait.mjs";

/** @import { Deployment } from "./deployment.mjs" */
/** @import { Event } from "./events.mjs" */
/** @import { Workload } from "./workloads.mjs" */

/** The mean pause between two calls of all visitors together. */
const PAUSE_MS = 12.5;
/** Time for which visitors act before and after an event. */
const MARGIN_MS = 500;

/**
 * Fills each room with three visitors. The balancer passes consecutive connections to different nodes.
 * Only those of the later half of the rooms gather, so the game runs with both local and remote members.
 * @param {string} url
 * @param {Workload} workload
 * @param {{ roomCount?: number, isSpread?: boolean }} scenario
 */
export async function fillRooms(url, workload, { roomCount = 4, isSpread = false }) {
  /** @type {Visitor[][]} */
  const rooms = [];
  for (const room of Array.from({ length: roomCount }, (_, index) => `pond${index}`)) {
    const members = [];
    const gather = !isSpread && rooms.length >= roomCount / 2;
    for (const number of NODES) {
      const visitor = new Visitor(url, workload, room, `${room}-${number}`, gather);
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
export async function act(event, deployment, workload, visitors) {
  if (event.isQuiet) return event.happen(deployment, visitors, workload);
  const over = new AbortController();
  const aborted = once(over.signal, "abort");
  const acting = visitors.map(async (visitor) => {
    while (!over.signal.aborted) {
      await workload.act(visitor).catch((error) => visitor.note("failed call", `${error.code}: ${error.message}`));
      await Promise.race([sleep(Math.random() * 2 * PAUSE_MS * visitors.length), aborted]);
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
export async function check(event, workload, rooms) {
  const allowed = (workload.logsInByHandler && event.allowsWithoutStore) || event.allows;
  const checkNotices = () => {
    for (const { name, record } of rooms.flat()) {
      const entry = record.find(({ notice }) => notice && !allowed?.includes(notice));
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

/**
 * Forgets what was checked. Returns the number of calls.
 * @param {Workload} workload
 * @param {Visitor[][]} rooms
 */
export function forget(workload, rooms) {
  const calls = rooms.reduce((sum, members) => sum + workload.end(members), 0);
  for (const visitor of rooms.flat()) visitor.record = [];
  return calls;
}
