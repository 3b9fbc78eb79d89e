// run.mjs: runs projects of `dunlin new`, unchanged, as equal nodes behind a balancer, through the events of a scenario.
//
// Usage: node run.mjs LOGS SCENARIO:WORKLOAD:FOLDER:PROGRAM...
//        node run.mjs LOGS faults:CASES:PROGRAM[:CLIENTS]    CASES is `all`, or names from faults.mjs separated by commas
//        node run.mjs LOGS (crashes | gathering | scripts):game:FOLDER:PROGRAM
//        node run.mjs LOGS liveness:REGISTRY:CELLS:PROGRAM    CELLS is `all`, or names from liveness.mjs
// The projects run one after another. One line is printed for each claim, and the exit code is 0 if all hold. LOGS gets the logs of the nodes, and after
// a failure the records of the visitors.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { BLOCKING_EVENTS, startBlocking } from "./blocking.mjs";
import { channels } from "./channels.mjs";
import { chat } from "./chat.mjs";
import { BALANCE_EVENTS, OUTAGES, REPLACEMENTS, composeUp } from "./containers.mjs";
import { runCrashes } from "./crashes.mjs";
import { Deployment } from "./deployment.mjs";
import { EVENTS } from "./events.mjs";
import { CASES, runCase } from "./faults.mjs";
import { game } from "./game.mjs";
import { runGathering } from "./gathering.mjs";
import { REGISTRIES, cellsOf, runCell } from "./liveness.mjs";
import { enterSandbox, sandboxObstacle } from "./network.mjs";
import { act, check, fillRooms, forget } from "./rooms.mjs";
import { SCRIPTED_GAME } from "./scripts.mjs";

/** @import { Event } from "./events.mjs" */
/** @import { Visitor } from "./visitor.mjs" */
/** @import { Workload } from "./workloads.mjs" */

/**
 * @typedef {object} Scenario
 * @property {(nodes: Deployment) => Promise<unknown>} start
 * @property {Event[]} events
 * @property {boolean} [needsSandbox]
 * @property {number} [roomCount] 4 unless set
 * @property {boolean} [isSpread] whether every room needs members on all nodes, so that no visitor may gather
 */

/** @type {Record<string, Scenario>} */
const SCENARIOS = {
  nginx: { start: (nodes) => startAsInReadme(nodes, "nginx"), events: EVENTS },
  haproxy: { start: (nodes) => startAsInReadme(nodes, "haproxy"), events: EVENTS },
  blocking: { start: startBlocking, events: BLOCKING_EVENTS, isSpread: true },
  replace: { needsSandbox: true, start: (nodes) => composeUp(nodes, 1), events: REPLACEMENTS },
  outage: { needsSandbox: true, start: (nodes) => composeUp(nodes, 3), events: OUTAGES },
  balance: { needsSandbox: true, start: (nodes) => composeUp(nodes, 1), events: BALANCE_EVENTS, roomCount: 24 },
};
/** @type {Record<string, () => Workload>} */
const WORKLOADS = { channels, chat, game };

/** @param {Deployment} nodes @param {import("./balancer.mjs").Balancer} balancer */
async function startAsInReadme(nodes, balancer) {
  await nodes.startDatabase();
  await nodes.startCluster(balancer);
}

/** The default number of clients in a case of `faults`. */
const CLIENT_COUNT = 200;

/**
 * The jobs that an argument selects: a project, cases of `faults`, or cells of `liveness`.
 * @param {string} logs
 * @param {string} argument
 * @returns {{ label: string, needsSandbox?: boolean, run: () => Promise<boolean> }[]}
 */
function parse(logs, argument) {
  const [name, ...fields] = argument.split(":");
  if (name === "faults") {
    const [cases, program, clientCount = CLIENT_COUNT] = fields;
    assert(program && Number(clientCount) > 0, "expected faults:CASES:PROGRAM[:CLIENTS]");
    return (cases === "all" ? Object.keys(CASES) : cases.split(",")).map((each) => {
      const { needsNamespaces } = CASES[each] ?? assert.fail(`unknown case ${each}; the cases are ${Object.keys(CASES).join(", ")}`);
      return { label: `faults, ${each}`, needsSandbox: needsNamespaces, run: () => runCase(logs, each, program, Number(clientCount)) };
    });
  }
  if (name === "liveness") {
    const [registry, cells, program] = fields;
    assert(program && REGISTRIES.includes(registry), `expected liveness:(${REGISTRIES.join(" | ")}):CELLS:PROGRAM`);
    const known = cellsOf(registry);
    return (cells === "all" ? known : cells.split(",")).map((cell) => {
      assert(known.includes(cell), `unknown cell ${cell}; the cells for ${registry} are ${known.join(", ")}`);
      return { label: `liveness, ${registry}, ${cell}`, needsSandbox: true, run: () => runCell(logs, registry, cell, program) };
    });
  }
  const [kind, folder, program] = fields;
  if (name === "crashes") return [{ label: `${folder}, crashes`, run: () => runCrashes(logs, folder, program) }];
  if (name === "scripts") return [{ label: `${folder}, scripts`, run: () => runCrashes(logs, folder, program, SCRIPTED_GAME) }];
  if (name === "gathering") return [{ label: `${folder}, gathering`, run: () => runGathering(logs, folder, program) }];
  const scenario = SCENARIOS[name] ?? assert.fail(`unknown scenario ${name}`);
  const project = { name, scenario, createWorkload: WORKLOADS[kind] ?? assert.fail(`unknown workload ${kind}`), folder, program };
  return [{ label: `${folder}, ${name}`, needsSandbox: scenario.needsSandbox, run: () => run(logs, project) }];
}

/**
 * Runs one project up to its first false claim. Returns whether all claims hold.
 * @param {string} logs
 * @param {{ name: string, scenario: Scenario, createWorkload: () => Workload, folder: string, program: string }} project
 */
async function run(logs, { name, scenario, createWorkload, folder, program }) {
  const [workload, deployment] = [createWorkload(), new Deployment(folder, program, join(logs, name))];
  const label = `${deployment.name}, ${name}`;
  let claim = "the nodes start, and clients enter their rooms";
  /** @type {Visitor[][]} */
  let rooms = [];
  try {
    await scenario.start(deployment);
    rooms = await fillRooms(deployment.url, workload, scenario);
    forget(workload, rooms);
    for (const event of scenario.events) {
      claim = event.claim;
      const began = performance.now();
      await act(event, deployment, workload, rooms.flat());
      await check(event, workload, rooms);
      const calls = forget(workload, rooms);
      assert(event.isQuiet || calls > 0, "no call was made");
      console.log(`ok      ${label}: ${claim} (${calls} calls, ${Math.round((performance.now() - began) / 1000)} s)`);
    }
    return true;
  } catch (error) {
    const file = join(deployment.logs, `${deployment.name}-records.json`);
    writeFileSync(file, JSON.stringify(Object.fromEntries(rooms.flat().map(({ name, record }) => [name, record])), null, 1));
    console.log(`FAILED  ${label}: ${claim}: ${error instanceof Error ? error.message : error}\n        see ${file}, and the logs beside it`);
    return false;
  } finally {
    for (const { client } of rooms.flat()) client.close();
    await deployment.close();
  }
}

const [logs, ...rest] = process.argv.slice(2);
const jobs = rest.flatMap((argument) => parse(logs, argument));
if (jobs.length === 0) {
  console.error("usage: node run.mjs LOGS (SCENARIO:WORKLOAD:FOLDER:PROGRAM | faults:CASES:PROGRAM[:CLIENTS] | liveness:REGISTRY:CELLS:PROGRAM)...");
  process.exit(2);
}
const needsSandbox = jobs.some((job) => job.needsSandbox);
const obstacle = needsSandbox ? sandboxObstacle() : null;
if (needsSandbox && !obstacle) await enterSandbox();
// Nine unoptimized nodes at once can starve each other on two cores, until their leases expire.
const results = [];
for (const job of jobs) {
  if (job.needsSandbox && obstacle) console.log(`NOT RUN: ${job.label}: ${obstacle}`);
  else results.push(await job.run());
}
process.exit(results.every(Boolean) ? 0 : 1);
