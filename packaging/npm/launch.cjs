// launch.cjs: locates this platform's binary, which is in a separate package, and runs it for callers that
// start the command with Node, such as Yarn.
//
// Invariants: the binary receives each signal once, because a second Ctrl-C aborts a graceful shutdown. It
// never outlives the launcher.
const { readFileSync } = require("node:fs");
const { dirname, join } = require("node:path");

/** Carries variables from the shell to `launch`, as JSON. */
const CARRIED = "dunlin_carried";

/** @param {string} problem @returns {never} */
function fail(problem) {
  console.error(`error: cannot start dunlin: ${problem}`);
  process.exit(1);
}

/** @param {string} path @returns {{ name: string, version: string }} */
const readManifest = (path) => JSON.parse(readFileSync(path, "utf8"));

function locateBinary() {
  if (process.platform === "win32") {
    fail("there is no binary for Windows. Run `wsl --install`, and then install Node and dunlin inside WSL.");
  }
  const { name, version } = readManifest(join(__dirname, "package.json"));
  const needed = `${name}-${process.platform}-${process.arch}`;

  let manifest;
  try {
    manifest = require.resolve(`${needed}/package.json`);
  } catch {
    fail(`${needed}@${version} is not installed. Install it next to ${name}, and don't use --omit=optional.
Binaries exist only for Linux and macOS, on x64 and arm64.`);
  }
  const found = readManifest(manifest).version;
  if (found !== version) fail(`${needed} is version ${found}, but ${name} is ${version}. Reinstall both.`);
  return join(dirname(manifest), "dunlin");
}

/**
 * Returns the command with which the launcher's shell replaces itself.
 * @param {string} shell Its process ID.
 */
function shellCommand(shell) {
  const quote = (/** @type {string} */ text) => `'${text.replaceAll("'", "'\\''")}'`;
  const binary = locateBinary();
  const original = originalEnvironment(shell);
  const dropped = original.filter(([name]) => !(name in process.env));
  if (dropped.length === 0) return `exec ${quote(binary)} "$@"`;

  // dash drops variables with names such as DUNLIN_CHANNELS__team-chat__ALLOW, and only Node can restore them.
  const carried = [...dropped, ...original.filter(([name]) => name === "NODE_OPTIONS")];
  return `unset NODE_OPTIONS; export ${CARRIED}=${quote(JSON.stringify(carried))}; exec node "$0" "$@"`;
}

/**
 * Returns the variables that a process was started with. macOS doesn't tell, but its shell keeps them all.
 * @param {string} pid
 * @returns {[string, string][]}
 */
function originalEnvironment(pid) {
  let text;
  try {
    text = readFileSync(`/proc/${pid}/environ`, "utf8");
  } catch {
    return [];
  }
  return [...text.matchAll(/([^=\0]+)=([^\0]*)\0/g)].map(([, name, value]) => [name, value]);
}

function launch() {
  Object.assign(process.env, Object.fromEntries(JSON.parse(process.env[CARRIED] ?? "[]")));
  delete process.env[CARRIED];

  const command = [locateBinary(), ...process.argv.slice(2)];
  if (!process.execve) fail(`it needs Node 26 or later, but this is ${process.version}`);
  process.execve(command[0], command, process.env);
}

module.exports = { launch, shellCommand };
