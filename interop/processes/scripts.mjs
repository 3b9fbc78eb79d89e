// scripts.mjs: deploys edits to the game of `dunlin new --typescript`, before crashes.mjs kills its nodes.
// Afterward, it switches the running game from QuickJS to Node.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { allOf, checkRecovery, settle } from "./crashes.mjs";
import { NODES } from "./deployment.mjs";
import { get } from "./launcher.mjs";
import { childrenOf, isRunning } from "./tree.mjs";
import { eventually } from "./wait.mjs";

/** @import { Game, Player } from "./crashes.mjs" */
/** @import { Deployment } from "./deployment.mjs" */

const BROKEN = 'throw new Error("not written yet");';
/** It renames a bot, so that players can see that it ran, and ran once. */
const MIGRATION = 'old.players.get("Pip").duck.name += " II"; return { flock: old.players, ducklings: old.ducklings };';
/** Appends to a list for each player, which shows a lost, repeated or reordered message. */
const MESSAGES = `messages = {
    note: (client: Client, entry: number) => void (this.state.notes[client.userId] ??= []).push(entry),
    notes: (client: Client) => this.state.notes[client.userId],
  };`;
const NOTE_PAUSE_MS = 100;

/** The entries that each player has sent. @type {Map<Player, number[]>} */
const notes = new Map();

/** Checks that all players can steer, and that none has noticed a loss. @param {Player[]} players @param {number} y */
async function checkUndisturbed(players, y) {
  for (const player of players) player.goal = [9, y];
  await allOf(players, "no input is confirmed", ({ pond }) => String(pond.value?.me?.goal) === `9,${y}`);
  for (const player of players) {
    player.goal = null;
    assert(!player.experience.hasNewSession, `${player.name} has a new session`);
    assert.equal(player.experience.undoneMs, undefined, `the pond of ${player.name} went back`);
  }
}

/** @param {Deployment} deployment @param {Player[]} players */
async function deployBrokenMigration(deployment, players) {
  deployment.edit("rooms.ts", /state\.players/g, "state.flock");
  deployment.edit("rooms.ts", "players: new Map", "flock: new Map");
  deployment.edit("rooms.ts", "maxClients: 6,", "$& version: 2,");
  deployment.edit("rooms.ts", "  syncPrivate = ", `  static migrate(old: any) { ${BROKEN} }\n$&`);
  const extra = NODES.length + 1;
  const isReady = deployment.start(extra).then(() => true, () => false);
  await eventually(() => assert.match(deployment.log(extra), /cannot read the cluster's rooms/));
  await assert.rejects(get(`http://${deployment.address(extra, "admin")}/readyz`));
  await deployment.end(extra, "SIGTERM");
  assert(!(await isReady), "the node became ready");
  await checkUndisturbed(players, 2);
}

/** @param {Deployment} deployment @param {Player[]} players */
async function deployMigration(deployment, players) {
  deployment.edit("rooms.ts", BROKEN, MIGRATION);
  deployment.edit("rooms.ts", "state = {", `${MESSAGES}\n  $& notes: {},`);
  for (const number of NODES) await deployment.restart([number], () => checkUndisturbed(players, 2 + number));
  await allOf(players, "the pond was not migrated once", ({ pond }) => pond.value?.ducks.Pip.name === "Pip II");
}

/** Alternates notifications, which a node posts to its child, and requests. @param {Player} player @param {AbortSignal} signal */
async function sendNotes(player, signal) {
  /** @type {number[]} */
  const sent = [];
  notes.set(player, sent);
  while (!signal.aborted) {
    const entry = sent.length;
    sent.push(entry, entry + 1);
    assert(player.client.notify("Pond.note", entry), `${player.name} cannot send`);
    await sleep(NOTE_PAUSE_MS);
    await player.client.request("Pond.note", entry + 1);
  }
}

/** @param {Player[]} players */
async function checkNotes(players) {
  for (const player of players) assert.deepEqual(await player.client.request("Pond.notes"), notes.get(player));
}

/** Returns the ID of a node's Node process. @param {Deployment} deployment @param {number} number */
function childOf(deployment, number) {
  const children = childrenOf(Number(deployment.process(number).child.pid));
  assert.equal(children.length, 1, `node ${number} has ${children.length} children`);
  return children[0];
}

/** @param {Deployment} deployment @param {Player[]} players */
async function deployNode(deployment, players) {
  await settle(players);
  deployment.edit("dunlin.toml", "[scripts]", '$&\nnode = ["node"]');

  const rollout = new AbortController();
  async function restartAll() {
    for (const number of NODES) await deployment.restart([number], () => checkUndisturbed(players, 10 + number));
  }
  await Promise.all([restartAll().finally(() => rollout.abort()), ...players.map((player) => sendNotes(player, rollout.signal))]);
  await checkNotes(players);
}

/** @param {Deployment} deployment @param {Player[]} players */
async function killChildren(deployment, players) {
  await settle(players);
  for (const number of NODES) process.kill(childOf(deployment, number), "SIGKILL");

  await checkRecovery(players, [20, 1]);
  for (const { name, experience } of players) {
    assert(!experience.hasNewSession, `${name} has a new session`);
    assert.notEqual(experience.undoneMs, undefined, `${name} was not notified`);
  }
  await checkNotes(players);
}

/** @param {Deployment} deployment @param {Player[]} players */
async function killHost(deployment, players) {
  await settle(players);
  const ponds = (await deployment.metrics(NODES))('dunlin_rooms\\{service="Pond"\\}');
  const number = NODES.find((_, index) => ponds[index] > 0) ?? assert.fail("no node hosts a pond");
  const child = childOf(deployment, number);
  await deployment.end(number, "SIGKILL");

  await eventually(() => assert(!isRunning(child), "the child outlives its node"));
  await checkRecovery(players, [21, 1]);
  await checkNotes(players);
}

/** @type {Game} */
export const SCRIPTED_GAME = {
  names: { key: "room", inputs: "Pond.inputs", lobby: "Lobby.join" },
  claims: {
    "a release whose migration throws halts its rollout": deployBrokenMigration,
    "in a rolling restart onto a new state version, all keep session, duck and points": deployMigration,
  },
  laterClaims: {
    "a rolling restart from QuickJS to Node loses and reorders no message": deployNode,
    "after a kill of all children, all keep their sessions and saved messages, and learn what was undone": killChildren,
    "a killed node's child exits, and its ponds continue with their saved messages": killHost,
  },
};
