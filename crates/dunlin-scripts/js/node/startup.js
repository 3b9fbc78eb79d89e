// Makes the process look as if `node` had run a file beside the project's entry, which then imports the entry.
// tests/js/programs.test.js compares the two.

import Module from "node:module";
import path from "node:path";
import { Readable } from "node:stream";
import { openDebugger } from "./debugger.js";
import { isModule } from "./formats.js";
import { replaceMathRandom } from "./random.js";

/** @param {import("./boot.cjs").Setup} setup */
export async function prepare({ entry, flags, isDev }) {
  checkPermissions();

  // Node defines these for code from the standard input. Packages would mistake themselves for CommonJS.
  for (const name of ["require", "module", "exports", "__filename", "__dirname"]) {
    Reflect.deleteProperty(globalThis, name);
  }
  Reflect.deleteProperty(process, "_eval");
  renewStdin();

  // Subprocesses inherit this list, and a worker rejects some of our flags.
  process.execArgv.splice(-flags.length);
  // This path exists and has the entry's directory, yet no file takes itself for the main one.
  process.argv[1] = `${path.dirname(entry)}/.`;
  if (!isModule(entry)) setMainModule(entry);

  // `--frozen-intrinsics` would keep dunlin from capturing the output.
  if (Object.isFrozen(console)) globalThis.console = { ...console };
  replaceMathRandom();
  await openDebugger(isDev);
}

function checkPermissions() {
  if (!("permission" in process) || process.permission.has("worker")) return;

  process.stderr.write("dunlin's watchdog needs a worker thread: add `--allow-worker` to `scripts.node`\n");
  process.exit(1);
}

/** Node has read our code from the stream, so a listener would wait for its end forever. */
function renewStdin() {
  const stdin = Object.assign(Readable.from([], { objectMode: false }), { fd: 0, ref: () => stdin, unref: () => stdin });
  Object.defineProperty(process, "stdin", { get: () => stdin });
}

/** Gives CommonJS code a `require.main`, which it uses to find the project. @param {string} entry */
function setMainModule(entry) {
  const main = new Module(entry);
  main.id = ".";
  main.filename = entry;
  main.paths = Reflect.get(Module, "_nodeModulePaths")(main.path);
  process.mainModule = main;
}
