// liveness.mjs: the `liveness` scenario. Each cell starts equal nodes of sequence_node.rs on one kind of
// registry, and applies one fault while the clients of players.mjs use rooms. ledger.mjs has the rules for rooms.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { ETCD_PORTS, startEtcd } from "./etcd.mjs";
import { ADMIN_TOKEN, Launcher, PORTS } from "./launcher.mjs";
import { Firewall, GATEWAY } from "./network.mjs";
import { Players } from "./players.mjs";
import { startPostgres } from "./postgres.mjs";
import { eventually } from "./wait.mjs";

/** @import { Member } from "./etcd.mjs" */
/** @import { Ledger } from "./ledger.mjs" */

/**
 * @typedef {object} Cell
 * @property {string} claim
 * @property {(trial: Trial) => Promise<unknown>} happen
 * @property {Ledger["service"][]} [mayLose] the rooms that may lose unsaved changes if a failed node hosts them
 * @property {number} [nodeCount] the size of the cluster, if it is less than three
 * @property {boolean} [keepsNodes] whether no node may be removed, or counted as crashed
 * @property {boolean} [isInvisible] whether all nodes must stay ready, and clients must notice nothing
 * @property {boolean} [hasSeparateVoters] whether voters are additional processes, so that they can fail alone
 * @property {"leader" | "follower"} [firstMember] the etcd member that nodes try first, in a cell for etcd only
 */

export const REGISTRIES = ["voters", "postgres", "etcd"];
const NODES = ["node-1", "node-2", "node-3"];
const VOTERS = ["voter-1", "voter-2", "voter-3"];
const POSTGRES_PORT = 5432;
/** All connections of a node, except those of clients and health checks. */
const INTERNAL = { ports: [PORTS.cluster, POSTGRES_PORT, ...ETCD_PORTS] };

/** The default `lease_ttl`. */
const LEASE_MS = 5000;
/** Added to a promised time, for polling and unoptimized builds. */
const MARGIN_MS = 1000;
/** The default `drain_window`, over which a node may spread its disconnects. */
const DRAIN_MS = 5000;
/** The time that the manual asks platforms to allow for a stop. */
const STOP_MS = 30_000;

/** @type {Record<string, Cell>} */
const CELLS = {
  "reset-one": {
    claim: "a node whose connections are reset and refused for 1.5 s, and later for 2.5 s, keeps its rooms in memory",
    mayLose: ["Saved"],
    async happen(trial) {
      await trial.refuse(trial.victim, 1500);
      await Promise.all([trial.players.served(), sleep(LEASE_MS)]);
      await trial.refuse(trial.victim, 2500);
    },
  },
  "reset-all": {
    claim: "after a reset of all nodes, the one that returns 2 s early removes no node",
    keepsNodes: true,
    happen: (trial) => Promise.all(NODES.map((name) => trial.refuse(name, name === trial.victim ? 500 : 2500))),
  },
  "freeze-and-stop": {
    claim: "a node that stops while another is frozen loses no room, and logs which node it waits for",
    mayLose: ["Memory", "Saved"],
    happen: freezeAndStop,
  },
  "cut-off": {
    claim: "a node that only clients can reach becomes unready, sends them away, and later recovers",
    mayLose: ["Memory", "Saved"],
    happen: cutOff,
  },
  "registry-outage": {
    claim: "clients don't notice that the registry is unreachable for 10 to 12 s",
    keepsNodes: true,
    isInvisible: true,
    hasSeparateVoters: true,
    async happen(trial) {
      // The node that returns first finds the others' leases expired.
      const outage = (/** @type {string} */ name) => sleep(name === trial.victim ? 10_000 : 12_000);
      await Promise.all(NODES.map((name) => trial.firewall(name).drop(trial.registryTraffic, () => outage(name))));
      await trial.registryReturns();
    },
  },
  "frozen-member": {
    claim: "a killed node's saved rooms continue while the first etcd member is frozen",
    firstMember: "follower",
    mayLose: ["Memory", "Saved"],
    async happen(trial) {
      trial.nodes.signal(trial.members[0].name, "SIGSTOP");
      await sleep(3000);
      // Nodes that have just lost their member may wait for the lease. The manual allows one more second to reopen.
      trial.expect((await kill(trial)) <= LEASE_MS + 1000 + MARGIN_MS, "saved rooms were unavailable long after the lease had ended");
    },
  },
  "frozen-leader": {
    claim: "clients don't notice that etcd's leader is frozen for 9 s",
    firstMember: "leader",
    keepsNodes: true,
    isInvisible: true,
    async happen(trial) {
      trial.nodes.signal(trial.members[0].name, "SIGSTOP");
      await sleep(9000);
      trial.nodes.signal(trial.members[0].name, "SIGCONT");
      await trial.registryReturns();
    },
  },
  kill: { claim: "a killed node's saved rooms continue from their last save", mayLose: ["Memory", "Saved"], happen: kill },
  "last-of-two": {
    claim: "a node keeps its rooms and clients when the other one falls silent, and the registry is down for 9 s",
    nodeCount: 2,
    hasSeparateVoters: true,
    mayLose: ["Memory", "Saved"],
    happen: (trial) => survive(trial, async (name) => trial.nodes.signal(name, "SIGSTOP")),
  },
  "last-of-three": {
    claim: "a node keeps its rooms and clients when both others are killed, and the registry is down for 9 s",
    hasSeparateVoters: true,
    mayLose: ["Memory", "Saved"],
    happen: (trial) => survive(trial, (name) => trial.nodes.end(name, "SIGKILL")),
  },
};

/** The names of the cells that apply to a registry. @param {string} registry */
export const cellsOf = (registry) => Object.keys(CELLS).filter((name) => registry === "etcd" || !CELLS[name].firstMember);

/** @param {Trial} trial */
async function freezeAndStop(trial) {
  const { nodes, players, victim, others } = trial;
  // With more rooms, it is more likely that a move needs the frozen node.
  const roomCount = (/** @type {string} */ name) => players.ledgers.filter(({ host }) => host === name).length;
  const [stopping] = others.sort((a, b) => roomCount(b) - roomCount(a));
  const began = performance.now();
  nodes.signal(victim, "SIGSTOP");
  const code = await nodes.end(stopping, "SIGTERM", STOP_MS);
  trial.measure(`exit ${code}`, began);
  nodes.signal(victim, "SIGCONT");
  // The frozen node's clients can't follow their rooms, which can make the shutdown unclean.
  trial.expect(code === 0 || code === 6, `${stopping} exited with ${code}`);
  const line = new RegExp(`waiting for other nodes.* nodes=[^=\\n]*${victim}`);
  trial.expect(line.test(nodes.log(stopping)), `${stopping} did not log that it waits for ${victim}`);
}

/** @param {Trial} trial */
async function cutOff(trial) {
  const { players, victim, others } = trial;
  const isolated = async () => {
    const began = performance.now();
    await eventually(() => assert(!players.ready.has(victim), `${victim} stays ready`), LEASE_MS + 3000 + MARGIN_MS);
    trial.measure("unready", began);
    await eventually(() => assert(players.all.every(({ gate }) => gate !== victim), `${victim} keeps its clients`), DRAIN_MS + MARGIN_MS);
    await players.served();
    trial.measure("all served elsewhere", began);
    await Promise.all(others.map((name) => players.read(name)));
    assert.deepEqual([...players.ready].sort(), others, `the ready nodes are [${[...players.ready]}]`);
  };
  await trial.firewall(victim).drop(INTERNAL, isolated).catch((error) => trial.problems.push(error.message));
}

/** Kills the victim. Returns the time until all its saved rooms have responded from other nodes. @param {Trial} trial */
async function kill(trial) {
  const { nodes, players, victim } = trial;
  const rooms = players.ledgers.filter(({ service, host }) => service === "Saved" && host === victim);
  assert(rooms.length > 0, `${victim} hosts no saved room`);
  await trial.keepMachine(victim);
  const began = performance.now();
  await nodes.end(victim, "SIGKILL");
  await eventually(() => rooms.forEach(({ key, host }) => assert(host !== victim, `${key} does not continue`)));
  return trial.measure("saved rooms continued", began);
}

/**
 * Fails all nodes but one, which loses the registry meanwhile.
 * @param {Trial} trial
 * @param {(name: string) => Promise<unknown>} fail
 */
async function survive(trial, fail) {
  const { nodes, players, victim: survivor, others } = trial;
  trial.dead = others;
  await Promise.all(others.map((name) => trial.keepMachine(name)));

  await trial.firewall(survivor).drop(trial.registryTraffic, async () => {
    await Promise.all(others.map(fail));
    await sleep(9000);
    const since = performance.now() - MARGIN_MS;
    const isServed = players.all.some(({ gate, ledger, servedAt }) => gate === survivor && ledger.host === survivor && servedAt > since);
    trial.expect(isServed, `${survivor} does not serve its own rooms during the outage`);
  });

  // The dead nodes' leases may only now start to expire. Ending a frozen process then releases its clients.
  await sleep(2 * LEASE_MS);
  await Promise.all(others.filter((name) => nodes.serving.has(name)).map((name) => nodes.end(name, "SIGKILL")));
  trial.expect(!players.disruptions.includes(`${survivor} is not ready`), `${survivor} left the load balancer`);
}

/** One run of a cell: its cluster, clients and findings. */
class Trial {
  /** @type {string[]} */
  problems = [];
  /** @type {string[]} */
  times = [];
  /** The node that the fault hits. If the nodes are voters, it is their leader. */
  victim = NODES[0];
  /** The nodes that fail, if the victim must survive. @type {string[] | undefined} */
  dead;
  /** etcd's members, in the order in which nodes try them. @type {Member[]} */
  members = [];
  /** @type {import("./network.mjs").Traffic} */
  registryTraffic = { ports: [POSTGRES_PORT] };

  /** @param {Launcher} nodes @param {Cell} cell */
  constructor(nodes, cell) {
    this.nodes = nodes;
    this.cell = cell;
    this.names = NODES.slice(0, cell.nodeCount);
    this.players = new Players(nodes, this.names);
  }

  get others() {
    return this.names.filter((name) => name !== this.victim);
  }

  /** @param {string} registry */
  async start(registry) {
    const { nodes, cell } = this;
    const voters = registry !== "voters" ? [] : cell.hasSeparateVoters ? VOTERS : NODES;
    [this.members] = await Promise.all([registry === "etcd" ? startEtcd(nodes) : [], startPostgres(nodes)]);
    if (cell.firstMember === "follower") this.members.reverse();
    if (registry === "etcd") this.registryTraffic = { ports: ETCD_PORTS };
    if (registry === "voters") this.registryTraffic = { hosts: voters.map((name) => nodes.hostOf(name).address) };
    nodes.describe = (id) => {
      const name = String(id);
      const settings = {
        "node.name": name,
        "admin.token": ADMIN_TOKEN,
        ...(NODES.includes(name)
          ? { "clients.listen": nodes.address(name, "clients"), "store.postgres_url": `postgres://dunlin:hunter2@${GATEWAY}/dunlin` }
          : { "node.services": "" }),
        ...(registry === "postgres" && { "cluster.registry": "postgres" }),
        ...(registry === "etcd" && { "cluster.etcd.members": this.members.map(({ url }) => url).join() }),
        ...Object.fromEntries(voters.map((voter, index) => [`cluster.voters.${index + 1}`, `http://${nodes.address(voter, "cluster")}`])),
        ...(voters.includes(name) && { "cluster.voter.id": voters.indexOf(name) + 1, "cluster.voter.dir": name }),
      };
      return { listeners: ["cluster", "admin"], settings, env: { PATH: process.env.PATH } };
    };
    await nodes.start(...new Set([...voters, ...this.names]));
    await this.players.start();
    if (voters !== NODES) return;
    this.victim = await eventually(async () => NODES[(await nodes.metrics(NODES))("dunlin_raft_is_leader").indexOf(1)] ?? assert.fail("no voter leads"));
  }

  /** Waits for the cluster to recover, and applies the rules that all cells share. */
  async check() {
    const { nodes, players, cell } = this;
    const running = NODES.filter((name) => nodes.serving.has(name));
    const began = performance.now();
    await players.served();
    await eventually(() => running.forEach((name) => assert(players.ready.has(name), `${name} does not become ready again`)));
    this.measure("recovered", began);
    // An instance that was replaced needs a moment to learn that, and to notify its members.
    await sleep(MARGIN_MS);
    await players.served();
    await players.finish();
    for (const rooms of await Promise.all(running.map((name) => players.read(name)))) {
      for (const [index, ledger] of players.ledgers.entries()) {
        this.problems.push(...ledger.check(rooms[index], cell.mayLose?.includes(ledger.service) ? (this.dead ?? [this.victim]) : []));
      }
    }
    const { disruptions } = players;
    this.expect(!cell.isInvisible || disruptions.length === 0, `${disruptions.length} disruptions, first: ${disruptions[0]}`);
    const read = await nodes.metrics(running);
    for (const metric of cell.keepsNodes ? ["dunlin_node_crashes_total", "dunlin_nodes_removed_total"] : []) {
      this.expect(read(metric).every((count) => count === 0), `${metric} is ${read(metric).join(", ")}`);
    }
  }

  /** Waits until all nodes renew their leases, and then for one lease, in which late removals would happen. */
  async registryReturns() {
    await eventually(async () => assert((await this.nodes.metrics(NODES))("dunlin_registry_up").every(Boolean), "the registry stays down"));
    await sleep(LEASE_MS);
  }

  /** Starts another process in a node's namespace, so that its address outlives the node. @param {string} name */
  keepMachine(name) {
    const machine = `${name}-machine`;
    const command = [...this.firewall(name).enter, "sh", "-c", "echo up; exec sleep infinity"];
    return this.nodes.run(machine, command, async () => assert(this.nodes.log(machine)));
  }

  /** @param {string} name */
  firewall(name) {
    return new Firewall(this.nodes.process(name).child);
  }

  /** @param {string} name @param {number} durationMs */
  refuse(name, durationMs) {
    return this.firewall(name).refuse(INTERNAL.ports, () => sleep(durationMs));
  }

  /** Records a problem, and lets the other checks run. @param {boolean} holds @param {string} problem */
  expect(holds, problem) {
    if (!holds) this.problems.push(problem);
  }

  /** Records and returns the time since `began`. @param {string} what @param {number} began */
  measure(what, began) {
    const elapsedMs = performance.now() - began;
    this.times.push(`${what} after ${(elapsedMs / 1000).toFixed(1)} s`);
    return elapsedMs;
  }
}

/** Runs one cell. Returns whether its claim holds. @param {string} logs @param {string} registry @param {string} name @param {string} program */
export async function runCell(logs, registry, name, program) {
  const nodes = new Launcher("sequence", program, join(logs, "liveness", registry, name), { isTemporary: true });
  nodes.host = GATEWAY;
  nodes.hasNamespaces = true;
  const trial = new Trial(nodes, CELLS[name]);
  const { cell, players, problems, times } = trial;
  const began = performance.now();
  try {
    await trial.start(registry);
    await cell.happen(trial);
    await trial.check();
  } catch (error) {
    problems.push(error instanceof Error ? error.message : String(error));
  }
  players.close();
  await nodes.close();
  const calls = players.ledgers.flatMap(({ receipts }) => receipts).length;
  const figures = [...times, `${calls} calls`, `${Math.round((performance.now() - began) / 1000)} s`];
  console.log(`${problems.length > 0 ? "FAILED" : "ok    "}  liveness, ${registry}, ${name}: ${cell.claim} (${figures.join(", ")})`);
  if (problems.length === 0) return true;
  const file = join(nodes.logs, "records.json");
  const records = { victim: trial.victim, timeOrigin: performance.timeOrigin, disruptions: players.disruptions, ledgers: players.ledgers };
  writeFileSync(file, JSON.stringify(records, (_, value) => (value instanceof Set || value instanceof Map ? [...value] : value), 1));
  for (const line of [...new Set(problems), `see ${file}, and the logs beside it`]) console.log(`        ${line}`);
  return false;
}
