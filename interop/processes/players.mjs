// players.mjs: dunlin.js clients that keep adding entries to the rooms of sequence_node.rs, and fill their ledgers.
//
// They behave as if behind a load balancer: a new connection goes to a ready node, and only a node closes an open one.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../clients/web/dunlin.js";
import { get } from "./launcher.mjs";
import { Ledger } from "./ledger.mjs";
import { eventually } from "./wait.mjs";

/** @import { Client } from "../../clients/web/dunlin.js" */
/** @import { Launcher } from "./launcher.mjs" */
/** @typedef {{ ledger: Ledger, gate: string, servedAt: number }} Player */

/** Rooms per service. More open until each node hosts one. */
const [ROOMS_MIN, ROOMS_MAX] = [6, 20];
const CALL_PAUSE_MS = 200;
/** Long enough that a crash usually undoes some calls. */
const SAVE_PAUSE_MS = 1500;
/** The deadline for service to return after a fault. It exceeds a client's request timeout. */
const SERVED_MS = 20_000;

/** Keeps a client in a room. Resolves when it has first entered. @param {Client} client @param {Ledger} ledger */
const stay = (client, { service, key }) => new Promise((entered) => client.stay(`${service}.enter`, key, entered));

export class Players {
  /** @type {Ledger[]} */
  ledgers = [];
  /** @type {Player[]} */
  all = [];
  /** Failed calls, loss notices and changes to unready, in order. @type {string[]} */
  disruptions = [];
  /** The nodes that passed their latest readiness check. */
  ready;
  #nodes;
  #names;
  /** @type {Client[]} */
  #clients = [];
  #lastEntry = 0;
  #isPlaying = true;
  /** The number of entries that await a response. */
  #pending = 0;

  /** @param {Launcher} nodes @param {string[]} names */
  constructor(nodes, names) {
    this.#nodes = nodes;
    this.#names = names;
    this.ready = new Set(names);
  }

  /** Opens the rooms, each with players on two nodes. A guest on each node then keeps entering one after another. */
  async start() {
    for (const name of this.#names) this.#repeat(CALL_PAUSE_MS, () => this.#checkReadiness(name));
    await Promise.all([this.#openRooms("Memory"), this.#openRooms("Saved")]);
    await eventually(() => assert(this.ledgers.every(({ service, saved }) => service === "Memory" || saved.size > 0), "a room is not saved"));
    this.disruptions = [];
    for (const gate of this.#names) {
      const guest = this.#connect({ gate });
      let visits = 0;
      this.#repeat(CALL_PAUSE_MS, async () => {
        const { service, key } = this.ledgers[visits++ % this.ledgers.length];
        await guest.ready();
        await guest.request(`${service}.enter`, key);
      });
    }
  }

  /** Waits until a new call of each player has succeeded. */
  served() {
    const since = performance.now();
    return eventually(() => {
      const waiting = this.all.filter(({ servedAt }) => servedAt < since).map(({ ledger, gate }) => `${ledger.key} through ${gate}`);
      assert(waiting.length === 0, `players are not served: ${waiting.join(", ")}`);
    }, SERVED_MS);
  }

  /** Enters each room as a new client of a node, without retries. Returns their entries. @param {string} gate */
  async read(gate) {
    const client = connect(`ws://${this.#nodes.address(gate, "clients")}/`, { reconnect: false });
    /** @type {number[][]} */
    const rooms = [];
    try {
      await client.ready();
      for (const { service, key } of this.ledgers) rooms.push(await client.request(`${service}.enter`, key));
      return rooms;
    } catch (error) {
      return assert.fail(`${gate} is ready, but a new client can't enter ${this.ledgers[rooms.length].key}: ${error}`);
    } finally {
      client.close();
    }
  }

  /** Stops making calls, and waits for the last responses. The players stay in their rooms. */
  async finish() {
    this.#isPlaying = false;
    await eventually(() => assert(this.#pending === 0, "a call neither succeeds nor fails"), SERVED_MS);
  }

  close() {
    this.#isPlaying = false;
    for (const client of this.#clients) client.close();
  }

  /** @param {Ledger["service"]} service */
  async #openRooms(service) {
    /** @param {string} name */
    const isHost = (name) => this.ledgers.some((ledger) => ledger.service === service && ledger.host === name);
    for (let index = 0; index < ROOMS_MIN || !this.#names.every(isHost); index++) {
      assert(index < ROOMS_MAX, `a node receives no ${service} room`);
      const ledger = new Ledger(service, `${service.toLowerCase()}-${index}`);
      this.ledgers.push(ledger);
      for (const seat of [index, index + 1]) this.#play(ledger, this.#names[seat % this.#names.length]);
      await eventually(() => assert(ledger.host, `${ledger.key} does not open: ${this.disruptions.at(-1)}`));
      if (service === "Saved") this.#keepSaving(ledger);
    }
  }

  /** @param {Ledger} ledger @param {string} gate */
  #play(ledger, gate) {
    const player = { ledger, gate, servedAt: 0 };
    const number = this.all.push(player);
    const client = this.#connect(player);
    /** @param {string} notice */
    const notify = (notice) => {
      ledger.notifiedAt.set(number, performance.now());
      this.disruptions.push(`${notice} in ${ledger.key}`);
    };
    for (const route of ["$room.lost", "$room.ended"]) client.on(route, () => notify(route));
    client.on("state", ({ state, resume }) => state === "connected" && resume?.outcome !== "resumed" && notify("a session that was not resumed in full"));
    const add = async () => {
      const [entry, sentAt] = [++this.#lastEntry, performance.now()];
      this.#pending++;
      const response = client.request(`${ledger.service}.add`, entry).finally(() => this.#pending--);
      const { host: pid, token, may_be_superseded: mayBeSuperseded } = await response;
      const host = String(this.#names.find((name) => this.#nodes.process(name).child.pid === pid));
      ledger.receipts.push({ entry, player: number, sentAt, answeredAt: performance.now(), host, token, mayBeSuperseded });
      player.servedAt = sentAt;
    };
    void stay(client, ledger).then(() => this.#repeat(CALL_PAUSE_MS, add));
  }

  /** Saves have their own session, because one that waits for the store delays its later calls. @param {Ledger} ledger */
  #keepSaving(ledger) {
    // On the host, the client can still ask an instance that is cut off.
    const client = this.#connect({ gate: String(ledger.host) });
    const save = async () => {
      // A failed save is no disruption, because an outage of PostgreSQL as the registry also takes the store.
      for (const entry of await client.request("Saved.save").catch(() => [])) ledger.saved.add(entry);
    };
    void stay(client, ledger).then(() => this.#repeat(SAVE_PAUSE_MS, save));
  }

  /** Connects to `place.gate` first, and later to the next ready node, which it stores there. @param {{ gate: string }} place */
  #connect(place) {
    let next = this.#names.indexOf(place.gate);
    const nextUrl = () => {
      do place.gate = this.#names[next++ % this.#names.length];
      while (this.ready.size > 0 && !this.ready.has(place.gate));
      return `ws://${this.#nodes.address(place.gate, "clients")}/`;
    };
    class BalancedSocket extends WebSocket {
      constructor() {
        super(nextUrl());
      }
    }
    const reconnect = { minDelay: 100, maxDelay: 500 };
    const client = connect("ws://balancer/", { reconnect, connectTimeout: 5000, WebSocket: BalancedSocket });
    client.on("error", ({ message }) => this.disruptions.push(message));
    this.#clients.push(client);
    return client;
  }

  /** @param {string} name */
  async #checkReadiness(name) {
    const url = `http://${this.#nodes.address(name, "admin")}/readyz`;
    const isReady = this.#nodes.serving.has(name) && (await get(url).then(() => true, () => false));
    if (isReady) this.ready.add(name);
    else if (this.ready.delete(name)) this.disruptions.push(`${name} is not ready`);
  }

  /** @param {number} pauseMs @param {() => Promise<void>} action */
  #repeat(pauseMs, action) {
    const loop = async () => {
      while (this.#isPlaying) {
        await action().catch(({ code, message }) => this.disruptions.push(`a call failed with ${code}: ${message}`));
        await sleep(pauseMs);
      }
    };
    void loop();
  }
}
