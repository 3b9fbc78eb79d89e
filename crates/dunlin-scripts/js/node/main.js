// Starts a Node process that runs rooms: its sockets, its watchdog and the project. Read next: turns.js.

import inspector from "node:inspector";
import { format } from "node:util";
import { Worker } from "node:worker_threads";
import { explain } from "../errors.js";
import { setEnv, toJson } from "../host.js";
import { classesOf } from "../runner.js";
import { checkDebugger } from "./debugger.js";
import { importProject, places, projectFiles } from "./project.js";
import { beat, pulse } from "./pulse.js";
import { counterWarnings } from "./state/warnings.js";
import { Turns } from "./turns.js";
import { connect, flush, notify } from "./wire.js";

/** @param {import("./boot.cjs").Setup} setup */
export async function main(setup) {
  // It starts first, because it also ends a process whose node dies while the project loads.
  const watchdog = new Worker(setup.modules["js/node/watchdog.cjs"], {
    eval: true,
    env: {},
    execArgv: [],
    workerData: { pulse, lifeline: setup.sockets.lifeline },
  });
  const turns = new Turns(setup.isDev);
  connect(setup.sockets, (batch) => turns.receive(batch));
  captureOutput(turns);
  setEnv(setup.env);

  watchdog.on("message", (/** @type {string | null} */ stack) => {
    beat();
    checkDebugger();
    if (stack !== null) turns.recover(stack);
    turns.garbage.collectIfNeeded();
    turns.usage.endInterval();
  });
  const classes = await load(setup.entry, turns);
  const files = projectFiles();
  const warnings = setup.isDev && classes.Ok ? counterWarnings(files) : [];

  // The node must know the limits before it admits the first rooms.
  turns.usage.report();
  flush();
  watchdog.postMessage(toJson({ Loaded: { files, warnings, classes } }));
}

/** Returns the description of the project's classes, or its error. @param {string} entry @param {Turns} turns */
async function load(entry, turns) {
  try {
    turns.classes = classesOf(await importProject(entry));
  } catch (error) {
    return { Ok: undefined, Err: explain(places, error) };
  }
  return turns.describe();
}

/** Sends `console` and stray errors to the node's log. Such an error must not end all rooms. @param {Turns} turns */
function captureOutput(turns) {
  for (const level of /** @type {const} */ (["debug", "log", "info", "warn", "error"])) {
    console[level] = (...values) => {
      if (inspector.url()) inspector.console[level](...values);
      notify(turns.runningId(), { Log: { level, text: format(...values) } });
    };
  }

  /** @param {string} what @param {unknown} error */
  const report = (what, error) => {
    const { place, text } = explain(places, error);
    notify(0, { Log: { level: "mistake", text: `${what}: ${place}: ${text}` } });
  };
  process.on("uncaughtException", (error) => report("a callback failed", error));
  process.on("unhandledRejection", (error) => report("unhandled rejection", error));
  process.on("exit", flush);
}
