// node-image.mjs: builds and starts a project of `dunlin new --node` with the commands in its Dockerfile, but
// without a container. A browser then plays it through a deployment.
//
// Usage: node node-image.mjs FOLDER PROJECT DUNLIN. `dunlin` must be on the PATH. Logs and a screenshot go to FOLDER.
import assert from "node:assert/strict";
import { execFileSync, execSync } from "node:child_process";
import { cpSync, existsSync, readFileSync } from "node:fs";
import { join, relative } from "node:path";
import { Launcher } from "../processes/launcher.mjs";
import { launch } from "./chromium.mjs";
import { claim, newPage, verdict } from "./claims.mjs";

const [folder, project, dunlin] = process.argv.slice(2);
const launcher = new Launcher("image", dunlin, folder, { isTemporary: true });
const url = `http://${launcher.address(0, "clients")}/`;
const linesOf = (/** @type {string} */ file) => readFileSync(join(project, file), "utf8").trim().split("\n");

/** Returns the argument of each instruction with this name. @param {string} name */
const instructions = (name) =>
  linesOf("Dockerfile").filter((line) => line.startsWith(`${name} `)).map((line) => line.slice(name.length + 1));

const env = {
  PATH: process.env.PATH,
  ...Object.fromEntries(instructions("ENV").map((pair) => pair.replaceAll("'", "").replace("*", launcher.host).split("="))),
  DUNLIN_ADMIN__LISTEN: launcher.address(0, "admin"),
  DUNLIN_STORE__DIRECTORY: join(launcher.data, "store"),
};

function build() {
  for (const line of instructions("RUN")) execSync(line, { cwd: launcher.folder, stdio: ["ignore", "ignore", "inherit"] });
}

function start() {
  const command = [...instructions("ENTRYPOINT"), ...instructions("CMD")].flatMap((list) => JSON.parse(list));
  const [program, ...args] = JSON.parse(instructions("HEALTHCHECK CMD")[0]);
  return launcher.run(0, command, async () => execFileSync(program, args, { cwd: launcher.folder, env, stdio: "pipe" }), { env });
}

const ignored = linesOf(".dockerignore");
cpSync(project, launcher.folder, { recursive: true, filter: (path) => !ignored.includes(relative(project, path)) });
build();
await start();

/** @type {string[]} */
const complaints = [];
const browser = await launch();
const page = await newPage(browser, { viewport: { width: 1280, height: 800 } }, url, complaints);

await claim("the image's command serves the built game without development packages", async () => {
  for (const name of ["typescript", "vite"]) assert(!existsSync(join(launcher.folder, "node_modules", name)), name);
  await page.goto(url);
  await page.locator("#ducks .bot .tally", { hasText: /^[1-9]/ }).first().waitFor();
  await page.screenshot({ path: join(folder, "built.png") });
  assert.deepEqual(complaints, []);
});
await claim("the sources stay private", async () => {
  for (const path of ["rooms.ts", "dunlin.toml", "shared/step.ts"]) assert.equal((await fetch(url + path)).status, 404, path);
});
await claim("after a graceful stop and a new build, the open page reloads itself and plays on", async () => {
  await launcher.stop(0);
  launcher.edit("page/game.js", 'live: "connected"', 'live: "swimming"');
  build();
  await start();
  await page.locator("#state", { hasText: "swimming" }).waitFor();
});
await browser.close();
await launcher.close();
verdict();
