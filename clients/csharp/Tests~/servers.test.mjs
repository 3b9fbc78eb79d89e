// servers.test.mjs: starts real servers, and runs the C# programs against them on each runtime. ./run
// builds the programs and runs it.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { test } from "node:test";
import { Deployment, NODES } from "../../../interop/processes/deployment.mjs";
import { eventually } from "../../../interop/processes/wait.mjs";

const { DUNLIN, POND_GAME, POND_CHAT, TYPED_SERVER, DOTNET_8, DOTNET_10, MONO, WORK } = process.env;
const RUNTIMES = {
  ".NET 8": (name) => [DOTNET_8, `${WORK}/8/bin/${name}/release${name === "Pond" ? "" : "_net8.0"}/${name}.dll`],
  ".NET 10": (name) => [DOTNET_10, `${WORK}/10/bin/${name}/release_net10.0/${name}.dll`],
  Mono: (name) => [MONO, `${WORK}/8/bin/${name}/release_netstandard2.1/${name}.dll`],
};
const LOGS = join(WORK, "logs");

/** Starts a program. `ended` resolves with its output if it succeeds. */
function run(context, [command, program], args, env = {}) {
  const child = spawn(command, [program, ...args], { env: { ...process.env, ...env } });
  context.after(() => child.kill("SIGKILL"));
  const running = { child, output: "" };
  for (const stream of [child.stdout, child.stderr]) stream.setEncoding("utf8").on("data", (text) => (running.output += text));
  running.ended = once(child, "close").then(([code]) => (assert.equal(code, 0, running.output), running.output.trim()));
  return running;
}

function deploy(context, folder, program) {
  const deployment = new Deployment(join(WORK, folder), program, LOGS);
  context.after(() => deployment.close());
  return deployment;
}

/** Starts one node, and returns its address. */
async function serve(context, folder, program) {
  const deployment = deploy(context, folder, program);
  await deployment.start(0);
  return `${deployment.host}:3250`;
}

function serveTyped(context, folder, settings) {
  mkdirSync(join(WORK, folder), { recursive: true });
  writeFileSync(join(WORK, folder, "dunlin.toml"), `[clients]\nresume_grace = "1h"\nmessages_per_second_max = "none"\n${settings}\n`);
  return serve(context, folder, TYPED_SERVER);
}

test("generated clients work with a server over each kind of socket, and write what the schema allows", async (context) => {
  execFileSync(DUNLIN, ["certs", join(WORK, "certs"), "--force"]);
  const Ajv = createRequire(new URL("../../../interop/openapi/", import.meta.url))("ajv/dist/2020");
  const { $defs } = JSON.parse(readFileSync("interop/typed/api.json", "utf8"));
  const validate = new Ajv({ validateFormats: false, strict: false }).compile({ $defs, $ref: "#/$defs/EverythingInput" });
  const env = {
    DUNLIN_PLAIN: await serveTyped(context, "plain", 'compress_from = "4KiB"'),
    DUNLIN_TLS: await serveTyped(context, "tls", 'tls = { certificate = "../certs/gate.pem", key = "../certs/gate.key" }'),
    DUNLIN_CERTIFICATE: new X509Certificate(readFileSync(join(WORK, "certs/gate.pem"))).raw.toString("base64"),
    DUNLIN_VALUES: join(WORK, "values.jsonl"),
  };
  for (const [name, runtime] of Object.entries(RUNTIMES)) {
    for (const tests of ["TypesTests", "ServerTests"]) {
      context.diagnostic(`${name}, ${tests}: ${await run(context, runtime("Dunlin.GeneratedTests"), [tests], env).ended}`);
    }
    const values = readFileSync(env.DUNLIN_VALUES, "utf8").trimEnd().split("\n");
    assert.equal(values.length, 10_000);
    for (const value of values) assert(validate(JSON.parse(value)), `${value}: ${JSON.stringify(validate.errors)}`);
  }
});

test("the package follows Unity's life cycle, and its sample chats", async (context) => {
  const env = { DUNLIN_CHAT: await serve(context, "pond-chat", POND_CHAT) };
  context.diagnostic(`Mono: ${await run(context, RUNTIMES.Mono("Dunlin.UnityTests"), [], env).ended}`);
});

test("clients keep session, room and state during a rolling restart, and the console client scores", { timeout: 300_000 }, async (context) => {
  const deployment = deploy(context, "pond-game", POND_GAME);
  await deployment.startCluster();
  const env = { DUNLIN_CLUSTER: `${deployment.host}:3250` };
  const programs = Object.values(RUNTIMES).map((runtime) => run(context, runtime("Dunlin.GeneratedTests"), ["RestartTests"], env));
  const sample = run(context, RUNTIMES[".NET 8"]("Pond"), [deployment.url, "sample", "2"]);
  const restart = async () => {
    await eventually(() => programs.forEach(({ output }) => assert.match(output, /^ready/)));
    for (const number of NODES) {
      assert.equal(await deployment.end(number, "SIGTERM"), 0);
      await deployment.start(number);
    }
    for (const { child } of programs) child.stdin.end("restarted\n");
  };
  const [, played] = await Promise.all([restart(), sample.ended, ...programs.map(({ ended }) => ended)]);
  assert.match(played, /^Sharp is in the pond$[^]*^points: \d+$/m);
});
