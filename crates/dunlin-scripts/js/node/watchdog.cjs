// A thread that interrupts code that blocks the rooms, and ends the process when its node is gone. It sends
// heartbeats on the lifeline while the rooms make progress. Without them, src/node/supervisor.rs kills the process.

const { Session } = require("node:inspector/promises");
const net = require("node:net");
const { setTimeout: sleep } = require("node:timers/promises");
const { parentPort, workerData } = require("node:worker_threads");

const CHECK_MS = 500;
/** This is CPU time. By the wall clock, a busy machine would abort healthy rooms. */
const BLOCK_MS = 2000;
/** A loop that mostly waits would take minutes to use that time, so it is interrupted after 20 s. */
const BLOCKED_CHECKS_MAX = 40;
/** A process that uses less CPU time per check is waiting, not starved. */
const WORKING_MS = 5;
/** The time for the process's `exit` listeners. */
const EXIT_MS = 1000;

/** @type {typeof import("./pulse.js").pulse} */
const pulse = workerData.pulse;
const lifeline = new net.Socket({ fd: workerData.lifeline });

lifeline.on("error", () => lifeline.destroy());
lifeline.on("close", () => setTimeout(() => process.kill(process.pid, "SIGKILL"), EXIT_MS));
lifeline.resume();

parentPort?.once("message", (greeting) => {
  lifeline.write(`${greeting}\n`);
  watch();
});

function cpuTime() {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}

async function watch() {
  let blockedMs = 0;
  let blockedChecks = 0;
  for (;;) {
    const beats = Atomics.load(pulse.beats, 0);
    const began = cpuTime();
    // This makes an idle thread beat.
    parentPort?.postMessage(null);
    await sleep(CHECK_MS);

    const usedMs = cpuTime() - began;
    const isHealthy = Atomics.load(pulse.beats, 0) !== beats || Atomics.load(pulse.isDebugged, 0) === 1;
    blockedMs = isHealthy ? 0 : blockedMs + usedMs;
    blockedChecks = isHealthy ? 0 : blockedChecks + 1;
    if (isHealthy || usedMs >= WORKING_MS) lifeline.write("\n");
    // Native code can't be interrupted. This then never returns, and the heartbeats stop.
    if (blockedMs >= BLOCK_MS || blockedChecks >= BLOCKED_CHECKS_MAX) await interrupt(beats);
  }
}

/** Ends the running code through the inspector, which opens no port for that. @param {number} beats */
async function interrupt(beats) {
  const session = new Session();
  session.connectToMainThread();
  Atomics.store(pulse.isInterrupting, 0, 1);
  while (Atomics.load(pulse.isExchanging, 0)) await sleep(1);

  if (Atomics.load(pulse.beats, 0) === beats) {
    const { result } = await session.post("Runtime.evaluate", { expression: "new Error().stack" });
    await session.post("Runtime.terminateExecution");
    parentPort?.postMessage(String(result.value));
  }
  Atomics.store(pulse.isInterrupting, 0, 0);
  session.disconnect();
}
