// Measures nodes without clients, and prints what each one uses in a second as JSON.
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

import { measureRates } from "./kernel.mjs";

const { values: options } = parseArgs({
  options: {
    pid: { type: "string", multiple: true, default: [] },
    "warm-up-ms": { type: "string", default: "4000" },
    "duration-ms": { type: "string", default: "4000" },
  },
});

// Nodes that have just started still connect to each other.
await sleep(Number(options["warm-up-ms"]));
const { cpuUs, switches } = await measureRates(Number(options["duration-ms"]), options.pid);
const count = options.pid.length;
console.log(JSON.stringify({ node_cpu_us_per_s: cpuUs / count, node_switches_per_s: switches / count }));
