// gates.test.mjs: follows docs/gates.md with its own files and commands, and compares the output with the page's.
//
// interop/manual/run sets PROGRAM and LOGS. The test moves the nodes to a free loopback address, and changes nothing else.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { Launcher } from "../processes/launcher.mjs";
import { eventually } from "../processes/wait.mjs";
import { blocksOf } from "./blocks.mjs";

const launcher = new Launcher("gates", process.env.PROGRAM, process.env.LOGS, { isTemporary: true });
const env = { ...process.env, DUNLIN_ADMIN__LISTEN: `${launcher.host}:7070` };

/** @param {string} language */
const blocks = (language) => blocksOf("gates.md", language).map((code) => code.replaceAll("127.0.0.1", launcher.host));
/** @param {string} text */
const linesOf = (text) => text.trim().split("\n");
/** The arguments of a `dunlin` command, with or without its prompt. @param {string} command */
const argumentsOf = (command) => command.replace(/^(\$ )?dunlin /, "").split(" ");
/** @param {string} command */
const run = (command) => execFileSync(launcher.program, argumentsOf(command), { cwd: launcher.folder, encoding: "utf8", stdio: "pipe" });
/** A table's rows in any order, without their padding and ages. @param {string[]} lines */
const rowsOf = (lines) => lines.map((line) => line.replace(/ +\d+s$/, "").replace(/ +/g, " ").trim()).sort();

/** Starts the client, and returns a function that types a transcript's input and expects its output. @param {string} command */
function openPrompt(command) {
  const client = spawn(launcher.program, argumentsOf(command), { stdio: ["pipe", "pipe", "inherit"] });
  const output = createInterface(client.stdout)[Symbol.asyncIterator]();

  /** @param {string[]} transcript */
  async function play(transcript) {
    for (const line of transcript) {
      if (line.startsWith("> ")) client.stdin.write(`${line.slice(2)}\n`);
      else assert.equal((await output.next()).value, line);
    }
  }
  return { play, close: () => client.kill() };
}

test("a player keeps the point when the table's backend shuts down", { timeout: 120_000 }, async (context) => {
  context.after(() => launcher.close());
  const [gate, backend] = blocks("toml");
  const files = { "rooms.ts": blocks("ts")[0], "gate.toml": gate, "backend.toml": backend };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(launcher.folder, name), text);

  const [starts, [drain]] = blocks("sh").map(linesOf);
  const [[listNodes, ...nodes], [connect, ...before], [listRooms, ...rooms], after] = blocks("console").map(linesOf);
  for (const [index, name] of ["gate", "backend-1", "backend-2"].entries()) {
    const command = [launcher.program, ...argumentsOf(starts[index])];
    const isServing = async () => assert.match(launcher.log(name), / serving name=/);
    await launcher.run(name, command, isServing, name === "gate" ? { env } : {});
  }
  await eventually(() => assert.deepEqual(rowsOf(linesOf(run(listNodes))), rowsOf(nodes)));

  const prompt = openPrompt(connect);
  context.after(prompt.close);
  await prompt.play(before);

  // The page shows one of the two backends that the room can open on.
  const [host] = await eventually(() => run(listRooms).match(/backend-\d/) ?? assert.fail("the room isn't listed"));
  assert.deepEqual(rowsOf(linesOf(run(listRooms))), rowsOf(rooms.map((line) => line.replace("backend-2", host))));

  run(drain.replace("backend-2", host));
  assert.equal(await launcher.process(host).ended, 0);
  await prompt.play(after);
  prompt.close();
});
