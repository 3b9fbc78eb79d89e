// files.test.js: a real node serves a game's files over a slow link. The variable DUNLIN is the command's path.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";

import { serve, skip } from "../../clients/web/checks/node.js";
import { launch } from "./chromium.mjs";
import { DOT_COLOR, GROUND_COLOR, LEVEL, writeGame } from "./phaser/assets.mjs";
import { slowLink } from "./slow-link.mjs";

/** @typedef {import("node:test").TestContext} TestContext */

const BITS_PER_SECOND = 4_000_000;
const OPTIONS = { skip, timeout: 180_000 };

/** @param {TestContext} t */
function temporaryDirectory(t) {
  const directory = mkdtempSync(join(tmpdir(), "dunlin-files-"));
  t.after(() => rmSync(directory, { recursive: true }));
  return directory;
}

/**
 * @param {TestContext} t
 * @param {string[]} settings
 */
async function serveSlowly(t, settings) {
  const { url } = await serve(t, settings);
  return slowLink(t, Number(new URL(url).port), BITS_PER_SECOND);
}

for (const [scheme, client] of Object.entries({ http, https })) {
  test(`a 6 MB file arrives whole at 4 Mbit/s over ${scheme}`, OPTIONS, async (t) => {
    const directory = temporaryDirectory(t);
    const file = randomBytes(6_000_000);
    writeFileSync(join(directory, "world.bin"), file);

    const cwd = temporaryDirectory(t);
    execFileSync(process.env.DUNLIN, ["certs"], { cwd, stdio: "pipe" });
    const tls = [`clients.tls.certificate=${cwd}/certs/gate.pem`, `clients.tls.key=${cwd}/certs/gate.key`];
    // Loopback buffers take megabytes, so only a short timeout is sure to pass while the node is still writing.
    const settings = [`scripts.public=${directory}`, "clients.handshake_timeout=3s"];
    const link = await serveSlowly(t, client === https ? [...settings, ...tls] : settings);

    const ca = readFileSync(`${cwd}/certs/ca.pem`);
    const [response] = await once(client.get(`${scheme}://127.0.0.1:${link.port}/world.bin`, { ca }), "response");
    assert.ok(file.equals(await buffer(response)));
  });
}

test("a Phaser game works at 4 Mbit/s", OPTIONS, async (t) => {
  const directory = temporaryDirectory(t);
  writeGame(directory);
  const link = await serveSlowly(t, [`scripts.public=${directory}`, "scripts.fallback=index.html"]);

  const browser = await launch();
  t.after(() => browser.close());
  const page = await browser.newPage();
  const errors = [];
  page.on("pageerror", (error) => errors.push(error.message));
  page.on("console", (message) => {
    if (message.type() === "error") errors.push(message.text());
  });

  await t.test("it loads from a deep link, compressed", async () => {
    await page.goto(`http://127.0.0.1:${link.port}/game/first`);
    await page.getByText("ready").waitFor();
    assert.ok(link.bytes < 700_000, `${link.bytes} bytes`);
  });

  await t.test("it draws its images, and a click runs its sound and WebAssembly", async () => {
    const canvas = page.locator("canvas");
    const colorAt = (point) => canvas.evaluate((element, { x, y }) => [...element.getContext("2d").getImageData(x, y, 1, 1).data], point);
    assert.deepEqual(await colorAt({ x: 5, y: 5 }), [...GROUND_COLOR, 255]);
    assert.deepEqual(await colorAt(LEVEL), [...DOT_COLOR, 255]);

    await canvas.click({ position: { x: LEVEL.x, y: LEVEL.y } });
    await page.getByText(`score ${LEVEL.points}`).waitFor();
  });

  await t.test("a second visit reuses the files and the connections", async () => {
    const before = link.bytes;
    await page.reload();
    await page.getByText("ready").waitFor();
    assert.ok(link.bytes - before < 5_000, `${link.bytes - before} bytes`);
    assert.ok(link.connections <= 6, `${link.connections} connections`);
  });

  await t.test("its music seeks ahead of the download", async () => {
    const position = await page.locator("audio").evaluate(async (audio) => {
      const next = (event) => new Promise((resolve) => audio.addEventListener(event, resolve));
      audio.preload = "metadata";
      await next("loadedmetadata");
      audio.currentTime = 110;
      await next("seeked");
      return audio.currentTime;
    });
    assert.equal(position, 110);
  });

  assert.deepEqual(errors, []);
});
