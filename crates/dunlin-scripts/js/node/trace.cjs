// In development, this preload records what a project reads, so that src/node/trace.rs can tell when it is outdated.
// It runs before the project's own preloads, and also in its workers and forks.
//
// Invariant: no traced function changes its result, and a failure to record is ignored.

const childProcess = require("node:child_process");
const fs = require("node:fs");
const Module = require("node:module");
const path = require("node:path");
const { fileURLToPath } = require("node:url");

const { closeSync, openSync, statSync, writeSync } = fs;

/** Each line has a path, and its `Stamp` from before this process's first read. */
const READS = path.join(__dirname, "reads");
/** Each line has a path, and the time until which a change is the project's own. All processes share this file. */
const WRITES = path.join(__dirname, "..", "writes");
/** How long a write can take to reach its file. */
const WRITE_MS = 2000;

/** The files that change when packages are installed. */
const MANIFESTS = ["package.json", "package-lock.json", "pnpm-lock.yaml", "yarn.lock", "node_modules/.package-lock.json"];
const SCRIPT = /\.([cm]?[jt]s|py|rb|sh|lua|php|jar|wasm)$/;
const ENV_FILE = /^--env-file(?:-if-exists)?(?:=(.+))?$/;

/** @type {Set<string>} */
const seen = new Set();
/** @type {Map<string, number>} */
const writtenUntil = new Map();
const manifestFolders = new Set();

/** @param {string} list @param {unknown[]} line */
function append(list, line) {
  const fd = openSync(list, "a");
  writeSync(fd, `${JSON.stringify(line)}\n`);
  closeSync(fd);
}

/** Returns an absolute path, unless the argument is a descriptor. @param {unknown} file */
function pathOf(file) {
  if (file instanceof URL) return fileURLToPath(file);
  return typeof file === "string" || Buffer.isBuffer(file) ? path.resolve(String(file)) : undefined;
}

/** @param {unknown} file */
function read(file) {
  const name = pathOf(file);
  if (!name || seen.has(name)) return;
  seen.add(name);

  const stats = statSync(name, { bigint: true, throwIfNoEntry: false });
  if (stats && !stats.isFile() && !stats.isDirectory()) return;
  append(READS, [name, stats ? `${stats.ino}:${stats.size}:${stats.mtimeNs}` : null]);
}

/** @param {unknown} file @param {number} until */
function write(file, until = Date.now() + WRITE_MS) {
  const name = pathOf(file);
  if (!name || until - (writtenUntil.get(name) ?? 0) < WRITE_MS / 2) return;
  writtenUntil.set(name, until);

  append(WRITES, [name, until]);
  append(WRITES, [path.dirname(name), Date.now() + WRITE_MS]);
}

/** @param {unknown} file @param {unknown} flags */
function open(file, flags) {
  const { O_RDWR, O_WRONLY } = fs.constants;
  const isWritable = typeof flags === "string" ? /[aw+]/.test(flags) : Number(flags) & (O_RDWR | O_WRONLY);
  if (isWritable) write(file);
  else read(file);
}

/** Records a subprocess's program and scripts, but not the other files in its command, which it may write. */
function spawn(/** @type {string} */ command, /** @type {any} */ values, /** @type {any} */ options) {
  const [program, ...rest] = Array.isArray(values) ? [command, ...values] : command.split(" ");
  const folder = pathOf(options?.cwd ?? values?.cwd) ?? ".";

  if (program.includes("/")) read(path.resolve(folder, program));
  for (const script of rest.filter((value) => SCRIPT.test(value))) read(path.resolve(folder, script));
}

/** @param {string} folder */
function readManifests(folder) {
  if (manifestFolders.has(folder) || folder.includes("/node_modules")) return;
  manifestFolders.add(folder);

  if (statSync(path.join(folder, "package.json"), { throwIfNoEntry: false })) {
    for (const name of MANIFESTS) read(path.join(folder, name));
  }
  readManifests(path.dirname(folder));
}

/** @param {() => void} record */
function attempt(record) {
  try {
    record();
  } catch {
    // The traced call reports an invalid argument itself.
  }
}

/** @param {any} owner @param {string} name @param {(...values: any[]) => void} record */
function trace(owner, name, record) {
  if (typeof owner[name] !== "function") return;

  // A proxy keeps properties such as `util.promisify.custom`.
  owner[name] = new Proxy(owner[name], {
    apply(original, self, values) {
      attempt(() => record(...values));
      return Reflect.apply(original, self, values);
    },
  });
}

/** Traces all three forms of each function. @param {string[]} names @param {(...values: any[]) => void} record */
function traceFiles(names, record) {
  for (const name of names) {
    trace(fs, name, record);
    trace(fs, `${name}Sync`, record);
    trace(fs.promises, name, record);
  }
}

traceFiles(["readFile", "readdir", "opendir", "createReadStream", "openAsBlob"], read);
// A database that only exists changes all the time.
traceFiles(["exists"], (file) => statSync(file, { throwIfNoEntry: false }) ?? read(file));
traceFiles(["writeFile", "appendFile", "truncate", "unlink", "rm", "mkdir"], (file) => write(file));
traceFiles(["rename", "copyFile", "cp"], (_, file) => write(file));
traceFiles(["createWriteStream"], (file) => write(file, Number.MAX_SAFE_INTEGER));
traceFiles(["open"], open);
trace(process, "loadEnvFile", (file = ".env") => read(file));
trace(process, "dlopen", (_, file) => read(file));
for (const name of ["spawn", "spawnSync", "execFile", "execFileSync", "exec", "execSync"]) trace(childProcess, name, spawn);
Module.syncBuiltinESMExports();

/** @type {import("node:module").ResolveHookSync} */
function resolve(specifier, context, next) {
  const resolved = next(specifier, context);
  attempt(() => {
    const file = fileURLToPath(resolved.url);
    read(file);
    readManifests(path.dirname(file));
  });
  return resolved;
}

// This also runs on the thread of `module.register`, where such a hook breaks all imports in older releases.
const isLoaderThread = Reflect.get(require("node:worker_threads"), "isInternalThread");
// `boot.cjs` reports a Node that is too old to have it.
if (!isLoaderThread) Module.registerHooks?.({ resolve });

// Node itself, or a preload in NODE_OPTIONS, has read these already.
attempt(() => {
  process.execArgv.forEach((flag, index, flags) => {
    const match = flag.match(ENV_FILE);
    if (match) read(match[1] ?? flags[index + 1]);
  });
  if (process.env.NODE_OPTIONS?.includes("dotenv")) read(process.env.DOTENV_CONFIG_PATH ?? ".env");
  for (const file of Object.keys(require.cache)) read(file);
});
