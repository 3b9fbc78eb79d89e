// runtimes.test.js: runs the tests of the client, with the scripts for all clients, in the runtimes of testing/runtimes.js and after their compilers.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cpSync, mkdtempSync, readFileSync, readdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { fileURLToPath, pathToFileURL } from "node:url";
import { transformSync } from "@babel/core";
import { node } from "../testing/runtimes.js";

const WEB = fileURLToPath(new URL("..", import.meta.url));
const MODULES = ["dunlin.js", "sync.js", "room.js", "predict.js", "channels.js", "minigame.js", ...scriptsIn("minigame")];
/** The others are about these runtimes themselves or the tabs and streams of a browser, or read the source as it is written. */
const TESTS = scriptsIn("test").filter((path) => !/^test\/(connection|events|files|minigame.*|page|room-tabs|sequences|sse)\.test\.js$/.test(path));
const HARNESS = ["runtimes", "fake-platform", "in-runtime", "through-platform"].map((name) => `testing/${name}.js`);

// Cocos and Metro compile with Babel 7.
const LOOSE = ["@babel/preset-env", { loose: true, modules: false, targets: "ie 11" }];
const METRO = ["module:@react-native/babel-preset", { disableImportExportTransform: true, enableBabelRuntime: false }];

// Tests that do not apply in some runtimes, and so fail there.
const NEED_PAGE = [
  "runs when the network returns or the page becomes visible, until the client is closed",
  "a hidden page does not probe, and searches when it is shown",
  "a 401 from the user function ends the session at once, and the next user's login counts again",
  "in a page, a recheck waits for the logout's cookie, and checks again for a slow one",
  "in a worker, a recheck waits for the logout's cookie, and checks again for a slow one",
  "in React Native, a recheck waits for the logout's cookie, and checks again for a slow one",
  "focus presents the current headers, and renews a cookie",
  "focus presents the current headers, and spares a fixed ticket",
  "focus events are merged and postponed, but not dropped",
  "Ann's restored page continues the stored session of ann",
  "Ann's restored page continues the stored session of bob",
];
const NEEDS_SOURCE = "the module has the size that its README names";
const NEEDS_NO_SOCKET = "must be absolute without a page, and a WebSocket class is required";
/** These use fields of their fake socket that the platform hides: `bufferedAmount`, `terminate`, the handlers, and a `close` after the end. */
const NEED_DIRECT_SOCKET = [
  "is sent without an ID, and the result tells whether it was sent",
  "terminates a socket whose server does not answer, if the runtime supports it",
  "events of an old socket are ignored",
  "a client that is sent away reconnects in time while the old server still answers a slow request",
];

const CASES = [
  { title: "with only ECMAScript, timers and wx", runtime: "wechat", failing: [...NEED_PAGE, NEEDS_NO_SOCKET, ...NEED_DIRECT_SOCKET] },
  { title: "in a mini game of Cocos", runtime: "cocos-wechat", preset: LOOSE, failing: [...NEED_PAGE, NEEDS_SOURCE, NEEDS_NO_SOCKET, ...NEED_DIRECT_SOCKET] },
  { title: "in React Native", runtime: "react-native", preset: METRO, failing: [...NEED_PAGE, NEEDS_SOURCE] },
  { title: "in a page of Cocos", preset: LOOSE, tests: ["test/lifecycle.test.js", "test/page.test.js"], failing: [] },
];

/** @param {string} folder */
function scriptsIn(folder) {
  return readdirSync(join(WEB, folder), { recursive: true, encoding: "utf8" }).flatMap((name) => (name.endsWith(".js") ? `${folder}/${name}` : []));
}

/**
 * Copies the package and links the files that its tests read. Returns the folder of the package.
 * @param {string} root
 */
function copyPackage(root) {
  const folder = join(root, "clients/web");
  cpSync(WEB, folder, { recursive: true, filter: (path) => path !== join(WEB, "checks") });
  for (const path of ["docs", "examples", "interop"]) symlinkSync(join(WEB, "../..", path), join(root, path));
  return folder;
}

/** Compiled modules by preset and path. @type {Map<string, string>} */
const compiled = new Map();

/**
 * @param {string} folder
 * @param {unknown[]} preset
 */
function compileModules(folder, preset) {
  for (const path of MODULES) {
    const [key, filename] = [`${preset[0]} ${path}`, join(folder, path)];
    if (!compiled.has(key)) compiled.set(key, transformSync(readFileSync(filename, "utf8"), { filename, presets: [preset] }).code);
    writeFileSync(filename, compiled.get(key));
  }
  assert.match(readFileSync(join(folder, "dunlin.js"), "utf8"), /PrivateFieldLoose/);
}

/**
 * Gives the tests the globals of Node as variables, which the client does not see, and makes their clients connect through the platform.
 * @param {string} folder
 */
function adaptTests(folder) {
  const prelude = `const { ${Object.keys(node).join(", ")} } = globalThis.testGlobals; `;
  const entry = pathToFileURL(join(folder, "testing/through-platform.js"));
  for (const path of [...TESTS, ...scriptsIn("testing")].filter((path) => !HARNESS.includes(path))) {
    const file = join(folder, path);
    writeFileSync(file, prelude + readFileSync(file, "utf8").replace(/from "(\.\.\/)+dunlin\.js"/, `from "${entry}"`));
  }
}

/**
 * Runs a file of tests. Resolves with the number of passed tests, and the failed ones.
 * @param {string} folder
 * @param {string} path
 * @param {string} [runtime]
 */
async function run(folder, path, runtime) {
  // With NODE_TEST_CONTEXT the child would report to this test's runner. More random steps would test only logic that all runtimes share.
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined, DUNLIN_STATE_STEPS: undefined, SEEDS: "30", RUNTIME: runtime };
  const args = [...(runtime ? ["--import", "./testing/in-runtime.js"] : []), "--test-reporter=tap", path];
  const { status, output } = await new Promise((resolve) => {
    execFile(process.execPath, args, { cwd: folder, env, timeout: 120_000, maxBuffer: 1 << 26 }, (error, stdout, stderr) =>
      resolve({ status: error ? error.code : 0, output: stdout + stderr }),
    );
  });
  const passed = Number(output.match(/^# pass (\d+)$/m)?.[1]);
  const reports = Array.from(output.matchAll(/^ *not ok \d+ - (.*)\n[^]*?^ *\.\.\.$/gm)).filter(([report]) => !report.includes("subtestsFailed"));
  assert.ok(passed > 0 && (status === 0 || reports.length > 0), `${path}: ${output}`);
  return { passed, failed: reports.map(([report, name]) => ({ name, report })) };
}

describe("the tests of the client pass", { concurrency: 2 }, () => {
  for (const { title, runtime, preset, tests = TESTS, failing } of CASES) {
    test(title, async (t) => {
      const root = mkdtempSync(join(tmpdir(), "dunlin-runtime-"));
      t.after(() => rmSync(root, { recursive: true }));
      const folder = copyPackage(root);
      if (preset) compileModules(folder, preset);
      if (runtime) adaptTests(folder);
      const results = [];
      for (const path of tests) results.push(await run(folder, path, runtime));
      const failed = results.flatMap((result) => result.failed);
      const unexpected = failed.filter(({ name }) => !failing.includes(name));
      assert.ok(unexpected.length === 0, unexpected.map(({ report }) => report).join("\n"));
      assert.deepEqual(failed.map(({ name }) => name).sort(), [...failing].sort(), "an exception is not needed any more");
      t.diagnostic(`${results.reduce((sum, { passed }) => sum + passed, 0)} passed`);
    });
  }
});
