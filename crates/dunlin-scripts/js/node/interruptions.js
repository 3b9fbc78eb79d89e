// The rooms' thread's side of watchdog.cjs: finds out whose code is blocking it, and recovers from an interruption.
//
// An interruption within a job ends only that job. Anywhere else, V8 and Node also drop the microtasks and
// callbacks that were queued behind it, which can belong to any room or package. The process is then *tainted*: the
// rooms with pending work are aborted, and the others move to a fresh process.
//
// Invariant: a room earns a strike only for code that it has started itself, or for shared code that keeps using it alone.

import { executionAsyncResource } from "node:async_hooks";
import childProcess from "node:child_process";
import { syncBuiltinESMExports } from "node:module";
import { Worker } from "node:worker_threads";
import { explain } from "../errors.js";
import { currentRoom, lastUse, usedByCallbacks } from "./context.js";
import { checkDebugger } from "./debugger.js";
import { announceStray } from "./output.js";
import { places } from "./project.js";
import { beat, pulse } from "./pulse.js";
import { notify, report } from "./wire.js";

/**
 * What the thread was running at one moment.
 * @typedef {object} Sample
 * @property {number} room The ID of the room that has started the code, or that shared code keeps using, or 0.
 * @property {number} culprit The same, unless the code may be running for another room.
 * @property {number} guest Another room that the running job has used last, as through a shared emitter, or 0.
 * @property {boolean} isInJob
 * @property {string} stack
 * @property {boolean} hasPlace Whether the stack has a line of the project or of a package.
 * @property {boolean} isHeapFull
 */

/**
 * @typedef {{ type: "greeting", text: string } | { type: "wake" | "kill" } | { type: "detached", pid: number, isRunning: boolean }} ToWatchdog
 * @typedef {{ type: "ping" | "check" } | Slow | Interrupted} FromWatchdog
 * @typedef {{ type: "slow", sample: Sample, ms: number, isOneRoom: boolean }} Slow
 * @typedef {{ type: "interrupted", sample?: Sample, cause: "time" | "memory" }} Interrupted
 * @typedef {{ pulse: typeof pulse, lifeline: number, group: number, mark?: string, heapMax: number, memoryMax: number }} WatchdogData
 * @typedef {import("./jobs.js").Jobs} Jobs
 */

const CAUSES = {
  time: "interrupted after it blocked all rooms for 2 s or more",
  memory: "interrupted because it was filling the memory of all rooms",
};
/** A listener of a socket or stream runs in the context of the code that has opened it. */
const IO_FRAME = /\(node:(net|dgram|_http_|_tls_|internal\/(stream|child_process|event_target|worker))/;
const STACK_LEN = 64;

/**
 * The rooms that had pending work when an interruption began. Overdue timers run before the recovery, and can make such
 * a room look finished.
 * @type {Set<import("./room.js").NodeRoom>}
 */
const unfinished = new Set();
/** The count of beats at the last sample. It doesn't change during a block. */
let sampledBeats = -1;

/** @param {import("./boot.cjs").Setup} setup @param {Jobs} jobs */
export function startWatchdog(setup, jobs) {
  /** @type {WatchdogData} */
  const workerData = {
    pulse,
    lifeline: setup.sockets.lifeline,
    group: setup.group,
    mark: process.env.ROOMS_PROCESS_MARK,
    heapMax: jobs.usage.heapMax,
    memoryMax: jobs.usage.memoryMax,
  };
  // Each thread would reserve 512 MiB for its code, which counts toward `ulimit -d`.
  const options = { eval: true, env: {}, execArgv: [], workerData, resourceLimits: { codeRangeSizeMb: 16 } };
  const watchdog = new Worker(setup.modules["js/node/watchdog.cjs"], options);
  watchdog.on("message", (/** @type {FromWatchdog} */ message) => handleMessage(jobs, message));

  const value = (/** @type {boolean} */ needsStack, /** @type {boolean} */ checksHeap) => ({
    ...sample(jobs, needsStack),
    isHeapFull: checksHeap && jobs.garbage.isHeapFull(),
  });
  Object.defineProperty(globalThis, Symbol.for("dunlin.sample"), { value });
  Object.defineProperty(globalThis, Symbol.for("dunlin.beforeInterruption"), { value: () => prepareInterruption(jobs) });
  markBlockingCalls(jobs);
  return watchdog;
}

/** @param {Jobs} jobs @param {FromWatchdog} message */
function handleMessage(jobs, message) {
  beat();
  if (message.type === "interrupted") recover(jobs, message);
  if (message.type === "slow") reportSlow(jobs, message);
  if (message.type === "check") {
    checkDebugger();
    jobs.handleCheck();
  }
}

/** Describes the running code. @param {Jobs} jobs @param {boolean} needsStack @returns {Sample} */
export function sample(jobs, needsStack) {
  const stack = needsStack ? currentStack() : "";
  const hasPlace = places.framesOf({ stack }).length > 0;
  const isInJob = jobs.running !== undefined;
  return { ...blame(jobs, stack), isInJob, stack, hasPlace, isHeapFull: false };
}

/** @param {Jobs} jobs @param {string} stack @returns {Pick<Sample, "room" | "culprit" | "guest">} */
function blame(jobs, stack) {
  const used = roomInUse();
  if (jobs.running) {
    const room = jobs.running.id;
    const guest = lastUse.room === room ? 0 : lastUse.room;
    return { room, culprit: guest === 0 ? room : 0, guest };
  }

  const room = currentRoom();
  const isListener = IO_FRAME.test(stack);
  if (used !== 0 && (isListener || room === 0)) return { room: used, culprit: used, guest: 0 };

  const mayServeOthers = jobs.hasUsedOthers(room) || (isListener && !jobs.roomWith(room)?.hasPendingWork);
  return { room, culprit: mayServeOthers ? 0 : room, guest: 0 };
}

/** Returns the ID of the only room that callbacks have used since this block's previous sample, or 0. */
function roomInUse() {
  const beats = Atomics.load(pulse.beats, 0);
  const [room] = beats === sampledBeats && usedByCallbacks.size === 1 ? usedByCallbacks : [0];
  sampledBeats = beats;
  usedByCallbacks.clear();
  return room;
}

/** Runs on top of the code that is about to be interrupted. @param {Jobs} jobs */
function prepareInterruption(jobs) {
  for (const room of jobs.rooms()) {
    if (room.hasPendingWork) unfinished.add(room);
  }
  prepareNode();
}

/** An interruption skips the `finally` blocks with which Node keeps track of its callbacks. */
function prepareNode() {
  // Node would return to this `setImmediate` callback, and fail forever because it counts as finished.
  const resource = executionAsyncResource();
  if ("_onImmediate" in resource) Object.assign(resource, { _destroyed: false, _onImmediate() {} });

  // Any async hook turns on the checks that our flag has turned off, and they would end the process.
  const { noDeprecation } = process;
  Reflect.set(process, "noDeprecation", true);
  try {
    const { async_hook_fields: fields, constants } = Reflect.get(process, "binding")("async_wrap");
    fields[constants.kCheck] = 0;
    // While it counts any hook, Node also asserts that each microtask and callback has left its context.
    fields[constants.kTotals] = 0;
  } catch {
    // Newer releases hide these fields.
  }
  Reflect.set(process, "noDeprecation", noDeprecation);
}

function currentStack() {
  const { stackTraceLimit } = Error;
  Reflect.set(Error, "stackTraceLimit", STACK_LEN);
  const { stack } = new Error();
  Reflect.set(Error, "stackTraceLimit", stackTraceLimit);
  return String(stack);
}

/** @param {Jobs} jobs @param {Interrupted} interruption */
function recover(jobs, { sample, cause }) {
  const { running } = jobs;
  const culprit = running ?? jobs.roomWith(sample?.culprit ?? 0);
  const error = new Error(CAUSES[cause]);
  error.stack = `${error}${sample?.stack.replace(/^.*/, "") ?? ""}`;
  const { place } = culprit ? culprit.runner.explain(error) : explain(places, error);

  // A second interruption before this recovery has ended a callback, whatever `running` says.
  const isContained = running && !jobs.isInMicrotask && Atomics.load(pulse.interruptions, 0) === 1;
  if (!isContained) taint(jobs, culprit, sample?.room);
  unfinished.clear();

  // The code may belong to either room, and may have left both half updated.
  const guest = jobs.roomWith(sample?.guest ?? 0);
  guest?.abandonWithProcess();

  if (culprit) culprit.abort({ place, text: CAUSES[cause], isOutOfMemory: false, isStrike: !guest });
  else notify(0, { Log: { level: "mistake", text: `a callback failed: ${place}: ${CAUSES[cause]}` } });

  Atomics.sub(pulse.interruptions, 0, 1);
  jobs.continueAfterInterruption(cause);

  if (culprit) culprit.runner.announce(error, "interruption");
  else announceStray(error, "interruption");
}

/**
 * @param {Jobs} jobs
 * @param {import("./room.js").NodeRoom | undefined} culprit
 * @param {number | undefined} suspect The room that has started the interrupted code.
 */
function taint(jobs, culprit, suspect) {
  // This comes first, so that the aborted rooms open again in the next process.
  report("Tainted");
  jobs.isTainted = true;

  for (const room of jobs.rooms()) {
    const isInDoubt = unfinished.has(room) || room.hasPendingWork || room.id === suspect;
    if (isInDoubt && room !== culprit) room.abandonWithProcess();
  }
}

/** @param {Jobs} jobs @param {Slow} message */
function reportSlow(jobs, { sample: { culprit, stack }, ms, isOneRoom }) {
  const { place } = explain(places, { stack });
  const text = `${place}: a callback, or code after an \`await\`, blocked all rooms for about ${Math.round(ms)} ms`;
  const room = jobs.roomWith(culprit)?.id ?? 0;
  notify(room, { Log: { level: "slow", text } });
  if (room !== 0 && isOneRoom) notify(room, { LongRun: { ms: Math.round(ms) } });
}

/** The watchdog can't look into these calls, so they name their room before they begin. @param {Jobs} jobs */
function markBlockingCalls(jobs) {
  for (const name of /** @type {const} */ (["execFileSync", "execSync", "spawnSync"])) {
    /** @type {ProxyHandler<any>} */
    const handler = {
      apply(call, receiver, values) {
        const before = Atomics.exchange(pulse.room, 0, sample(jobs, !jobs.running).culprit);
        try {
          return Reflect.apply(call, receiver, values);
        } finally {
          Atomics.store(pulse.room, 0, before);
        }
      },
    };
    childProcess[name] = new Proxy(childProcess[name], handler);
  }
  syncBuiltinESMExports();
}
