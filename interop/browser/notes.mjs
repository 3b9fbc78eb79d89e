// notes.mjs: runs the first live list of docs/live-board.md in Chromium, with the guide's own files.
//
// Usage: node notes.mjs DUNLIN PROJECT LOGS
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { blocksOf } from "../manual/blocks.mjs";
import { get } from "../processes/launcher.mjs";
import { eventually } from "../processes/wait.mjs";
import { withDatabase } from "./board-project.mjs";
import { launch } from "./chromium.mjs";

const FILES = { "notes.toml": "toml", "notes.js": "js", "public/notes.html": "html" };
const [, insert] = blocksOf("live-board.md", "sh").join("").match(/--command "(.*)"/) ?? assert.fail("the guide adds no row");

await withDatabase(process.argv.slice(2), async ({ project, db }) => {
  for (const [path, language] of Object.entries(FILES)) {
    const [code] = blocksOf("live-board.md", language);
    writeFileSync(join(project.folder, path), code.replaceAll("127.0.0.1", project.host));
  }

  const url = `http://${project.host}:8000/notes.html`;
  project.describe = () => ({ config: "notes.toml", listeners: ["admin"] });
  await project.start(0);
  await project.run("app", [process.execPath, "notes.js"], () => get(url));

  const browser = await launch();
  try {
    const page = await browser.newPage({ viewport: { width: 480, height: 200 } });
    /** @type {Error[]} */
    const errors = [];
    page.on("pageerror", (error) => errors.push(error));
    const expectRows = (/** @type {number} */ count) =>
      eventually(async () => assert.equal(await page.textContent("pre"), Array(count).fill("Hello").join("\n")));

    // The first loads could show a row without any trigger, so a single one proves nothing.
    await page.goto(url);
    for (const count of [1, 2, 3]) {
      await db.query(insert);
      await expectRows(count);
    }
    await page.screenshot({ path: join(project.logs, "notes.png") });
    console.log("ok: new rows appear without a reload");

    await project.end(0, "SIGKILL");
    await db.query(insert);
    await project.start(0);
    await expectRows(4);
    console.log("ok: the page catches up after a crash of the node");

    await project.stop(0);
    await page.reload();
    await expectRows(4);
    assert.deepEqual(errors, []);
    console.log("ok: without a node, the page still loads its rows");
  } finally {
    await browser.close();
  }
});
