// Deployments behind the real Caddy and Traefik, in the orders in which platforms stop a node.
// Run: .ci/run balancers
//
// In each test, every client must receive every number once and in order, and keep its session or stream.
// Two things are not claimed, because no node can provide them:
// - A balancer without health checks responds with 502 to triggers that it sends to a node which is down.
// - A Pusher client loses an event that is on the wire when its connection breaks.
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { startPostgres } from "../processes/postgres.mjs";
import { eventually } from "../processes/wait.mjs";
import { Audience } from "./audience.mjs";
import { BALANCERS, Platform } from "./platform.mjs";

/** @import { TestContext } from "node:test" */

const NODES = [1, 2, 3];
/** `node.stop_delay` in the image's settings. */
const STOP_DELAY_MS = 2000;

/** @param {TestContext} t @param {Platform} platform @param {number[]} nodes @param {string} [interval] */
async function start(t, platform, nodes, interval) {
  const audience = new Audience(platform);
  t.after(() => (audience.close(), platform.close()));
  await startPostgres(platform);
  await platform.start(...nodes);
  await platform.balance(nodes, interval);
  await audience.join();
  return audience;
}

/**
 * Restarts the nodes in turn behind a balancer that never learns of it, and returns how they have ended.
 * @param {Platform} platform @param {Audience} audience @param {number} [killAfterMs]
 */
async function restartAll(platform, audience, killAfterMs) {
  const codes = [];
  for (const number of NODES) {
    assert.deepEqual(audience.failures, [], "triggers failed while all nodes were ready");
    const servesUntil = performance.now() + STOP_DELAY_MS;
    const restart = platform.end(number, "SIGTERM", killAfterMs).then((code) => platform.start(number).then(() => code));
    codes.push(await audience.during(restart));
    const early = audience.failures.splice(0).filter((time) => time < servesUntil);
    assert.equal(early.length, 0, `triggers failed within the stop delay of node ${number}`);
  }
  return codes;
}

/** @type {Record<string, (t: TestContext, balancer: string) => Promise<void>>} */
const ORDERS = {
  async "SIGTERM first, without health checks; an absent client returns to its session and pushes"(t, balancer) {
    const platform = new Platform(balancer, "sigterm");
    const audience = await start(t, platform, NODES);
    const bringBack = await audience.addAbsent();
    assert.deepEqual(await restartAll(platform, audience), [0, 0, 0]);
    bringBack();
    await audience.caughtUp();
  },

  async "SIGKILL 5 s after SIGTERM"(t, balancer) {
    const platform = new Platform(balancer, "sigkill");
    const codes = await restartAll(platform, await start(t, platform, NODES), 5000);
    // On a busy machine the kill may hit a node whose clients have already moved.
    assert(codes.every((code) => code === 0 || code === "SIGKILL"), `the nodes have ended with ${codes}`);
  },

  async "the balancer learns of the stop up to 3 s later, and no trigger fails"(t, balancer) {
    const platform = new Platform(balancer, "late");
    platform.variables = { DUNLIN_NODE__STOP_DELAY: "5s", DUNLIN_NODE__STOP_TIMEOUT: "20s" };
    const audience = await start(t, platform, NODES, "3s");
    await audience.during(platform.restart([1]));
    assert.equal(audience.failures.length, 0);
  },

  async "the balancer closes the connections before SIGTERM, as on ECS"(t, balancer) {
    const platform = new Platform(balancer, "ecs");
    const old = [1, 2];
    const audience = await start(t, platform, old);
    await audience.during(platform.start(3, 4));
    await platform.balance([3, 4]);
    const restore = audience.network.cut();
    await platform.end(`balancer-${platform.port - 1}`, "SIGKILL");
    await eventually(async () => assert.deepEqual((await platform.metrics(old))("dunlin_connections"), [0, 0]));
    // No client is connected for this number.
    await audience.send();
    restore();
    assert.deepEqual(await audience.during(Promise.all(old.map((number) => platform.end(number, "SIGTERM")))), [0, 0]);
    assert.equal(audience.failures.length, 0);
  },
};

describe("deployments", { concurrency: true }, () => {
  for (const balancer of Object.keys(BALANCERS)) {
    describe(`behind ${balancer}`, { concurrency: 1 }, () => {
      for (const [name, run] of Object.entries(ORDERS)) test(name, { timeout: 240_000 }, (t) => run(t, balancer));
    });
  }
});
