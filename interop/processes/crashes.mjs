// crashes.mjs: kills each node of the unchanged game in turn, on three equal nodes with PostgreSQL.
//
// Players predict their ducks as the page does. Pauses are printed, but only outcomes are asserted.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { join } from "node:path";
import { connect } from "../../clients/web/dunlin.js";
import { predict } from "../../clients/web/predict.js";
import { sync } from "../../clients/web/sync.js";
import { Deployment, NODES } from "./deployment.mjs";
import { startPostgres } from "./postgres.mjs";
import { eventually } from "./wait.mjs";

/** @import { Synced } from "../../clients/web/sync.js" */
/** @import { Api } from "../../crates/dunlin-cli/templates/game/page/api.js" */
/** @typedef {Api["rooms"]["Pond"]} Pond */
/** @typedef {readonly [number, number]} Point */
/** @typedef {{ time: number, round: number, points: number, nest: Point }} Standing at a time of the pond */

/**
 * @typedef {object} Game what differs between the templates in Rust and in TypeScript
 * @property {{ key: string, inputs: string, lobby: string }} names the field with a pond's key, and two routes
 * @property {Claims} claims checked before the kills
 * @property {Claims} [laterClaims] checked after them
 */
/** @typedef {Record<string, (deployment: Deployment, players: Player[]) => Promise<void>>} Claims */

/** @type {Game} */
const RUST_GAME = { names: { key: "pond", inputs: "Pond.steer", lobby: "Lobby.enter" }, claims: {} };

/** The players of the last pond gather, so a kill takes it together with their sessions. The others have a player on each node. */
const PONDS = ["meadow", "mill", "moss"];
/** The node that starts again before the others can have noticed its crash. */
const RESTARTED_AT_ONCE = 2;
/** Time on a pond's clock between two kills, so that it is saved with its players. */
const PLAY_MS = 3000;
const FRAME_MS = 16;
/** As in the game: the period of a tick, and the distance for one input. */
const [TICK_MS, STEP] = [50, 12];

/** @type {(from: Point, to: Point) => number} */
const distance = ([x, y], [toX, toY]) => Math.hypot(toX - x, toY - y);

/** @type {(from: Point, to: Point) => Point} */
function step(from, to) {
  const rest = Math.max(1 - STEP / distance(from, to), 0);
  return [to[0] + (from[0] - to[0]) * rest, to[1] + (from[1] - to[1]) * rest];
}

/** The longest time between two events. */
class Pause {
  longestMs = 0;
  #last = performance.now();

  note() {
    const now = performance.now();
    [this.longestMs, this.#last] = [Math.max(this.longestMs, now - this.#last), now];
  }
}

/** What a player has experienced since a kill. */
class Experience {
  hasNewSession = false;
  /** What the pond's clock has lost, if the pond was loaded again. @type {number | undefined} */
  lostMs;
  /** What the handle has reported. @type {number | undefined} */
  undoneMs;
  patches = new Pause();
  confirmations = new Pause();
}

export class Player {
  /** @type {string[]} */
  faults = [];
  experience = new Experience();
  hasScored = false;
  /** A goal in place of the ducklings. @type {Point | null} */
  goal = null;
  #id = "";
  #opening = "";
  /** The history of the duck, without what was undone. @type {Standing[]} */
  #standings = [];
  #frames;

  /** @param {string} url @param {string} key of the pond @param {string} name @param {Game["names"]} names */
  constructor(url, key, name, names) {
    this.name = name;
    const client = connect(url, {
      user: { secret: randomUUID() },
      reconnect: { maxDelay: 2000 },
      gather: key === PONDS.at(-1),
    });
    /** @type {Synced<Pond>} */
    const pond = sync(client, "Pond.join", { [names.key]: key, name }, { tied: true, entered: (id) => this.#handleEntered(id) });
    this.client = client;
    this.pond = pond;
    this.lobby = sync(client, names.lobby, "all", { tied: true, startsOver: true });
    client.on("reconnect", () => (this.experience.hasNewSession = true));
    client.on("$room.opened", (event) => event.service === "Pond" && this.#handleOpened(event));
    pond.watchStatus(({ undoneMs }) => (this.experience.undoneMs ??= undoneMs));
    // Steering uses notifications, which get no receipts. So the last patch alone determines `undoneMs`.
    pond.watchStatus(({ hasUndoneCalls }) => hasUndoneCalls && this.faults.push("a request was undone, but none was made"));
    pond.watch((value) => value, (value) => this.#handleValue(value));
    pond.watch((value) => value.inputs.applied, (now, before) => now > (before ?? 0) && this.experience.confirmations.note());
    pond.each((value) => value.ducks, { removed: (duck) => this.faults.push(`the duck of ${duck.name} was removed`) });
    const own = predict(pond, { state: ({ me }) => me?.duck.at, step, send: (batch) => client.notify(names.inputs, batch) });
    this.#frames = setInterval(() => own.frame(performance.now(), (at) => this.goal ?? this.#chooseGoal(at)), FRAME_MS);
  }

  close() {
    clearInterval(this.#frames);
    this.client.close();
  }

  /** The nearest duckling, or the nest once a duckling follows. @param {Point} at @returns {Point} */
  #chooseGoal(at) {
    const { ducklings = {}, me } = this.pond.value ?? {};
    const all = Object.values(ducklings).sort((one, other) => distance(at, one.at) - distance(at, other.at));
    const [x, y] = (all.some(({ mother }) => mother === this.#id) ? me?.nest : all.at(0)?.at) ?? at;
    return [Math.round(x), Math.round(y)];
  }

  /** @param {string} id */
  #handleEntered(id) {
    if (this.#id && id !== this.#id) this.faults.push("the duck has another ID");
    this.#id = id;
  }

  /** @param {{ id: string, time: number }} event */
  #handleOpened({ id, time }) {
    if (this.#opening && id !== this.#opening) {
      this.experience.lostMs ??= Math.max((this.pond.time ?? 0) - time, 0);
      this.#standings = this.#standings.filter((standing) => standing.time < time);
      if (this.#standings.length === 0) this.faults.push(`the pond went back to ${time} ms, before the player joined`);
    }
    this.#opening = id;
  }

  /** Within a round the nest stays, and points only grow. @param {Pond} value */
  #handleValue({ ducks, me }) {
    this.experience.patches.note();
    if (!me) return void this.faults.push("the player has no duck");
    const round = Object.values(ducks).reduce((sum, { wins }) => sum + wins, 0);
    const now = { time: this.pond.time ?? 0, round, points: me.duck.points, nest: me.nest };
    const before = this.#standings.at(-1) ?? now;
    const isKept = round === before.round && now.points >= before.points && distance(now.nest, before.nest) === 0;
    if (!isKept && round <= before.round) this.faults.push(`${JSON.stringify(before)} became ${JSON.stringify(now)}`);
    this.#standings.push(now);
    this.hasScored ||= now.points > 0;
  }
}

/**
 * Waits until a claim holds for all players. A fault ends the wait.
 * @param {Player[]} players
 * @param {string} failure
 * @param {(player: Player) => unknown} holds
 */
export async function allOf(players, failure, holds) {
  const faults = () => players.flatMap(({ name, faults }) => faults.map((fault) => `${name}: ${fault}`));
  await eventually(() => {
    const late = players.filter((player) => !holds(player)).map(({ name, pond }) => `${name} (${pond.status.state})`);
    assert(late.length === 0 || faults().length > 0, `${failure}: ${late.join(", ")}`);
  });
  assert(faults().length === 0, faults().join("; "));
}

/**
 * Kills a node, checks the players, and starts the node again.
 * @param {Deployment} deployment
 * @param {Player[]} players
 * @param {number} number
 */
async function crash(deployment, players, number) {
  await settle(players);
  await deployment.end(number, "SIGKILL");
  await Promise.all([checkRecovery(players, [number, 1]), number === RESTARTED_AT_ONCE && deployment.start(number)]);
  if (number !== RESTARTED_AT_ONCE) await deployment.start(number);
}

/** Waits until the ponds are saved, and forgets earlier kills. @param {Player[]} players */
export async function settle(players) {
  const times = new Map(players.map((player) => [player, player.pond.time ?? 0]));
  await allOf(players, "the pond stands still", (player) => (player.pond.time ?? 0) > (times.get(player) ?? 0) + PLAY_MS);
  for (const player of players) player.experience = new Experience();
}

/**
 * Checks that all players steer again, and know what was undone.
 * @param {Player[]} players
 * @param {Point} goal outside of the ducklings' area, so that only a pond that runs after the kill can confirm it
 */
export async function checkRecovery(players, goal) {
  for (const player of players) player.goal = goal;
  await allOf(players, "no input is confirmed", ({ pond }) => pond.isLive && String(pond.value?.me?.goal) === String(goal));
  for (const player of players) player.goal = null;
  await allOf(players, "a duck is away", ({ pond }) => Object.values(pond.value?.ducks ?? {}).every(({ is_away }) => !is_away));
  await allOf(players, "the lobby is not back", ({ lobby }) => lobby.isLive);
  for (const { name, experience: { lostMs, undoneMs } } of players) {
    const isRight = lostMs === undefined ? undoneMs === undefined : Math.abs((undoneMs ?? Infinity) - lostMs) <= TICK_MS;
    assert(isRight, `the pond of ${name} went back by ${lostMs} ms, and undoneMs is ${undoneMs}`);
  }
}

/** @param {Experience[]} all */
function summary(all) {
  const longest = (/** @type {(one: Experience) => number} */ read) => Math.round(Math.max(...all.map(read)));
  const notified = all.filter(({ undoneMs }) => undoneMs !== undefined).length;
  return [
    `${all.filter(({ hasNewSession }) => hasNewSession).length} new sessions`,
    `${notified} players went back by up to ${longest(({ undoneMs }) => undoneMs ?? 0)} ms`,
    `patches paused for ${longest(({ patches }) => patches.longestMs)} ms`,
    `inputs for ${longest(({ confirmations }) => confirmations.longestMs)} ms`,
  ].join(", ");
}

/**
 * Runs the scenario up to its first false claim. Returns whether all claims hold.
 * @param {string} logs
 * @param {string} folder of the game
 * @param {string} program
 * @param {Game} game
 */
export async function runCrashes(logs, folder, program, { names, claims, laterClaims = {} } = RUST_GAME) {
  const deployment = new Deployment(folder, program, join(logs, "crashes"));
  const database = `postgres://dunlin:hunter2@${deployment.host}/dunlin`;
  deployment.describe = (id) => ({
    config: "dunlin.toml",
    listeners: ["clients", "admin", "cluster"],
    settings: { "node.name": `node-${id}`, "store.directory": "", "store.postgres_url": database, "cluster.registry": "postgres" },
  });
  const label = `${deployment.name}, crashes`;
  let claim = "the nodes start, and all players score";
  /** @type {Player[]} */
  const players = [];
  /** @param {Claims} checks */
  async function checkAll(checks) {
    for (claim of Object.keys(checks)) {
      await checks[claim](deployment, players);
      console.log(`ok      ${label}: ${claim}`);
    }
  }
  try {
    await startPostgres(deployment);
    await deployment.startCluster();
    // The balancer passes consecutive connections to different nodes.
    for (const [key, seat] of PONDS.flatMap((key) => NODES.map((seat) => /** @type {const} */ ([key, seat])))) {
      players.push(new Player(deployment.url, key, `${key}-${seat}`, names));
      await allOf(players, "cannot enter", ({ pond }) => pond.isLive);
    }
    await allOf(players, "no points", ({ hasScored }) => hasScored);
    await checkAll(claims);
    const wentBack = new Set();
    for (const number of NODES) {
      const restart = number === RESTARTED_AT_ONCE ? " and its immediate restart" : "";
      claim = `after a kill of node ${number}${restart}, all keep duck and points, learn what was undone, and steer`;
      await crash(deployment, players, number);
      for (const player of players) if (player.experience.undoneMs !== undefined) wentBack.add(player);
      console.log(`ok      ${label}: ${claim} (${summary(players.map(({ experience }) => experience))})`);
    }
    claim = "the kills have hit every pond";
    await allOf(players, "never got undoneMs", (player) => wentBack.has(player));
    console.log(`ok      ${label}: ${claim}`);
    await checkAll(laterClaims);
    return true;
  } catch (error) {
    console.log(`FAILED  ${label}: ${claim}: ${error instanceof Error ? error.message : error}\n        see ${deployment.logs}`);
    return false;
  } finally {
    for (const player of players) player.close();
    await deployment.close();
  }
}
