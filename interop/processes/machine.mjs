// machine.mjs: measures what a core gives the nodes that are pinned to it, so that a bound can allow for the machine.
//
// A virtual core's speed changes from second to second, and other programs take a part of it, including the harness.
// Neither measurement depends on how well the nodes use the core.
import { spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { childrenOf } from "./tree.mjs";

/**
 * @typedef {object} Sample The time since the previous one.
 * @property {number} at Its end, by `performance.now()`.
 * @property {number} ms
 * @property {number} probeUs The CPU time of a fixed amount of work.
 * @property {number} freeMs The time in which the core was idle, or ran the nodes.
 */
/** @typedef {{ from: number, to: number }} Span */

/** Linux reports CPU time in hundredths of a second. */
const JIFFY_MS = 10;
/** A node's estimate covers this time. */
const ESTIMATE_MS = 2000;
/**
 * It takes about a hundredth of its core. Like a room's work, MD5 is one chain of dependent steps. A loop in JavaScript
 * would also measure V8, whose code can become three times slower in the middle of a trial.
 */
const PROBE = `
  const { hash } = require("node:crypto");
  const bytes = Buffer.alloc(256 << 10);
  const work = () => hash("md5", bytes);
  for (let count = 0; count < 50; count++) work();

  setInterval(() => {
    const began = process.cpuUsage();
    work();
    const { user, system } = process.cpuUsage(began);
    console.log(user + system);
  }, 100);`;

/** @type {(samples: Sample[], field: keyof Sample) => number} */
const sum = (samples, field) => samples.reduce((total, sample) => total + sample[field], 0);

/** The CPU time of all of a process's threads. @param {number} pid */
function cpuMs(pid) {
  const fields = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ")[1].split(" ");
  return (Number(fields[11]) + Number(fields[12])) * JIFFY_MS;
}

export class Core {
  /** @type {Sample[]} */
  #samples = [];
  /** The CPU time of the nodes and their children, by process ID. @type {Map<number, number>} */
  #cpuMs = new Map();
  /** @type {{ at: number, idleMs: number } | undefined} */
  #last;
  #probe;

  /** @param {string} number */
  constructor(number) {
    this.number = number;
    this.#probe = spawn("taskset", ["--cpu-list", number, process.execPath, "--eval", PROBE], { stdio: ["ignore", "pipe", "ignore"] });
    createInterface(this.#probe.stdout).on("line", (line) => this.#sample(Number(line)));
  }

  /** Call this once the node is ready. @param {number} pid */
  addNode(pid) {
    for (const each of [pid, ...childrenOf(pid)]) this.#cpuMs.set(each, cpuMs(each));
  }

  /** The probe's runs per millisecond, the share of the time that was left to the nodes, and their product. @param {Span} span */
  supply({ from, to }) {
    const samples = this.#samples.filter(({ at }) => from < at && at <= to);
    // One interruption can multiply a probe's time, and says little about the rest of the interval.
    const times = samples.map(({ probeUs }) => probeUs).sort((one, other) => one - other);
    const speed = 1000 / times[times.length >> 1];
    const share = Math.min(1, sum(samples, "freeMs") / sum(samples, "ms"));
    return { speed, share, work: speed * share };
  }

  /**
   * Returns the work that the core has offered in `span`, as a share of what it offered when the nodes admitted their
   * rooms. A node keeps the rooms that fit in its best moment, so that moment counts.
   * @param {Span} span @param {Span} admission
   */
  steadiness(span, admission) {
    const ends = this.#samples.map(({ at }) => at).filter((at) => admission.from < at && at <= admission.to);
    const best = Math.max(...ends.map((to) => this.supply({ from: to - ESTIMATE_MS, to }).work));
    return this.supply(span).work / best;
  }

  close() {
    this.#probe.kill();
  }

  /** @param {number} probeUs */
  #sample(probeUs) {
    const fields = readFileSync("/proc/stat", "utf8").match(new RegExp(`^cpu${this.number} (.*)$`, "m"))?.[1].split(" ") ?? [];
    const now = { at: performance.now(), idleMs: (Number(fields[3]) + Number(fields[4])) * JIFFY_MS };
    const nodesMs = this.#takeNodesMs();

    if (this.#last) {
      this.#samples.push({ at: now.at, ms: now.at - this.#last.at, probeUs, freeMs: now.idleMs - this.#last.idleMs + nodesMs });
    }
    this.#last = now;
  }

  /** Returns the CPU time of the nodes and their children since the last call. */
  #takeNodesMs() {
    let total = 0;
    for (const [pid, before] of this.#cpuMs) {
      try {
        const ms = cpuMs(pid);
        total += ms - before;
        this.#cpuMs.set(pid, ms);
      } catch {
        // The process has ended.
        this.#cpuMs.delete(pid);
      }
    }
    return total;
  }
}
