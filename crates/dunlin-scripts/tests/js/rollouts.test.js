// On real nodes, a state that a release can't restore never replaces a good save, and halts that release's rollout.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import { test } from "node:test";
import { RealNode } from "./real-node.js";

function startNode(t, release, settings) {
  const node = new RealNode();
  t.after(() => node.remove());
  node.start(release, settings);
  return node;
}

/** Sends messages to a room, and returns the last response. */
async function play(node, key, ...messages) {
  const { client } = await node.connect("ann");
  let response = await client.request("Saga.join", key);
  for (const message of messages) response = await client.request(`Saga.${message}`);
  return response;
}

/** Returns the settings for the voter of a cluster without a store, and for its other nodes. */
async function clusterSettings() {
  // Other tests use 127.0.0.1, so none of them takes this port before the voter does.
  const server = createServer().listen(0, "127.0.0.98");
  await once(server, "listening");
  const address = `127.0.0.98:${server.address().port}`;
  await once(server.close(), "close");

  const shared = `[cluster]\nvoters = { 1 = "http://${address}" }`;
  return { voter: `${shared}\nlisten = "${address}"\nvoter = { id = 1, dir = "voter" }`, other: `${shared}\nlisten = "127.0.0.1:0"` };
}

test("a room with an unlisted instance or a function is aborted, and continues from its last good save", async (t) => {
  const node = startNode(t, "first");
  const flaws = { adopt: "`state.pet` is an instance of Pet", enchant: "`state.spell` is a function" };
  for (const key of Object.keys(flaws)) await play(node, key, "play");
  await node.restart("first");

  for (const [message, flaw] of Object.entries(flaws)) {
    await play(node, message, message);
    await node.logged(new RegExp(`${flaw}.*counted a strike`));

    const [wins] = await play(node, message, "play");
    assert.equal(wins, 2);
  }
});

/** Stops the older node, and checks that the newer one continues with the room's pet. */
async function assertMoves(older, newer) {
  const { client } = await newer.connect("bob");
  await client.request("Saga.joinExisting", "pet");
  await older.stop();
  assert.deepEqual(await client.request("Saga.adopt"), ["Rex barks", 1]);
}

test("a release that has dropped a class halts, and the room moves to the one that lists it", async (t) => {
  const { voter, other } = await clusterSettings();
  const older = startNode(t, "listed", voter);
  await play(older, "pet", "play", "adopt");

  const newer = startNode(t, "first", other);
  assert.match(await newer.logged(/this release cannot read the cluster's rooms/), /lacks `known.Pet`/);

  await newer.restart("listed", other);
  await assertMoves(older, newer);
});

test("without a store, a room with an unlisted instance moves to a release that lists its class", async (t) => {
  const { voter, other } = await clusterSettings();
  const older = startNode(t, "first", voter);
  await play(older, "pet", "play", "adopt");

  await assertMoves(older, startNode(t, "listed", other));
});
