// Ends the process: in order when its node asks for that, and at once when its node is gone.
//
// Invariant: no subprocess outlives it. src/node/keeper.rs kills them after any exit. Without a node, the watchdog does.

import diagnostics from "node:diagnostics_channel";
import { explain } from "../errors.js";
import { shutdownHooks } from "../hooks.js";
import { sample } from "./interruptions.js";
import { announceStray, logMistake } from "./output.js";
import { finishOutside } from "./outside.js";
import { places } from "./project.js";
import { pulse } from "./pulse.js";
import { RESTART } from "./room.js";
import { report, stopBatching, unrefSocket } from "./wire.js";

/** How long a listener's work may take that it doesn't return as a promise. An open pool would never end. */
const GRACE_MS = 2000;
/** How long the watchdog may take to kill the process, because it may still be starting. */
const KILL_MS = 5000;

// A project may install fake timers.
const { setTimeout } = globalThis;

export class Ending {
  #isOrderly = false;
  #isOrphaned = false;
  #group;
  #watchdog;

  /**
   * @param {number} group The ID of the process's own group.
   * @param {import("node:worker_threads").Worker} watchdog
   * @param {import("./jobs.js").Jobs} jobs
   */
  constructor(group, watchdog, jobs) {
    this.#group = group;
    this.#watchdog = watchdog;
    ignoreSignals();
    this.#followSubprocesses();

    process.on("exit", (code) => {
      if (!this.#isOrderly && !this.#isOrphaned) blameExit(jobs, code);
      // A listener for `SIGTERM` often exits with 143, which the node would take for that signal.
      if (this.#isOrderly) process.exitCode = 0;
      stopBatching();
    });
  }

  /** Runs the project's cleanup, once the rooms have left. */
  async shutDown() {
    this.#isOrderly = true;
    await new Promise((resolve) => setTimeout(resolve));
    stopBatching();
    await finishOutside();
    await runAll("`onShutdown`", [...shutdownHooks], []);

    const hasListeners = listenersOf("SIGTERM").length + listenersOf("beforeExit").length > 0;
    if (hasListeners) {
      await runAll("a `SIGTERM` listener", listenersOf("SIGTERM"), ["SIGTERM", 15]);
      // If nothing keeps it running, Node emits `beforeExit` and ends by itself.
      this.#watchdog.unref();
      unrefSocket();
      await grace();
    }
    if (listenersOf("beforeExit").length > 0) {
      const listeners = listenersOf("beforeExit");
      process.removeAllListeners("beforeExit");
      await runAll("a `beforeExit` listener", listeners, [0]);
      await grace();
    }

    await Promise.all([process.stdout, process.stderr].map(drained));
    process.exit();
  }

  /** @param {boolean} isFatal Whether the process can no longer reach its node at all. */
  handleClosedSocket(isFatal) {
    // The watchdog ends a cleanup whose node has died.
    if (this.#isOrphaned || (this.#isOrderly && !isFatal)) return;
    this.#isOrphaned = true;

    // This listener runs after the project's own.
    process.on("exit", () => this.#killAll());
    process.exit(1);
  }

  #killAll() {
    this.#watchdog.postMessage({ type: "kill" });
    Atomics.store(pulse.isEnding, 0, 1);
    Atomics.notify(pulse.isEnding, 0);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, KILL_MS);
    process.kill(-this.#group, "SIGKILL");
  }

  /**
   * This also finds a subprocess that has its own environment, and so lacks the mark. Node doesn't say which ones are
   * detached. The others lead no group, so killing theirs does nothing.
   */
  #followSubprocesses() {
    diagnostics.subscribe("child_process", (/** @type {any} */ { process: child }) => {
      // It has an ID once `spawn` has returned.
      queueMicrotask(() => {
        if (!child.pid || child.exitCode !== null || child.signalCode !== null) return;
        this.#setRunning(child.pid, true);
        child.once("exit", () => this.#setRunning(child.pid, false));
      });
    });
  }

  /** @param {number} pid @param {boolean} isRunning */
  #setRunning(pid, isRunning) {
    this.#watchdog.postMessage({ type: "detached", pid, isRunning });
    report({ Detached: { pid, isRunning } });
  }
}

const ignore = () => {};

/** @param {"SIGTERM" | "beforeExit"} event @returns {Function[]} */
const listenersOf = (event) => process.rawListeners(event).filter((listener) => listener !== ignore);

const grace = () => new Promise((resolve) => setTimeout(resolve, GRACE_MS).unref());

/** @param {NodeJS.WriteStream} stream */
const drained = (stream) => stream.writableLength > 0 && new Promise((resolve) => stream.write("", resolve));

/**
 * A terminal or systemd may signal this process too, but dunlin still needs it to move and save the rooms. So the
 * project's listeners, which often exit, don't hear of a real signal to stop.
 */
function ignoreSignals() {
  process.on("SIGHUP", ignore);

  const { emit } = process;
  for (const signal of /** @type {const} */ (["SIGINT", "SIGTERM"])) {
    const preloaded = process.rawListeners(signal);
    process.removeAllListeners(signal);

    // Node binds a signal to `emit` when it gets its first listener.
    process.emit = /** @type {any} */ (ignore);
    Reflect.apply(emit, process, ["newListener", signal, ignore]);
    process.emit = emit;
    for (const listener of [ignore, ...preloaded]) process.on(signal, /** @type {any} */ (listener));
  }
}

/** Runs hooks side by side, and reports those that fail. @param {string} what @param {Function[]} hooks @param {unknown[]} values */
async function runAll(what, hooks, values) {
  const results = await Promise.allSettled(hooks.map(async (hook) => hook.apply(process, values)));
  for (const result of results) {
    if (result.status === "fulfilled") continue;

    announceStray(result.reason, "onShutdown");
    logMistake(0, `${what} failed`, result.reason);
    report("CleanupFailed");
  }
}

/** Counts a strike against a room that calls `process.exit`. @param {import("./jobs.js").Jobs} jobs @param {number} code */
function blameExit(jobs, code) {
  const { culprit, stack } = sample(jobs, true);
  const { place } = explain(places, { stack });
  const text = `ended the Node process with exit code ${code}`;
  jobs.roomWith(culprit)?.abort({ place, text, rejection: RESTART, isOutOfMemory: false, isStrike: true });
}
