// postgres.mjs: a PostgreSQL server as one of a project's processes. All JavaScript harnesses start it here.
import { execFile } from "node:child_process";
import { chmodSync, existsSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";

/** @import { Project } from "./project.mjs" */

const execute = promisify(execFile);

/** The user and group ID of `nobody`. */
const NOBODY = 65534;

/** A server on port 5432 with one user, who owns a database of the same name, as in the official image. */
export class Postgres {
  #project;
  #settings;

  /**
   * @param {Project} project runs the server under the name "postgres", and keeps its log
   * @param {{ folder: string, host: string, user: string, password: string }} settings The caller removes
   *   `folder`, which holds the data and the Unix socket.
   */
  constructor(project, settings) {
    this.#project = project;
    this.#settings = settings;
  }

  /** Starts the server and waits until it accepts connections. The first start creates the database. */
  async start() {
    const { folder, host, user } = this.#settings;
    const programs = (await execute("pg_config", ["--bindir"])).stdout.trim();
    const isNew = !existsSync(join(folder, "data"));
    if (isNew) await this.#initialize(programs);
    // The machine does not crash, so `fsync` would only cost time.
    const server = [`${programs}/postgres`, "-D", "data", "-h", host, "-k", folder, "--fsync=off"];
    // In its own session, the server gets its share of the processors on a busy machine.
    this.#project.spawn("postgres", unprivileged(server), { cwd: folder, detached: true });
    const connection = ["--host", folder, "--username", user];
    await this.#project.ready("postgres", () => execute(`${programs}/pg_isready`, connection));
    if (isNew) await execute(`${programs}/createdb`, [...connection, user]);
  }

  /** Disconnects all clients and shuts the server down. Its data stays for the next start. */
  async stop() {
    const { child, ended } = this.#project.process("postgres");
    child.kill("SIGINT");
    await ended;
  }

  /** @param {string} programs the folder that contains `initdb` */
  async #initialize(programs) {
    const { folder, user, password } = this.#settings;
    mkdirSync(folder, { recursive: true });
    // The server may run as another user.
    chmodSync(folder, 0o777);
    writeFileSync(join(folder, "password"), password);
    const options = [`--username=${user}`, "--pwfile=password", "--encoding=UTF8", "--no-locale", "--no-sync"];
    const [program, ...args] = unprivileged([`${programs}/initdb`, "--pgdata=data", "--auth=trust", ...options]);
    await execute(program, args, { cwd: folder });
    // SCRAM takes a large part of a second in a debug build.
    writeFileSync(join(folder, "data/pg_hba.conf"), "local all all trust\nhost all all all password\n");
  }
}

/** Wraps a command so that it does not run as root, which PostgreSQL rejects. @param {string[]} command */
function unprivileged(command) {
  if (process.getuid?.() !== 0) return command;
  // Root is the only user in the sandbox of network.mjs, so there it takes a nested user namespace.
  return process.env.IS_IN_SANDBOX
    ? ["unshare", "--user", `--map-user=${NOBODY}`, `--map-group=${NOBODY}`, ...command]
    : ["setpriv", `--reuid=${NOBODY}`, `--regid=${NOBODY}`, "--clear-groups", ...command];
}
