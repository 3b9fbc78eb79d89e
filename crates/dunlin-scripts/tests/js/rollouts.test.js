// On real nodes, a state that a release can't restore is kept, and halts that release's rollout.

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

test("the store keeps an unlisted instance or a function until a release can load it", async (t) => {
  const node = startNode(t, "first");
  await play(node, "pet", "play", "adopt");
  await play(node, "spell", "play", "enchant");
  await node.logged(/can't be saved in full until its code is fixed: `state.pet` is an instance of Pet/);
  await node.logged(/can't be saved in full until its code is fixed: `state.spell` is a function/);

  await node.restart("first");
  await assert.rejects(play(node, "pet"), { code: 503 });
  await node.logged(/`static known` lacks the class `Pet`/);

  await node.restart("listed");
  assert.deepEqual(await play(node, "pet", "adopt"), ["Rex barks", 1]);
  await assert.rejects(play(node, "spell"), { code: 503 });

  await node.restart("migrated");
  assert.equal(await play(node, "spell", "spell"), "version 1 had 1 win");
});

for (const [running, mistake] of [["listed", "has dropped"], ["first", "still lacks"]]) {
  test(`a release that ${mistake} a class halts, and the room moves to the one that lists it`, async (t) => {
    const { voter, other } = await clusterSettings();
    const older = startNode(t, running, voter);
    await play(older, "pet", "play", "adopt");

    const newer = startNode(t, "first", other);
    assert.match(await newer.logged(/this release cannot read the cluster's rooms/), /lacks the class `Pet`/);

    await newer.restart("listed", other);
    const { client } = await newer.connect("bob");
    await client.request("Saga.joinExisting", "pet");
    await older.stop();
    assert.deepEqual(await client.request("Saga.adopt"), ["Rex barks", 1]);
  });
}
