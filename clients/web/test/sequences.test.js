// Runs all short sequences of events against the real client, from each phase of its connection.
// testing/sequences/world.js has the rules. DUNLIN_SEQUENCE_LENGTH=4 searches about 13 times as long.
import assert from "node:assert/strict";
import { test } from "node:test";

import { EVENTS, PREPARATIONS } from "../testing/sequences/events.js";
import { World, settle } from "../testing/sequences/world.js";

const LENGTH = Number(process.env.DUNLIN_SEQUENCE_LENGTH ?? 3);

const RECONNECTS = { reconnect: { attempts: 2 }, resume: false };
const RESUMES = {};
const STORES = { ...RESUMES, hasStore: true };
const LOGS_IN = { ...RESUMES, hasSlowLogin: true };

const IN_ROOM = ["admit", "stay", "respond"];
const PROBING = [...IN_ROOM, "timer", "invite", "timer", "timer", "respond"];
const RENEWING = ["login", "admit", "announce the expiry", "timer", "timer"];
const DRAINING = ["admit", "request", "stop", "request", "timer"];
const RESTORING = ["admit", "cache page", "use the session in another page", "restore page"];

const STARTS = {
  "connecting": { setup: LOGS_IN, events: [] },
  "connected, without reconnects": { setup: { reconnect: false }, events: ["admit", "request"] },
  "connected, without a session": { setup: RECONNECTS, events: [...IN_ROOM, "request"] },
  "connected": { setup: STORES, events: [...IN_ROOM, "set a pace", "request"] },
  "checking": { setup: RESUMES, events: ["admit", "check", "lose"] },
  "renewing": { setup: LOGS_IN, events: RENEWING },
  "waiting for its renewal": { setup: LOGS_IN, events: [...RENEWING, "login", "request"] },
  "waiting": { setup: LOGS_IN, events: ["login", ...IN_ROOM, "request", "lose"] },
  "resuming": { setup: STORES, events: [...IN_ROOM, "request", "lose", "request", "notify", "timer"] },
  "logging in to resume": { setup: LOGS_IN, events: ["login", "admit", "lose", "request", "notify", "timer"] },
  "logging in to switch": { setup: LOGS_IN, events: ["login", ...PROBING, "find the gate"] },
  "logging in while draining": { setup: LOGS_IN, events: ["login", ...DRAINING] },
  "moving": { setup: RESUMES, events: ["admit", "request", "hand over", "timer", "timer"] },
  "draining": { setup: RECONNECTS, events: DRAINING },
  "probing": { setup: RESUMES, events: [...PROBING, "find the gate"] },
  "switching": { setup: STORES, events: [...PROBING, "find the gate", "request", "respond", "request"] },
  "cached": { setup: STORES, events: [...IN_ROOM, "request", "cache page"] },
  "restoring": { setup: STORES, events: RESTORING },
};

// Stack traces would take much of the time.
Error.stackTraceLimit = 0;

/** Plays the events and closes the client. Returns the world, and the events that could have followed. */
async function play(setup, names) {
  const world = new World(setup);
  try {
    for (const name of names) {
      const action = (EVENTS[name] ?? PREPARATIONS[name])(world);
      assert.ok(action, `"${name}" can't happen`);
      world.history.push(`> ${name}`);
      action();
      await settle();
      world.check();
    }

    const next = Object.keys(EVENTS).filter((name) => EVENTS[name](world) !== null);
    await world.finish();
    return { world, next };
  } catch (error) {
    world.fail(String(error));
    return { world, next: [] };
  } finally {
    world.restoreGlobals();
  }
}

async function assertKeepsRules(setup, names) {
  const { world } = await play(setup, names);
  assert.deepEqual(world.faults, [], world.history.join("\n"));
}

test("a check that outlives its connection sends no heartbeat before the next handshake", () =>
  assertKeepsRules(RESUMES, ["admit", "check", "lose", "check", "timer"]));

test("a second notice that the gate stops leaves no timer behind", () =>
  assertKeepsRules(RESUMES, ["admit", "hand over", "stop"]));

test("a client that closes while its page is being cached stays closed", () =>
  assertKeepsRules(STORES, ["admit", "close in a listener", "cache page"]));

test("a client that closes in a listener of $session.gap reports no gap", () =>
  assertKeepsRules(RESUMES, ["admit", "close in a listener", "gap"]));

test("a login that completes after the close is not reported", () =>
  assertKeepsRules(LOGS_IN, ["close", "login"]));

test("a client that closes as it starts connecting fetches no login", () =>
  assertKeepsRules(LOGS_IN, ["failed login", "close in a listener", "timer"]));

test("a check doesn't strand a restored page that waits for its session", () =>
  assertKeepsRules(STORES, [...RESTORING, "check"]));

test("a renewal whose response closes the client is not reported", () =>
  assertKeepsRules(LOGS_IN, [...RENEWING, "login", "stop", "close in a listener", "respond"]));

test("a stay on a closed client doesn't report that it's entering", () =>
  assertKeepsRules(RESUMES, ["close", "stay"]));

for (const [start, { setup, events }] of Object.entries(STARTS)) {
  test(`no ${LENGTH} events break a rule of a client that is ${start}`, async (context) => {
    // The search is breadth-first, so it reports the shortest sequence for each fault.
    const sequences = [[]];
    const reports = new Map();
    for (const sequence of sequences) {
      const { world, next } = await play(setup, [...events, ...sequence]);
      const [fault] = world.faults;
      if (fault === undefined) {
        if (sequence.length < LENGTH) sequences.push(...next.map((name) => [...sequence, name]));
      } else if (!reports.has(fault)) {
        reports.set(fault, `${fault} <- ${sequence.join(", ")}\n${world.history.join("\n")}`);
      }
    }

    context.diagnostic(`${sequences.length} sequences`);
    assert.ok(reports.size === 0, Array.from(reports.values()).join("\n\n"));
  });
}
