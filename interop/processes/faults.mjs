// faults.mjs: the scenario `faults`. Each case starts the cluster of roles.mjs, and breaks nodes or links while the clients of callers.mjs send requests.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Callers } from "./callers.mjs";
import { ALL, BACKENDS, GATES, Roles, VOTERS } from "./roles.mjs";
import { eventually } from "./wait.mjs";

/** @import { Rules } from "./callers.mjs" */

/** @typedef {Rules & { claim: string, happen: (nodes: Roles) => Promise<unknown>, needsNamespaces?: boolean }} Case */

/** The minimum length of a case, which leaves time for late effects such as an expired lease. */
const CASE_MS = 15_000;
/** The minimum time until a killed node restarts. */
const DOWN_MS = 3000;
/** The length of a freeze or of packet loss: longer than the link timeout plus the time that a backend waits for a gate. */
const OUTAGE_MS = 5000;
/** The pause before the first fault, and after each. */
const REST_MS = 1000;
/** The deadline for a graceful stop, whose own timeout is 10 s. */
const STOP_MS = 20_000;
/** The deadline for nodes to forget the sessions of a lost gate, or of clients that have left. */
const FORGET_MS = 10_000;

/** A node's own sessions, those of them that backends know, and its copies of other gates' sessions. */
const SESSION_METRICS = ["dunlin_sessions", "dunlin_travellers", "dunlin_visitors"];

/** @type {Record<string, Case>} */
export const CASES = {
  "kill-leader": {
    claim: "a killed leader is replaced, and no request fails",
    happen: (nodes) => nodes.leader().then((leader) => kill(nodes, leader.name, () => nodes.leader(leader))),
  },
  "kill-follower": {
    claim: "no request fails when each follower is killed",
    async happen(nodes) {
      for (const name of await followers(nodes)) await kill(nodes, name);
    },
  },
  "kill-gate": {
    claim: "backends end the sessions of each killed gate, and its clients use the others",
    mayReject: true,
    async happen(nodes) {
      for (const name of GATES) await kill(nodes, name, expectGateLost(nodes));
    },
  },
  "kill-backend": {
    claim: "requests get a response or a 503 when each backend is killed",
    mayReject: true,
    async happen(nodes) {
      for (const name of BACKENDS) await kill(nodes, name);
    },
  },
  "freeze-leader": {
    claim: "a frozen leader is replaced, and no request fails",
    happen: (nodes) => nodes.leader().then((leader) => freeze(nodes, leader.name, () => nodes.leader(leader))),
  },
  "freeze-follower": {
    claim: "no request fails while a follower is frozen",
    happen: (nodes) => followers(nodes).then(([name]) => freeze(nodes, name)),
  },
  "freeze-gate": {
    claim: "backends end the sessions of a frozen gate, and its clients are served when it thaws",
    mayReject: true,
    happen: (nodes) => freeze(nodes, GATES[0], expectGateLost(nodes)),
  },
  "freeze-backend": {
    claim: "requests get a response or a 503 while a backend is frozen",
    mayReject: true,
    happen: (nodes) => freeze(nodes, BACKENDS[0]),
  },
  "one-way": {
    claim: "requests get a response or a 503 while packets between a gate and a backend are lost in either direction",
    mayReject: true,
    needsNamespaces: true,
    async happen(nodes) {
      for (const [from, to] of [[GATES[0], BACKENDS[0]], [BACKENDS[0], GATES[0]]]) {
        const restore = nodes.dropPackets(from, to);
        await sleep(OUTAGE_MS);
        restore();
        await sleep(2 * REST_MS);
      }
    },
  },
  rolling: { claim: "a rolling restart ends each node with 0, and no request is rejected", happen: (nodes) => restart(nodes, ALL) },
  resume: { claim: "clients that resume lose nothing when each gate restarts", resumes: true, happen: (nodes) => restart(nodes, GATES) },
};

/** @param {Roles} nodes */
async function followers(nodes) {
  const leader = await nodes.leader();
  return VOTERS.filter((name) => name !== leader.name);
}

/** Kills a node, and starts it again. @param {Roles} nodes @param {string} name @param {() => Promise<unknown>} [meanwhile] */
async function kill(nodes, name, meanwhile) {
  nodes.signal(name, "SIGKILL");
  await Promise.all([nodes.process(name).ended, meanwhile?.(), sleep(DOWN_MS)]);
  await nodes.start(name);
  await sleep(REST_MS);
}

/** @param {Roles} nodes @param {string} name @param {() => Promise<unknown>} [meanwhile] */
async function freeze(nodes, name, meanwhile) {
  nodes.signal(name, "SIGSTOP");
  await Promise.all([meanwhile?.(), sleep(OUTAGE_MS)]);
  nodes.signal(name, "SIGCONT");
}

/** Restarts nodes gracefully, one after another. @param {Roles} nodes @param {string[]} names */
async function restart(nodes, names) {
  for (const name of names) {
    nodes.signal(name, "SIGTERM");
    const code = await Promise.race([nodes.process(name).ended, sleep(STOP_MS, null)]);
    assert(code === 0, code === null ? `${name} does not stop` : `${name} has ended with ${code}`);
    await nodes.start(name);
    await sleep(REST_MS);
  }
}

/** Returns a function that waits until each backend has closed further sessions with `CloseReason::GateLost`. @param {Roles} nodes */
function expectGateLost(nodes) {
  /** @param {string} name */
  const count = (name) => nodes.logOf(name).split("session closed: gate lost").length;
  const before = BACKENDS.map(count);
  const check = () => BACKENDS.forEach((name, index) => assert(count(name) > before[index], `${name} keeps the sessions of a lost gate`));
  return () => eventually(check, FORGET_MS);
}

/** Waits until no node knows a session. @param {Roles} nodes */
function expectNoSessions(nodes) {
  return eventually(async () => {
    for (const name of ALL) {
      const read = await nodes.metrics(name);
      for (const metric of SESSION_METRICS) assert(read(metric) === 0, `${name} leaks sessions: ${metric} is ${read(metric)}`);
    }
  }, FORGET_MS);
}

/** Runs one case. Returns whether its claim holds. @param {string} logs @param {string} name @param {string} program @param {number} clientCount */
export async function runCase(logs, name, program, clientCount) {
  const { claim, happen, needsNamespaces = false, ...rules } = CASES[name];
  const [nodes, began] = [new Roles(program, join(logs, "faults", name), needsNamespaces), performance.now()];
  let callers;
  try {
    await Promise.all(ALL.map((node) => nodes.start(node)));
    callers = new Callers(GATES.map((gate) => nodes.address(gate)), clientCount, rules);
    await callers.served();
    await Promise.all([sleep(REST_MS).then(() => happen(nodes)), sleep(CASE_MS)]);
    await callers.served();
    await callers.close();
    const { violations, counts, stallMs } = callers;
    assert(violations.length === 0, `${violations.length} violations, first ${violations[0]}`);
    assert(!rules.resumes || counts.resumed > 0, "no session was resumed");
    await expectNoSessions(nodes);
    const figures = Object.entries(counts).flatMap(([what, count]) => (count > 0 ? `${count} ${what}` : []));
    console.log(`ok      faults, ${name}: ${claim} (${figures.join(", ")}, longest stall ${Math.round(stallMs)} ms, ${Math.round((performance.now() - began) / 1000)} s)`);
    return true;
  } catch (error) {
    const file = join(nodes.logs, "violations.json");
    writeFileSync(file, JSON.stringify(callers?.violations ?? [], null, 1));
    console.log(`FAILED  faults, ${name}: ${claim}: ${error instanceof Error ? error.message : error}\n        see ${file}, and the logs beside it`);
    return false;
  } finally {
    await Promise.all([callers?.close(), nodes.close()]);
  }
}
