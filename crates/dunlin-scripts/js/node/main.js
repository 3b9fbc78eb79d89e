// Starts a Node process that runs rooms: its sockets, its watchdog and the project. Read next: jobs.js.

import { explain } from "../errors.js";
import { setEnv, toJson } from "../embedder.js";
import { suspendHandles } from "../handles.js";
import { classesOf } from "../runner.js";
import { followClocks } from "./clocks.js";
import { currentRoom } from "./context.js";
import { Ending } from "./ending.js";
import { startWatchdog } from "./interruptions.js";
import { closeIntrinsics } from "./intrinsics.js";
import { captureConsole, captureErrors } from "./output.js";
import { connectHandles } from "./outside.js";
import { importProject, places, projectFiles } from "./project.js";
import { pulse } from "./pulse.js";
import { knownPrototypes } from "./state/codec.js";
import { counterWarnings } from "./state/warnings.js";
import { followTimers } from "./timers.js";
import { Jobs } from "./jobs.js";
import { serveApp } from "./web/app.js";
import { connect, flush, Kind } from "./wire.js";

/** @param {import("./boot.cjs").Setup} setup */
export async function main(setup) {
  const jobs = new Jobs(setup);
  // It starts first, because it also ends a process whose node dies while the project loads.
  const watchdog = startWatchdog(setup, jobs);
  const ending = new Ending(setup.group, watchdog, jobs);

  /** @param {import("./wire.js").Job[]} batch */
  function receive(batch) {
    if (Atomics.exchange(pulse.isActive, 0, 1) === 0) watchdog.postMessage({ type: "wake" });
    // The cleanup starts after the rooms' last jobs, even if one is interrupted.
    if (batch.some((job) => job.kind === Kind.SHUTDOWN)) ending.shutDown();
    jobs.receive(batch);
  }
  connect(setup.sockets, receive, (isFatal) => ending.handleClosedSocket(isFatal));
  captureConsole();
  captureErrors(jobs);
  followClocks();
  followTimers(() => jobs.roomWith(currentRoom()));
  setEnv(setup.env);
  suspendHandles();

  const { classes, web } = await load(setup.entry, jobs);
  connectHandles(jobs);
  closeIntrinsics(classes.Ok ? [...jobs.classes.values()].flatMap(knownPrototypes) : []);
  const files = projectFiles();
  const warnings = setup.isDev && classes.Ok ? counterWarnings(files) : [];

  // The node must know the limits before it admits the first rooms.
  jobs.garbage.handleLoaded();
  flush();
  watchdog.postMessage({ type: "greeting", text: toJson({ Loaded: { files, warnings, classes, web } }) });
}

/**
 * Returns the description of the project's classes, or its error, and the address of its web app.
 * @param {string} entry
 * @param {Jobs} jobs
 */
async function load(entry, jobs) {
  let web;
  try {
    const exports = await importProject(entry);
    jobs.classes = classesOf(exports);
    web = await serveApp(exports.app, entry);
  } catch (error) {
    return { classes: { Ok: undefined, Err: explain(places, error) } };
  }
  return { classes: jobs.describe(), web };
}
