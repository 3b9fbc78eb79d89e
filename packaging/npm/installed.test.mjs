// Tests the npm packages that packaging/tests/installed has installed in the folder $PROJECT.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { existsSync, readFileSync, readlinkSync, realpathSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Launcher } from "../../interop/processes/launcher.mjs";
import { eventually } from "../../interop/processes/wait.mjs";

const project = realpathSync(process.env.PROJECT);
const command = join(project, "node_modules/.bin/dunlin");
const binary = join(project, `node_modules/@dunlin/cli-${process.platform}-${process.arch}/dunlin`);

/** Yarn starts the command with Node, and the other package managers by its shebang. */
const STARTS = { "by its shebang": [], "with Node": [process.execPath] };

function run(program, args, variables = {}) {
  const env = { ...process.env, ...variables };
  const { status, stdout, stderr } = spawnSync(program, args, { cwd: project, encoding: "utf8", env });
  return { status, stdout, stderr };
}

test("arguments, output and exit codes pass through", () => {
  for (const [status, ...args] of [[0, "--version"], [2, "no such '$command' *"], [2, ""]]) {
    const expected = { ...run(binary, args), status };
    assert.deepEqual(run(command, args), expected);
    assert.deepEqual(run(process.execPath, [command, ...args]), expected);
  }
});

for (const [how, prefix] of Object.entries(STARTS)) {
  test(`started ${how}, the binary receives each signal once, and ends with the launcher`, async (t) => {
    const launcher = new Launcher(project, command, join(project, "logs"));
    t.after(() => launcher.close());
    launcher.hostOf = () => ({ address: launcher.host, command: prefix });
    // With `env`, the launcher leads a process group. A second signal would abort the delay.
    launcher.describe = () => ({ listeners: ["clients", "admin"], env: process.env, settings: { "node.stop_delay": "500ms" } });
    for (const [signal, outcome] of [["SIGINT", 0], ["SIGTERM", 0], ["SIGKILL", "SIGKILL"]]) {
      await launcher.start(0);
      const { child, ended } = launcher.process(0);
      assert.equal(readlinkSync(`/proc/${child.pid}/exe`), binary);
      launcher.signal(0, "SIGHUP");
      // A terminal signals the whole group.
      process.kill(-child.pid, signal);
      assert.equal(await ended, outcome);
      await eventually(() => assert.rejects(fetch(`http://${launcher.address(0, "admin")}/readyz`)));
    }
  });
}

test("a preload in NODE_OPTIONS neither prints nor prevents the start", (t) => {
  const preload = join(project, "prints.cjs");
  writeFileSync(preload, 'console.log("preloaded"); console.error("preloaded");');
  t.after(() => rmSync(preload));

  for (const NODE_OPTIONS of ["--require ./prints.cjs", "--import ./prints.cjs", "--require ./missing.cjs"]) {
    assert.deepEqual(run(command, ["--version"], { NODE_OPTIONS }), run(binary, ["--version"]));
  }
});

test("the binary receives NODE_OPTIONS unchanged, and no variable of the launcher", async (t) => {
  const launcher = new Launcher(project, command, join(project, "logs"));
  t.after(() => launcher.close());

  for (const variables of [{ NODE_OPTIONS: '--require "./a $missing module.cjs"' }, {}]) {
    launcher.describe = () => ({ listeners: ["clients", "admin"], env: { PATH: process.env.PATH, ...variables } });
    await launcher.start(0);
    const entries = readFileSync(`/proc/${launcher.process(0).child.pid}/environ`, "utf8").split("\0");
    await launcher.stop(0);

    const expected = Object.entries(variables).map((entry) => entry.join("="));
    assert.deepEqual(entries.filter((entry) => /^(NODE_OPTIONS|dunlin)/i.test(entry)), expected);
  }
});

test("a variable whose name the shell would drop reaches the binary", () => {
  const variables = { "DUNLIN_CHANNELS__team-chat__ALLOW": "it's $wrong", NODE_OPTIONS: "--require ./missing.cjs" };
  const expected = run(binary, ["check-config"], variables);
  assert.match(expected.stderr, /team-chat/);
  assert.deepEqual(run(command, ["check-config"], variables), expected);
});

test("a preload that resolves packages, as Plug'n'Play does, still finds the binary", (t) => {
  const folder = join(binary, "..");
  const hidden = join(project, "hidden-binary");
  const preload = join(project, "resolves.cjs");
  const expected = run(binary, ["--version"]);
  writeFileSync(preload, `
    const Module = require("node:module");
    const resolve = Module._resolveFilename;
    Module._resolveFilename = (name, ...rest) =>
      name.startsWith("@dunlin/cli-") ? ${JSON.stringify(join(hidden, "package.json"))} : resolve(name, ...rest);
  `);
  renameSync(folder, hidden);
  t.after(() => {
    renameSync(hidden, folder);
    rmSync(preload);
  });

  assert.deepEqual(run(command, ["--version"], { NODE_OPTIONS: "--require ./resolves.cjs" }), expected);
});

test("started with Node on Windows, the launcher points to WSL", () => {
  const script = 'Object.defineProperty(process, "platform", { value: "win32" }); require(process.argv[1]);';
  const { status, stderr } = run(process.execPath, ["--eval", script, command]);
  assert.match(stderr, /inside WSL/);
  assert.equal(status, 1);
});

test("a missing or mismatched binary fails with the package's name", (t) => {
  const manifest = join(binary, "../package.json");
  const original = readFileSync(manifest);
  t.after(() => writeFileSync(manifest, original));
  writeFileSync(manifest, '{ "version": "0.0.1" }');
  assert.match(run(command, []).stderr, /cli-\S+ is version 0\.0\.1/);
  rmSync(manifest);
  const { status, stderr } = run(command, []);
  assert.match(stderr, /cli-\S+ is not installed/);
  assert.equal(status, 1);
});

test("each of the client's modules has types, and loads unless it needs React", () => {
  const folder = join(project, "node_modules/@dunlin/client");
  const { exports } = JSON.parse(readFileSync(join(folder, "package.json"), "utf8"));
  for (const { types, default: code = types } of Object.values(exports)) {
    assert(existsSync(join(folder, types)) && existsSync(join(folder, code)), code);
  }
  const paths = Object.keys(exports).filter((path) => exports[path].default && !path.includes("react"));
  const imports = paths.map((path) => `import "${join("@dunlin/client", path)}";`).join("");
  assert.deepEqual(run(process.execPath, ["--input-type=module", "--eval", imports]), { status: 0, stdout: "", stderr: "" });
});
