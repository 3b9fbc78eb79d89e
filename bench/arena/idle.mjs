// Measures nodes without clients, and prints what each one uses in a second as JSON.
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { measureRates } from "./kernel.mjs";

const { values: options } = parseArgs({
  options: {
    pid: { type: "string", multiple: true, default: [] },
    // Processes that count only toward the total.
    parent: { type: "string", multiple: true, default: [] },
    "warm-up-ms": { type: "string", default: "4000" },
    "duration-ms": { type: "string", default: "4000" },
  },
});

// Nodes that have just started still connect to each other.
await sleep(Number(options["warm-up-ms"]));
const durationMs = Number(options["duration-ms"]);
const [nodes, others] = await Promise.all([measureRates(durationMs, options.pid), measureRates(durationMs, options.parent)]);
const report = {
  idle_cpu_us_per_s: nodes.cpuUs + others.cpuUs,
  node_cpu_us_per_s: nodes.cpuUs / options.pid.length,
  node_switches_per_s: nodes.switches / options.pid.length,
};
console.log(JSON.stringify(report));
