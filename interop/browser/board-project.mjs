// board-project.mjs: an installed project of `dunlin new --board` with its own PostgreSQL.
import { writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { Launcher } from "../processes/launcher.mjs";
import { startPostgres } from "../processes/postgres.mjs";

// The part of the package `pg` that the checks use.
/** @typedef {(sql: string, values?: unknown[]) => Promise<{ rows: any[] }>} Query */
/** @typedef {{ query: Query, connect(): Promise<{ query: Query, release(): void }> }} Pool */

/**
 * Runs a check, and then stops all processes.
 * @param {string[]} args the command `dunlin`, the project's folder, and a folder for logs
 * @param {(setup: { project: Launcher, db: Pool }) => Promise<void>} check
 */
export async function withDatabase([dunlin, folder, logs], check) {
  const project = new Launcher(folder, dunlin, logs);
  const url = `postgres://board:board@${project.host}/board`;
  writeFileSync(join(project.folder, "database.url"), `${url}\n`);
  const { Pool } = createRequire(join(project.folder, "package.json"))("pg");
  const db = new Pool({ connectionString: url });
  // Idle connections report the shutdown below. A failed query still rejects.
  db.on("error", () => {});
  try {
    await startPostgres(project, "board", "board");
    await check({ project, db });
  } finally {
    await project.close();
  }
}
