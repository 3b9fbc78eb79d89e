// `dunlin dev` follows each kind of file that rooms on Node depend on, and no file that they write.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Project } from "./project.js";
import { eventually } from "./real-node.js";

const ROOMS = `import { Room } from "dunlin";
import { execFileSync, fork } from "node:child_process";
import { once } from "node:events";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { Worker } from "node:worker_threads";
import aliased from "@alias";
import installed from "installed";

const scores = readFileSync("scores.txt", "utf8");
const values = {
  map: readFileSync(new URL("map.txt", import.meta.url), "utf8"),
  levels: readdirSync("levels").join(),
  local: existsSync("local.json"),
  envFile: process.env.COLOR,
  dotenv: process.env.SIZE,
  preload: globalThis.preloaded,
  aliased,
  installed,
  worker: (await once(new Worker("./worker.cjs"), "message"))[0],
  fork: (await once(fork("./fork.mjs"), "message"))[0],
  shell: String(execFileSync("sh", ["bot.sh"])),
};
let late;

export class Game extends Room {
  state = { calls: 0 };
  messages = {
    values: async () => {
      late ??= { lateFile: await readFile("late.txt", "utf8"), lateModule: (await import("./late.mjs")).default };
      return { ...values, ...late };
    },
    score: async () => {
      await writeFile("scores.txt", scores + ++this.state.calls);
      return [process.pid, this.state.calls];
    },
  };
}`;

/** By the field of `values`: the file, its text for a value, and the field's value after the edit if that isn't "new". */
const EDITS = {
  map: ["map.txt", (text) => text],
  envFile: ["more.env", (text) => `COLOR=${text}`],
  dotenv: [".env", (text) => `SIZE=${text}`],
  preload: ["preloaded.mjs", (text) => `globalThis.preloaded = "${text}";`],
  aliased: ["tsconfig.json", (text) => `{ "compilerOptions": { "paths": { "@alias": ["./${text}.ts"] } } }`],
  installed: ["node_modules/installed/index.js", (text) => `module.exports = "${text}";`],
  worker: ["worker.cjs", (text) => `require("node:worker_threads").parentPort.postMessage("${text}");`],
  fork: ["fork.mjs", (text) => `process.send("${text}", () => process.disconnect());`],
  shell: ["bot.sh", (text) => `printf ${text}`],
  lateFile: ["late.txt", (text) => text],
  lateModule: ["late.mjs", (text) => `export default "${text}";`],
};

async function develop(t) {
  const project = new Project({
    ...Object.fromEntries(Object.values(EDITS).map(([path, textOf]) => [path, textOf("old")])),
    "package.json": '{ "type": "module" }',
    "rooms.ts": ROOMS,
    "instrument.mjs": 'import "./preloaded.mjs";',
    "old.ts": 'export default "old";',
    "new.ts": 'export default "new";',
    "levels/1.txt": "",
    "scores.txt": "",
  });
  t.after(() => project.remove());

  const flags = ["--env-file=more.env", "--require", "dotenv/config", "--import", "tsx", "--import", "./instrument.mjs"];
  const server = project.dunlin("dev --port=0", { main: "rooms.ts", node: [process.execPath, ...flags] });
  const client = await project.join(server);
  const becomes = (field, value) => eventually(async () => assert.equal((await client.request("Game.values"))[field], value, field));
  return { project, server, client, becomes };
}

test("a running room takes each file that it has read anew, and keeps its state", async (t) => {
  const { project, client, becomes } = await develop(t);
  await client.request("Game.score");

  for (const [field, [path, textOf]] of Object.entries(EDITS)) {
    await becomes(field, "old");
    project.write(path, textOf("new"));
    await becomes(field, "new");
  }
  project.write("levels/2.txt", "");
  await becomes("levels", "1.txt,2.txt");
  project.write("local.json", "");
  await becomes("local", true);

  assert.equal((await client.request("Game.score"))[1], 2);
});

test("a file that the rooms write reloads nothing, and an edit of the settings is reported", async (t) => {
  const { project, server, client } = await develop(t);
  const [pid] = await client.request("Game.score");

  project.write("dunlin.toml", `${readFileSync(join(project.folder, "dunlin.toml"))}\n# An edit.`);
  await server.printed(/the settings have changed/);
  await sleep(5000);
  assert.deepEqual(await client.request("Game.score"), [pid, 2]);
  assert.doesNotMatch(server.output, /reloaded/);
});

test("code that lacks a file or a package is tried again once that exists", async (t) => {
  const { project, server, becomes } = await develop(t);

  project.write("rooms.ts", ROOMS.replace("map.txt", "atlas.txt"));
  await server.printed(/cannot reload.*atlas\.txt|atlas\.txt.*cannot reload/);
  project.write("atlas.txt", "atlas");
  await becomes("map", "atlas");

  project.write("rooms.ts", ROOMS.replace('"installed"', '"added"'));
  await server.printed(/Cannot find package 'added'/);
  project.write("node_modules/added/index.js", 'module.exports = "added";');
  project.write("package-lock.json", "{}");
  await becomes("installed", "added");
});
