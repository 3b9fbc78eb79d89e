// Code that runs under Node runs in a room: each row of programs.js runs in both, with the same outcome.

import assert from "node:assert/strict";
import { once } from "node:events";
import net from "node:net";
import { basename, dirname, join } from "node:path";
import { describe, test } from "node:test";
import { PROGRAMS } from "./programs.js";
import { Project } from "./project.js";
import { eventually } from "./real-node.js";

/** Returns a built project, and its entry. */
async function create(t, { files, build, entry = Object.keys(files)[0] }, hasPackage) {
  const project = new Project(files);
  t.after(() => project.remove());
  if (hasPackage) project.install("dunlin");

  if (build) {
    const builder = project.start(build, { NODE_PATH: join(import.meta.dirname, "node_modules") });
    assert.deepEqual(await builder.closed, [0, null], builder.output);
  }
  return { project, entry };
}

/** Runs a main file that imports the entry, as the project's own server would. */
async function runUnderNode(t, program) {
  const { flags = [], plainFlags = [], plainEntry, env } = program;
  const { project, entry: built } = await create(t, program, true);
  const entry = plainEntry ?? built;

  const isModule = /\.m[jt]s$/.test(entry) || (!/\.c[jt]s$/.test(entry) && /"module"/.test(program.files["package.json"]));
  const specifier = JSON.stringify(`./${basename(entry)}`);
  const main = join(dirname(entry), isModule ? "main.mjs" : "main.cjs");
  const code = `${isModule ? `import { Game } from ${specifier};` : `const { Game } = require(${specifier});`}
    Promise.resolve(new Game().messages.run()).then((result) => console.log("result:", JSON.stringify(result ?? null)));`;
  project.write(main, code);

  const run = project.start([process.execPath, ...plainFlags, ...flags, main], env);
  assert.deepEqual(await run.closed, [0, null], run.output);
  return { result: JSON.parse(run.output.match(/^result: (.*)/m)[1]), run };
}

async function startDunlin(t, command, program) {
  const { launcher = [process.execPath], flags = [], env, hasPackage } = program;
  const { project, entry } = await create(t, program, hasPackage);
  return { project, run: project.dunlin(command, { main: entry, node: [...launcher, ...flags], env }) };
}

async function runInRoom(t, program) {
  const { project, run } = await startDunlin(t, "serve", program);
  const client = await project.join(run);
  const result = await client.request("Game.run").catch((error) => assert.fail(`${error}\n${run.output}`));
  return { result, run };
}

async function compare(t, program) {
  const plain = await runUnderNode(t, program);
  if ("result" in program) assert.deepEqual(plain.result, program.result, plain.run.output);

  const hosted = await runInRoom(t, program);
  assert.deepEqual(hosted.result, plain.result);

  for (const text of program.prints ?? []) {
    for (const { run } of [plain, hosted]) await eventually(() => assert(run.output.includes(text), `no "${text}" in:\n${run.output}`));
  }
  const warningsOf = ({ run }) => new Set(run.output.match(/\w+Warning: [\w ]+/g));
  assert.deepEqual(warningsOf(hosted).difference(warningsOf(plain)), new Set());
}

async function checkCure(t, program) {
  const { run } = await startDunlin(t, "check-config", program);
  assert.deepEqual(await run.closed, [2, null], run.output);
  assert.match(run.output, program.cure);
}

describe("programs", { concurrency: 2 }, () => {
  for (const [claim, program] of Object.entries(PROGRAMS)) {
    if (program.cure) test(`the error says what to change for ${claim}`, (t) => checkCure(t, program));
    else test(claim, (t) => compare(t, program));
  }
});

const roomThatReturns = (code) => ({
  files: { "rooms.mjs": `import { Room } from "dunlin"; export class Game extends Room { messages = { run: () => ${code} }; }` },
});

test("Math.random is uniform, and doesn't come from V8's predictable generator", async (t) => {
  // V8 reads its seed only at its start, and the flag is hidden from dunlin.
  const program = roomThatReturns("Array.from({ length: 10_000 }, Math.random)");
  program.files["hide.cjs"] = "process.execArgv.shift();";
  program.flags = ["--random-seed=7", "--require", "./hide.cjs"];
  const { result: first } = await runInRoom(t, program);
  const { result: second } = await runInRoom(t, program);

  assert.equal(new Set([...first, ...second]).size, 20_000);
  for (let tenth = 0; tenth < 10; tenth++) {
    // This allows ten standard deviations.
    const count = first.filter((number) => Math.floor(number * 10) === tenth).length;
    assert(Math.abs(count - 1000) < 300, `${count} numbers are in tenth ${tenth}`);
  }
});

test("an ES module imports a .cts file that requires dunlin, which older releases of Node can't do alone", async (t) => {
  const program = roomThatReturns('import("./typed.cts").then((typed) => typed.default === Room)');
  program.files["typed.cts"] = 'module.exports = require("dunlin").Room as unknown;';
  for (const flags of [[], ["--import", "tsx"]]) assert.equal((await runInRoom(t, { ...program, flags })).result, true);
});

test("the preload of `dunlin dev` works beside a loader", async (t) => {
  const { project, run } = await startDunlin(t, "dev --port=0", { ...roomThatReturns("7"), flags: ["--import", "tsx"] });
  assert.equal(await (await project.join(run)).request("Game.run"), 7);
});

test("the hooks that a preload registers run", async (t) => {
  const program = { ...roomThatReturns("globalThis.registerLate() ?? null.x"), flags: ["--import", "./hooks.mjs"], hasPackage: true };
  program.files["hooks.mjs"] = `import { onError, onShutdown } from "dunlin";
    onError((error) => console.log("early", error.name));
    onShutdown(() => console.log("has flushed"));
    globalThis.registerLate = () => onError((error) => console.log("late", error.name));`;
  const { project, run } = await startDunlin(t, "serve", program);

  await assert.rejects((await project.join(run)).request("Game.run"));
  for (const pattern of [/early TypeError/, /late TypeError/]) await run.printed(pattern);
  run.child.kill();
  await run.printed(/has flushed/);
});

for (const [form, settingsFor] of Object.entries({
  "--inspect": (port) => ({ flags: [`--inspect=127.0.0.1:${port}`] }),
  "--inspect-port": (port) => ({ flags: ["--inspect-port", String(port), "--inspect"] }),
  "--inspect-wait in NODE_OPTIONS": (port) => ({ env: { NODE_OPTIONS: `--inspect-wait=${port}` } }),
})) {
  test(`the port of ${form} is opened without a complaint once it is free`, async (t) => {
    const holder = net.createServer().unref();
    await once(holder.listen(0, "127.0.0.1"), "listening");
    const { port } = holder.address();
    const { run } = await runInRoom(t, { ...roomThatReturns("1"), ...settingsFor(port) });

    holder.close();
    await run.printed(new RegExp(`Debugger listening on ws://127.0.0.1:${port}/`));
    assert.doesNotMatch(run.output, /Starting inspector/);
  });
}

test("--inspect-brk stops before the project's first line", async (t) => {
  const program = { ...roomThatReturns("globalThis.wasEarly"), flags: ["--inspect-brk=0"] };
  program.files["rooms.mjs"] += "globalThis.isLoaded = true;";
  const { project, run } = await startDunlin(t, "serve", program);

  const socket = new WebSocket((await run.printed(/Debugger listening on (ws:[\w./:-]+-\w{12})/))[1]);
  const send = (method, params) => socket.send(JSON.stringify({ id: 1, method, params }));
  socket.onopen = () => ["Debugger.enable", "Runtime.runIfWaitingForDebugger"].forEach((method) => send(method));
  socket.onmessage = ({ data }) => {
    if (JSON.parse(data).method !== "Debugger.paused") return;
    send("Runtime.evaluate", { expression: "globalThis.wasEarly = !globalThis.isLoaded" });
    send("Debugger.resume");
  };

  const client = await project.join(run);
  socket.close();
  assert.equal(await client.request("Game.run"), true);
});

test("an error tracker that opens the inspector leaves the watchdog on", async (t) => {
  const program = roomThatReturns("{ for (;;); }");
  program.files["rooms.mjs"] += '(await import("node:inspector")).open(0);';
  const { project, run } = await startDunlin(t, "serve", program);

  (await project.join(run)).notify("Game.run");
  await run.printed(/blocked all rooms/);
});

for (const [runner, extension, command] of [
  ["node --test", "js", [process.execPath, "--test"]],
  ["node --test with tsx", "ts", [process.execPath, "--import", "tsx", "--test"]],
  ["Vitest", "ts", ["vitest", "run", "--globals", "--testTimeout=60000"]],
]) {
  test(`dunlin/testing moves a CommonJS project into fresh modules in ${runner}`, async (t) => {
    const bind = (names, path) => (extension === "js" ? `const ${names} = require("${path}");` : `import ${names} from "${path}";`);
    const publish = (name, value) => (extension === "js" ? `Object.assign(exports, { ${name}: ${value} });` : `export const ${name} = ${value};`);
    const files = {
      [`ids.${extension}`]: `let last = 0; ${publish("nextId", "() => ++last")}`,
      [`rooms.${extension}`]: `${bind("{ Room }", "dunlin")} ${bind("{ nextId }", "./ids")}
        ${publish("Game", "class extends Room { state = { n: 0 }; messages = { next: () => [nextId(), ++this.state.n] } }")}`,
      [`rooms.test.${extension}`]: `${bind("assert", "node:assert")} ${bind("{ open }", "dunlin/testing")}
        ${runner === "Vitest" ? "" : bind("{ test }", "node:test")}
        test("moves", async () => {
          const ann = await (await open(() => import("./rooms.${extension}"), "Game")).join("ann");
          assert.deepStrictEqual([await ann.request("next"), await ann.request("next")], [[1, 1], [1, 2]]);
          console.log("has moved");
        });`,
    };

    const { project } = await create(t, { files }, true);
    const run = project.start([...command, `rooms.test.${extension}`]);
    assert.deepEqual(await run.closed, [0, null], run.output);
    assert.match(run.output, /has moved/);
  });
}
