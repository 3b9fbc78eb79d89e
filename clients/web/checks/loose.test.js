// loose.test.js: runs the tests of sessions, rooms, logins, pages, state and channels with the modules as Babel's loose mode compiles them.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { transformSync } from "@babel/core";

const TESTS = ["channels", "lifecycle", "login", "order", "page", "replica", "resume", "stay", "sync"].map((name) => `test/${name}.test.js`);

test("the client works after Babel's loose mode has compiled it", (t) => {
  const folder = mkdtempSync(join(tmpdir(), "dunlin-loose-"));
  t.after(() => rmSync(folder, { recursive: true }));
  const source = (/** @type {string} */ path) => new URL(`../${path}`, import.meta.url);
  for (const path of ["package.json", "test", "testing"]) cpSync(source(path), join(folder, path), { recursive: true });
  for (const name of ["dunlin.js", "sync.js", "channels.js"]) {
    const { code } = transformSync(readFileSync(source(name), "utf8"), {
      presets: [["@babel/preset-env", { loose: true, modules: false, targets: "ie 11" }]],
    });
    assert.match(code, /Loose\(/);
    writeFileSync(join(folder, name), code);
  }
  // With this variable the child would report to this test's runner, and always end with the status 0.
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined };
  const { status, stdout } = spawnSync(process.execPath, ["--test", ...TESTS], { cwd: folder, env, encoding: "utf8", timeout: 120_000 });
  assert.equal(status, 0, stdout);
});
