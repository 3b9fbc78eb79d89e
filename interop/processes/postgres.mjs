// postgres.mjs: a PostgreSQL server as one of a launcher's processes. All JavaScript harnesses start it here.
import { execFile } from "node:child_process";
import { chmodSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";

/** @import { Launcher } from "./launcher.mjs" */

const execute = promisify(execFile);

/** The user and group ID of `nobody`. */
const NOBODY = 65534;

/**
 * Starts a server on port 5432 of the launcher's host, and waits until it accepts connections. As in the official
 * image, the first start creates the user and a database of the same name.
 * @param {Launcher} launcher
 */
export async function startPostgres(launcher, user = "dunlin", password = "hunter2") {
  const folder = join(launcher.data, "postgres");
  const programs = (await execute("pg_config", ["--bindir"])).stdout.trim();
  const isNew = !existsSync(folder);
  if (isNew) {
    mkdirSync(folder);
    // The server may run as another user.
    chmodSync(launcher.data, 0o711);
    chmodSync(folder, 0o777);
    writeFileSync(join(folder, "password"), password);
    const options = [`--username=${user}`, "--pwfile=password", "--encoding=UTF8", "--no-locale", "--no-sync"];
    const [program, ...args] = unprivileged([`${programs}/initdb`, "--pgdata=data", "--auth=trust", ...options]);
    await execute(program, args, { cwd: folder });
    // SCRAM takes a large part of a second in a debug build.
    writeFileSync(join(folder, "data/pg_hba.conf"), "local all all trust\nhost all all all password\n");
  }
  // The machine does not crash, so `fsync` would only cost time.
  const server = unprivileged([`${programs}/postgres`, "-D", "data", "-h", launcher.host, "-k", folder, "--fsync=off"]);
  const connection = ["--host", folder, "--username", user];
  const probe = () => execute(`${programs}/pg_isready`, connection);
  // In its own session, the server gets its share of the processors on a busy machine. After SIGKILL, its other
  // processes could still write to the folder.
  await launcher.run("postgres", server, probe, { cwd: folder, detached: true, killSignal: "SIGINT" });
  if (isNew) await execute(`${programs}/createdb`, [...connection, user]);
}

/**
 * Runs a project's `cluster/postgres.sh` on the launcher's host, and waits until its server accepts connections.
 * @param {Launcher} launcher @param {string} script @param {string} url
 */
export async function runProjectDatabase(launcher, script, url) {
  // The server may run as another user, who can't enter the project.
  const folder = join(launcher.data, "postgres");
  mkdirSync(folder);
  chmodSync(launcher.data, 0o711);
  chmodSync(folder, 0o777);

  const command = unprivileged(["sh", "-c", readFileSync(script, "utf8"), script, "-h", launcher.host, "--fsync=off"]);
  const probe = () => execute("pg_isready", ["--dbname", url]);
  await launcher.run("postgres", command, probe, { cwd: folder, detached: true, killSignal: "SIGINT" });
}

/** Returns the rows of a statement as text, from the server of `startPostgres`. @param {Launcher} launcher @param {string} statement */
export async function query(launcher, statement) {
  const connection = ["--host", join(launcher.data, "postgres"), "--username", "dunlin"];
  return (await execute("psql", [...connection, "--no-psqlrc", "--tuples-only", "--command", statement])).stdout;
}

/** Disconnects all clients and shuts the server down. Its data stays for the next start. @param {Launcher} launcher */
export const stopPostgres = (launcher) => launcher.end("postgres", "SIGINT");

/** Wraps a command so that it does not run as root, which PostgreSQL rejects. @param {string[]} command */
function unprivileged(command) {
  if (process.getuid?.() !== 0) return command;
  // Root is the only user in the sandbox of network.mjs, so there it takes a nested user namespace.
  return process.env.IS_IN_SANDBOX
    ? ["unshare", "--user", `--map-user=${NOBODY}`, `--map-group=${NOBODY}`, ...command]
    : ["setpriv", `--reuid=${NOBODY}`, `--regid=${NOBODY}`, "--clear-groups", ...command];
}
