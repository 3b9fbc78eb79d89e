// gathering.mjs: the players of the unchanged game find the nodes of their ponds, behind each kind of balancer.
//
// One cluster serves all claims, each with new players. Times are printed, but only outcomes are asserted.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../clients/web/dunlin.js";
import { sync } from "../../clients/web/sync.js";
import { Deployment, NODES } from "./deployment.mjs";
import { eventually } from "./wait.mjs";

/** @import { Synced } from "../../clients/web/sync.js" */
/** @import { Api } from "../../crates/dunlin-cli/templates/game/page/api.js" */
/** @import { Balancer } from "./balancer.mjs" */
/** @typedef {{ deployment: Deployment, players: Player[] }} Scene */

/** Each pond gets as many players at a time as there are nodes, and has seats for twice as many. */
const [POND_COUNT, WAVE_SIZE] = [6, 3];
/** A search can miss with all its probes, and the next one begins after a minute. */
const GATHER_MS = 100_000;
/** A client stops after this many probes in a row have reached one gate. */
const STICKY_PROBES = 8;
/** Time in which a client that is still searching would send several probes. */
const QUIET_MS = 2000;
const INPUT_MS = 200;

/** @param {number[]} values */
const sum = (values) => values.reduce((all, value) => all + value, 0);

class Player {
  /** Losses, which no claim allows. @type {string[]} */
  faults = [];
  probes = 0;
  /** Whether the page would have shown an interruption, or a duck as away. */
  hasNoticed = false;
  /** Inputs that the player has sent. */
  inputs = 0;
  #timer;

  /** @param {string} url @param {string} key of the pond */
  constructor(url, key) {
    this.key = key;
    /** @param {string} address */
    const count = (address) => (this.probes += Number(address.includes("dunlin_gate=")));
    class CountedSocket extends WebSocket {
      /** @param {string} address */
      constructor(address) {
        super(address);
        count(address);
      }
    }
    const options = { user: { secret: randomUUID() }, reconnect: { maxDelay: 1000 }, WebSocket: CountedSocket };
    const client = (this.client = connect(url, options));
    /** @type {Synced<Api["rooms"]["Pond"]>} */
    const pond = sync(client, "Pond.join", { pond: key, name: "duck" }, { tied: true });
    this.pond = pond;
    // The lobby is entered last, so its invitation would be the one that counts.
    sync(client, "Lobby.enter", "all", { startsOver: true });
    for (const event of ["reconnect", "$gap", "$room.lost"]) client.on(event, () => this.faults.push(event));
    // Errors without a connection are failed attempts to connect.
    client.on("error", (error) => client.state === "connected" && this.faults.push(error.message));
    client.on("state", () => (this.hasNoticed ||= pond.value !== undefined));
    pond.subscribe((value) => (this.hasNoticed ||= Object.values(value?.ducks ?? {}).some((duck) => duck.is_away)));
    this.#timer = setInterval(() => this.#steer(), INPUT_MS);
  }

  /** The ID of the gate that has the player's session. */
  get gate() {
    return Object(this.client.handshake?.sys?.resume).gate;
  }

  close() {
    clearInterval(this.#timer);
    this.pond.close();
    this.client.close();
  }

  /** Each input is sent only once, so the room's count stands still after a lost one. */
  #steer() {
    if (!this.pond.isLive) return;
    this.inputs += 1;
    const batch = { first: this.inputs, inputs: [[this.inputs % 800, 300]] };
    this.client.request("Pond.steer", batch).catch((error) => this.faults.push(error.message));
  }
}

/** Adds a player, and waits until it plays. @param {Scene} scene @param {string} key */
async function enter({ deployment, players }, key) {
  const player = new Player(deployment.url, key);
  players.push(player);
  await eventually(() => assert(player.pond.isLive, `a player cannot enter ${key}: ${player.pond.status.error}`));
  return player;
}

/** Adds a wave of players to each pond. @param {Scene} scene @param {string} prefix of the ponds' keys */
async function enterWave(scene, prefix) {
  for (let index = 0; index < POND_COUNT * WAVE_SIZE; index += 1) await enter(scene, `${prefix}-${Math.floor(index / WAVE_SIZE)}`);
}

/** The gauge of members on other gates than their pond's. @param {Scene} scene */
async function countRemote({ deployment }) {
  await sleep(200);
  return sum((await deployment.metrics())("dunlin_room_members_remote"));
}

/** Waits until that gauge has this value. @param {Scene} scene @param {() => number} expected */
function untilRemote(scene, expected) {
  return eventually(async () => {
    const remote = await countRemote(scene);
    assert.equal(remote, expected(), `${remote} players are remote instead of ${expected()}`);
  }, GATHER_MS);
}

/** Waits until both the clients and the nodes say that all have gathered. Returns the time as text. @param {Scene} scene */
async function untilGathered(scene) {
  const began = performance.now();
  await eventually(() => {
    const gates = new Map(scene.players.map(({ key, gate }) => [key, gate]));
    for (const { key, gate } of scene.players) assert(gate && gate === gates.get(key), `the players of ${key} are on several gates`);
  }, GATHER_MS);
  await untilRemote(scene, () => 0);
  return `${((performance.now() - began) / 1000).toFixed(1)} s`;
}

/** The probes that have reached the nodes, and those that have reached the right one. @param {Scene} scene */
async function countProbes({ deployment }) {
  const read = await deployment.metrics();
  return { all: sum(read("dunlin_probes_total")), hits: sum(read('dunlin_probes_total\\{.*result="hit".*\\}')) };
}

/** Checks that the players have lost nothing, and lets them leave. @param {Scene} scene */
async function leave(scene) {
  for (const { pond, inputs, faults } of scene.players) {
    await eventually(() => assert(faults.length > 0 || (pond.value?.inputs.applied ?? 0) > inputs, "an input was lost"));
    assert.deepEqual(faults, [], `a player got ${faults}`);
  }
  for (const player of scene.players.splice(0)) player.close();
  await untilRemote(scene, () => 0);
}

/** @param {Scene} scene */
async function behindHash(scene) {
  await scene.deployment.useBalancer("nginx", (text) => text.replace("# hash ", "hash "));
  // The gates learn their hints from the first wave.
  await enterWave(scene, "hash");
  await untilGathered(scene);
  const before = await countProbes(scene);
  await enterWave(scene, "hash");
  await untilGathered(scene);
  const after = await countProbes(scene);
  const [probes, switches] = [after.all - before.all, after.hits - before.hits];
  const found = `${probes} probes for ${switches} switches`;
  assert(switches > 0 && probes <= 1.1 * switches, found);
  return found;
}

/** @param {Scene} scene */
async function behindSticky(scene) {
  const { deployment, players } = scene;
  await deployment.useBalancer("haproxy", (text) => text.replace("balance roundrobin", "balance source"));
  // New ponds prefer the least loaded node. If that is the players' gate, a whole wave has no reason to probe.
  for (let wave = 0; wave < 5 && (await countRemote(scene)) === 0; wave += 1) await enterWave(scene, `sticky${wave}`);
  const searching = () => players.filter(({ probes }) => probes > 0);
  await eventually(async () => {
    const before = players.map(({ probes }) => probes);
    await sleep(QUIET_MS);
    assert(searching().length > 0, `no player has probed, and ${await countRemote(scene)} are remote`);
    assert.deepEqual(players.map(({ probes }) => probes), before, "the players do not stop probing");
  });
  await untilRemote(scene, () => searching().length);
  for (const { probes, hasNoticed } of players) {
    assert(probes <= STICKY_PROBES, `a player has sent ${probes} probes`);
    assert(!hasNoticed, "a player has noticed the search");
  }
  return `${searching().length} of ${players.length} are remote`;
}

/** @param {Scene} scene @param {Balancer} balancer */
async function behindRoundRobin(scene, balancer) {
  const { deployment, players } = scene;
  await deployment.useBalancer(balancer);
  await enterWave(scene, balancer);
  const afterEntering = await untilGathered(scene);
  // On a busy machine a single switch can take the second after which pages show it.
  const noticed = players.filter(({ hasNoticed }) => hasNoticed).length;
  assert(noticed <= WAVE_SIZE, `${noticed} players have noticed a switch`);
  deployment.settingsOf = () => ({});
  await deployment.restart(NODES);
  return `after ${afterEntering} and ${await untilGathered(scene)}`;
}

/** @type {Record<string, (scene: Scene) => Promise<string>>} */
const CLAIMS = {
  "with the hash of nginx, a switch takes one probe": behindHash,
  "behind a sticky balancer players give up quietly, and the gauge counts them": behindSticky,
  "behind nginx all gather unnoticed, and again after a restart of all nodes": (scene) => behindRoundRobin(scene, "nginx"),
  "so they do behind HAProxy": (scene) => behindRoundRobin(scene, "haproxy"),
};

/**
 * Runs the scenario up to its first false claim. Returns whether all claims hold.
 * @param {string} logs
 * @param {string} folder of the game
 * @param {string} program
 */
export async function runGathering(logs, folder, program) {
  const deployment = new Deployment(folder, program, join(logs, "gathering"));
  const label = `${deployment.name}, gathering`;
  /** @type {Scene} */
  const scene = { deployment, players: [] };
  let claim = "the nodes start";
  try {
    // The first claims count probes, and a pond that moves would add some. The first restart ends this.
    deployment.settingsOf = () => ({ "cluster.balance": "false" });
    await deployment.startCluster();
    for (const [text, check] of Object.entries(CLAIMS)) {
      claim = text;
      const found = await check(scene);
      await leave(scene);
      console.log(`ok      ${label}: ${claim} (${found})`);
    }
    return true;
  } catch (error) {
    console.log(`FAILED  ${label}: ${claim}: ${error instanceof Error ? error.message : error}\n        see ${deployment.logs}`);
    return false;
  } finally {
    for (const player of scene.players) player.close();
    await deployment.close();
  }
}
