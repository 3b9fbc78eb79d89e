// roles.mjs: a cluster of sequence_node.rs in which each node has one role: three voters, three gates and two backends.
//
// Each node has an address of its own: on the loopback interface, or in a network namespace within the sandbox of network.mjs.
import assert from "node:assert/strict";
import { randomInt, randomUUID } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { dropPackets, newContainer } from "./network.mjs";
import { Project, get, sumOf } from "./project.mjs";
import { eventually } from "./wait.mjs";

export const VOTERS = ["voter-1", "voter-2", "voter-3"];
export const GATES = ["gate-1", "gate-2", "gate-3"];
export const BACKENDS = ["backend-1", "backend-2"];
export const ALL = [...VOTERS, ...GATES, ...BACKENDS];

/** The deadline for an election. */
const ELECTION_MS = 30_000;

export class Roles extends Project {
  name = "sequence";
  #token = randomUUID();
  /** The address of each node, and the start of its command. @type {Record<string, { address: string, command: string[] }>} */
  #hosts;

  /** @param {string} program @param {string} logs @param {boolean} hasNamespaces */
  constructor(program, logs, hasNamespaces) {
    super(mkdtempSync(join(tmpdir(), "dunlin-roles-")), program, logs);
    writeFileSync(join(this.folder, "token"), this.#token, { mode: 0o600 });
    const subnet = `127.${randomInt(100, 200)}.${randomInt(256)}`;
    this.#hosts = Object.fromEntries(ALL.map((name, index) => [name, hasNamespaces ? newContainer() : { address: `${subnet}.${index + 1}`, command: [] }]));
  }

  /** @param {string} name */
  address(name) {
    return this.#hosts[name].address;
  }

  /** Starts a node, and waits until it is ready. @param {string} name */
  async start(name) {
    const { address, command } = this.#hosts[name];
    const settings = [`node.name=${name}`, `cluster.listen=${address}:7000`, `admin.listen=${address}:7070`, "admin.token_file=token"];
    settings.push("clients.resume_grace=60s", ...VOTERS.map((voter, index) => `cluster.voters.${index + 1}=http://${this.address(voter)}:7000`));
    if (VOTERS.includes(name)) settings.push(`cluster.voter.id=${VOTERS.indexOf(name) + 1}`, `cluster.voter.dir=${name}`);
    if (GATES.includes(name)) settings.push(`clients.listen=${address}:3250`, "clients.accepts_per_second_max=none");
    if (!BACKENDS.includes(name)) settings.push("node.services=");
    this.spawn(name, [...command, this.program, "serve", ...settings.flatMap((setting) => ["--set", setting])]);
    await this.ready(name, `http://${address}:7070/readyz`);
  }

  /** @param {string} name @param {NodeJS.Signals} signal */
  signal(name, signal) {
    assert(this.process(name).child.kill(signal), `${name} is not running`);
  }

  /** Drops the packets from one node to another. Returns a function that ends this. @param {string} from @param {string} to */
  dropPackets(from, to) {
    return dropPackets(this.process(from).child, this.address(to));
  }

  /** Reads a node's metrics. Returns a function that has the sum of a metric. @param {string} name */
  async metrics(name) {
    const text = await get(`http://${this.address(name)}:7070/metrics`, { authorization: `Bearer ${this.#token}` });
    /** @param {string} metric */
    return (metric) => {
      assert(text.includes(`\n${metric}{`), `${name} has no metric ${metric}`);
      return sumOf(text, metric);
    };
  }

  /** Waits until a voter other than the previous leader leads in a later term. @param {{ name?: string, term: number }} previous */
  leader(previous = { term: 0 }) {
    return eventually(async () => {
      for (const name of VOTERS.filter((voter) => voter !== previous.name)) {
        const read = await this.metrics(name);
        const term = read("dunlin_raft_term");
        if (read("dunlin_raft_is_leader") === 1 && term > previous.term) return { name, term };
      }
      assert.fail(`no voter leads after term ${previous.term}`);
    }, ELECTION_MS);
  }

  /** Kills all nodes, and removes their data. */
  async close() {
    await super.close();
    rmSync(this.folder, { recursive: true });
  }
}
