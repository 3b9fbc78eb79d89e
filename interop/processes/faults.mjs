// faults.mjs: the scenario `faults`. Each case starts a cluster of sequence_node.rs, and breaks nodes or links while the clients of callers.mjs send requests.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Callers } from "./callers.mjs";
import { ADMIN_TOKEN, Launcher } from "./launcher.mjs";
import { dropPackets } from "./network.mjs";
import { eventually } from "./wait.mjs";

/** @import { Rules } from "./callers.mjs" */
/** @import { Node } from "./launcher.mjs" */

/** @typedef {Rules & { claim: string, happen: (nodes: Launcher) => Promise<unknown>, needsNamespaces?: boolean }} Case */

const VOTERS = ["voter-1", "voter-2", "voter-3"];
const GATES = ["gate-1", "gate-2", "gate-3"];
const BACKENDS = ["backend-1", "backend-2"];
const ALL = [...VOTERS, ...GATES, ...BACKENDS];

/** The deadline for an election. */
const ELECTION_MS = 30_000;
/** The minimum length of a case, which leaves time for late effects such as an expired lease. */
const CASE_MS = 15_000;
/** The minimum time until a killed node restarts. */
const DOWN_MS = 3000;
/** The length of a freeze or of packet loss: longer than the link timeout plus the time that a backend waits for a gate. */
const OUTAGE_MS = 5000;
/** The pause before the first fault, and after each. */
const REST_MS = 1000;
/** The deadline for a graceful stop, whose own timeout is 20 s. */
const STOP_MS = 30_000;
/** The exit code of a shutdown that has caused a gap. */
const UNCLEAN = 6;
/** The deadline for nodes to forget the sessions of a lost gate, or of clients that have left. */
const FORGET_MS = 10_000;

/** A node's own sessions, those of them that backends know, and its copies of other gates' sessions. */
const SESSION_METRICS = ["dunlin_sessions", "dunlin_travellers", "dunlin_visitors"];

/** @type {Record<string, Case>} */
export const CASES = {
  "kill-leader": {
    claim: "a killed leader is replaced, and no request fails",
    happen: (nodes) => findLeader(nodes).then((leader) => kill(nodes, leader.name, () => findLeader(nodes, leader))),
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
    happen: (nodes) => findLeader(nodes).then((leader) => freeze(nodes, leader.name, () => findLeader(nodes, leader))),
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
        const restore = dropPackets(nodes.process(from).child, nodes.hostOf(to).address);
        await sleep(OUTAGE_MS);
        restore();
        await sleep(2 * REST_MS);
      }
    },
  },
  rolling: {
    claim: "a rolling restart rejects no request, and only the backends report a loss",
    async happen(nodes) {
      await restart(nodes, [...VOTERS, ...GATES]);
      for (const name of BACKENDS) await restartBackend(nodes, name);
    },
  },
  resume: { claim: "clients that resume lose nothing when each gate restarts", resumes: true, happen: (nodes) => restart(nodes, GATES) },
};

/** Gives each node a single role. @param {Launcher} nodes @param {string} name @returns {Node} */
function describe(nodes, name) {
  const settings = {
    "node.name": name,
    "admin.token_file": "token",
    ...Object.fromEntries(VOTERS.map((voter, index) => [`cluster.voters.${index + 1}`, `http://${nodes.address(voter, "cluster")}`])),
    ...(VOTERS.includes(name) && { "cluster.voter.id": VOTERS.indexOf(name) + 1, "cluster.voter.dir": name }),
    ...(GATES.includes(name) && { "clients.listen": nodes.address(name, "clients"), "clients.accepts_per_second_max": "none" }),
    "node.services": BACKENDS.includes(name) ? "Sequence" : "",
  };
  return { listeners: ["cluster", "admin"], settings };
}

/** Waits until a voter other than the previous leader leads in a later term. @param {Launcher} nodes */
function findLeader(nodes, previous = { name: "", term: 0 }) {
  return eventually(async () => {
    for (const name of VOTERS.filter((voter) => voter !== previous.name)) {
      const read = await nodes.metrics([name], { isStrict: true });
      const [term] = read("dunlin_raft_term");
      if (read("dunlin_raft_is_leader")[0] === 1 && term > previous.term) return { name, term };
    }
    assert.fail(`no voter leads after term ${previous.term}`);
  }, ELECTION_MS);
}

/** @param {Launcher} nodes */
async function followers(nodes) {
  const leader = await findLeader(nodes);
  return VOTERS.filter((name) => name !== leader.name);
}

/** Kills a node, and starts it again. @param {Launcher} nodes @param {string} name @param {() => Promise<unknown>} [meanwhile] */
async function kill(nodes, name, meanwhile) {
  await Promise.all([nodes.end(name, "SIGKILL"), meanwhile?.(), sleep(DOWN_MS)]);
  await nodes.start(name);
  await sleep(REST_MS);
}

/** @param {Launcher} nodes @param {string} name @param {() => Promise<unknown>} [meanwhile] */
async function freeze(nodes, name, meanwhile) {
  nodes.signal(name, "SIGSTOP");
  await Promise.all([meanwhile?.(), sleep(OUTAGE_MS)]);
  nodes.signal(name, "SIGCONT");
}

/** Restarts nodes gracefully, one after another. @param {Launcher} nodes @param {string[]} names */
function restart(nodes, names) {
  return nodes.restart(names, () => sleep(REST_MS), STOP_MS);
}

/** The sessions' state on a backend can't move, so its shutdown causes gaps. @param {Launcher} nodes @param {string} name */
async function restartBackend(nodes, name) {
  assert.equal(await nodes.end(name, "SIGTERM", STOP_MS), UNCLEAN, `${name} doesn't report its sessions' gaps`);
  await nodes.start(name);
  await sleep(REST_MS);
}

/** Returns a function that waits until each backend has closed further sessions with `CloseReason::GateLost`. @param {Launcher} nodes */
function expectGateLost(nodes) {
  /** @param {string} name */
  const count = (name) => nodes.log(name).split("session closed: gate lost").length;
  const before = BACKENDS.map(count);
  const check = () => BACKENDS.forEach((name, index) => assert(count(name) > before[index], `${name} keeps the sessions of a lost gate`));
  return () => eventually(check, FORGET_MS);
}

/** Waits until no node knows a session. @param {Launcher} nodes */
function expectNoSessions(nodes) {
  return eventually(async () => {
    for (const name of ALL) {
      const read = await nodes.metrics([name], { isStrict: true });
      for (const metric of SESSION_METRICS) assert(read(metric)[0] === 0, `${name} leaks sessions: ${metric} is ${read(metric)}`);
    }
  }, FORGET_MS);
}

/** Runs one case. Returns whether its claim holds. @param {string} logs @param {string} name @param {string} program @param {number} clientCount */
export async function runCase(logs, name, program, clientCount) {
  const { claim, happen, needsNamespaces = false, ...rules } = CASES[name];
  const nodes = new Launcher("sequence", program, join(logs, "faults", name), { isTemporary: true });
  nodes.hasNamespaces = needsNamespaces;
  nodes.describe = (id) => describe(nodes, String(id));
  writeFileSync(join(nodes.folder, "token"), ADMIN_TOKEN, { mode: 0o600 });
  const began = performance.now();
  let callers;
  try {
    await nodes.start(...ALL);
    callers = new Callers(GATES.map((gate) => nodes.hostOf(gate).address), clientCount, rules);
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
