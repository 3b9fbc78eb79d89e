// board-project.mjs: an installed project of `dunlin new --board` with its own PostgreSQL.
import { randomInt } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Postgres } from "../processes/postgres.mjs";
import { Project } from "../processes/project.mjs";

// The part of the package `pg` that the checks use.
/** @typedef {(sql: string, values?: unknown[]) => Promise<{ rows: any[] }>} Query */
/** @typedef {{ query: Query, connect(): Promise<{ query: Query, release(): void }> }} Pool */

/**
 * Runs a check, and then stops all processes. They use their usual ports on a random loopback network.
 * @param {string[]} args the command `dunlin`, the project's folder, and a folder for logs
 * @param {(setup: { project: Project, network: string, db: Pool }) => Promise<void>} check
 */
export async function withDatabase([dunlin, folder, logs], check) {
  const project = new Project(folder, dunlin, logs);
  const network = `127.${randomInt(150, 200)}.${randomInt(256)}`;
  const data = mkdtempSync(join(tmpdir(), "dunlin-board-"));
  const postgres = new Postgres(project, { folder: data, host: `${network}.1`, user: "board", password: "board" });
  const url = `postgres://board:board@${network}.1/board`;
  writeFileSync(join(project.folder, "database.url"), `${url}\n`);
  const { Pool } = createRequire(join(project.folder, "package.json"))("pg");
  const db = new Pool({ connectionString: url });
  // Idle connections report the shutdown below. A failed query still rejects.
  db.on("error", () => {});
  try {
    await postgres.start();
    await check({ project, network, db });
  } finally {
    await postgres.stop();
    await project.close();
    rmSync(data, { recursive: true });
  }
}

/**
 * Starts a node, and waits until it is ready. Its process is named after its host.
 * @param {Project} project
 * @param {string} host
 * @param {string[]} flags of `serve`
 */
export async function serve(project, host, flags) {
  const addresses = [`clients.listen=${host}:3250`, `admin.listen=${host}:7070`, `clients.origins=http://${host}:8000`];
  const command = [project.program, "serve", ...flags, ...addresses.map((setting) => `--set=${setting}`)];
  project.spawn(host, command);
  await project.ready(host, `http://${host}:7070/readyz`);
}
