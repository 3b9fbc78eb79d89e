// Sends requests over open connections, and prints their cost as JSON. With --ticks, the latencies in the report are
// the delays of a room's ticks meanwhile.
import { once } from "node:events";
import net from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { Worker } from "node:worker_threads";

import { startMeter } from "../arena/kernel.mjs";
import { percentiles } from "../arena/player.mjs";

const { values: options } = parseArgs({
  options: {
    target: { type: "string", default: "" },
    pid: { type: "string", multiple: true, default: [] },
    route: { type: "string", default: "get" },
    connections: { type: "string", default: "16" },
    /** Requests per second on all connections. With 0, each sends its next request at once. */
    rate: { type: "string", default: "0" },
    /** The address of the room's server. */
    ticks: { type: "string" },
    /** V8 keeps compiling Express for about 30,000 requests. */
    "warm-up-ms": { type: "string", default: "8000" },
    "duration-ms": { type: "string", default: "4000" },
  },
});

/** About what a browser sends. */
const HEADERS = `Host: game.example\r\nUser-Agent: Mozilla/5.0 (X11; Linux x86_64)\r\nAccept: */*\r\nAccept-Language: en-US\r\nCookie: sid=${"s".repeat(80)}\r\n`;
const BODY = JSON.stringify({ note: "n".repeat(1000) });
/** @type {Record<string, string>} */
const REQUESTS = {
  get: `GET /games/7 HTTP/1.1\r\n${HEADERS}\r\n`,
  post: `POST /games/7 HTTP/1.1\r\n${HEADERS}Content-Type: application/json\r\nContent-Length: ${BODY.length}\r\n\r\n${BODY}`,
  file: `GET /file HTTP/1.1\r\n${HEADERS}\r\n`,
};
const request = Buffer.from(REQUESTS[options.route]);

/** @type {number[]} */
let latenciesUs = [];
let wrong = 0;
let failed = 0;

/** Returns a function that sends the request, and waits for its whole response. All responses have a length. */
async function openConnection() {
  const [host, port] = options.target.split(":");
  const socket = net.connect({ host, port: Number(port), noDelay: true });
  await once(socket, "connect");
  socket.on("error", () => {}).on("close", () => (failed += 1));

  let head = "";
  let missing = -1;
  let finish = () => {};
  socket.on("data", (/** @type {Buffer} */ bytes) => {
    if (missing >= 0) {
      missing -= bytes.length;
    } else {
      const receivedLen = head.length + bytes.length;
      head += bytes.toString("latin1", 0, 1024);
      const end = head.indexOf("\r\n\r\n");
      if (end < 0) return;

      const bodyLen = Number(/^content-length: (\d+)/im.exec(head)?.[1]);
      if (!head.startsWith("HTTP/1.1 200") || !(bodyLen > 0)) wrong += 1;
      missing = end + 4 + bodyLen - receivedLen;
    }
    if (missing > 0) return;

    head = "";
    missing = -1;
    finish();
  });

  /** @returns {Promise<void>} */
  return () =>
    new Promise((resolve) => {
      finish = resolve;
      socket.write(request);
    });
}

/** @param {number} index The connection's. */
async function keepSending(index) {
  const send = await openConnection();
  const count = Number(options.connections);
  const periodMs = options.rate === "0" ? 0 : (1000 * count) / Number(options.rate);

  for (let due = performance.now() + (periodMs * index) / count; ; due += periodMs) {
    if (due > performance.now()) await sleep(due - performance.now());
    const begin = performance.now();
    await send();
    latenciesUs.push((performance.now() - begin) * 1000);
  }
}

const ticks = options.ticks ? new Worker(new URL("ticks.mjs", import.meta.url), { workerData: options.ticks }) : undefined;
if (ticks) await once(ticks, "message");

/** Returns the latencies since the last call. @returns {Promise<number[]>} */
async function takeLatencies() {
  const taken = latenciesUs;
  latenciesUs = [];
  if (!ticks) return taken;

  ticks.postMessage("take");
  return (await once(ticks, "message"))[0];
}

for (let index = 0; index < Number(options.connections); index += 1) keepSending(index);
await sleep(Number(options["warm-up-ms"]));
await takeLatencies();

const readMeter = startMeter(options.pid);
const begin = performance.now();
latenciesUs = [];
await sleep(Number(options["duration-ms"]));

const count = latenciesUs.length;
const rate = (count * 1000) / (performance.now() - begin);
const { cpuUs } = readMeter();
const latencies = await takeLatencies();
if (latencies.length === 0 || count === 0) throw new Error("no response or no tick has arrived");

const [p50_us, p99_us] = percentiles(latencies);
const report = { server_cpu_us_per_op: cpuUs / count, rate, p50_us, p99_us, wrong, failed };
process.stdout.write(`${JSON.stringify(report)}\n`, () => process.exit());
