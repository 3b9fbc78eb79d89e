// pusher-and-rooms.mjs: Pusher's libraries and resuming players of the game share three nodes behind nginx.
//
// Usage: node pusher-and-rooms.mjs FOLDER PROGRAM
// The project is that of `dunlin new --game`, built with the feature `pusher`.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Deployment, NODES } from "../processes/deployment.mjs";
import { game } from "../processes/game.mjs";
import { act, check, fillRooms, forget } from "../processes/rooms.mjs";
import { eventually } from "../processes/wait.mjs";
import { assertNumbers } from "./cluster.mjs";
import { APP_ID, KEY, Parties, SECRET } from "./pusher-parties.mjs";

const USERS = ["ann", "bob", "cy", "di", "ed", "flo"];
const INTERVAL_MS = 100;

/** These clients look the same to a gate, so they share only the channel in which it knows their users. */
const channelsOf = (user) => [`news-${user}`, `private-${user}`, "presence-all"];

/** Clients of pusher-js, and an application that sends them numbers. */
class Subscribers {
  count = 0;
  #clients;
  #server;

  constructor(parties) {
    this.#server = parties.server;
    this.#clients = USERS.map((user) => ({ user, client: parties.client(user) }));
  }

  /** Subscribes, and discards the presence events that this causes. */
  async join() {
    for (const { user, client } of this.#clients) {
      for (const name of channelsOf(user)) assert.equal((await client.join(name))?.name, name);
    }
    // This event follows all joins.
    await this.#server.trigger("presence-all", "n", "-1");
    for (const { client } of this.#clients) {
      await eventually(() => assert.equal(client.got.at(-1), "presence-all n -1"));
      client.got.length = 0;
    }
  }

  /** Sends numbers until `isOver` returns true. */
  async sendUntil(isOver) {
    const channels = [...new Set(USERS.flatMap(channelsOf))];
    // nginx responds with 502 for a connection that a closing listener has not accepted.
    const retry = (error) => error.status === 502 || Promise.reject(error);
    while (!isOver()) {
      const failed = await this.#server.trigger(channels, "n", `${this.count}`).then(() => false, retry);
      if (!failed) this.count++;
      await sleep(INTERVAL_MS);
    }
  }

  /** Waits until each client has a number in all of its channels. Any other event is a failure. */
  async reach(number) {
    for (const { user, client } of this.#clients) {
      const others = () => client.got.filter((line) => !line.includes(" n "));
      const missing = () => channelsOf(user).filter((name) => !client.got.includes(`${name} n ${number}`));
      await eventually(() => others().length > 0 || assert(!missing().length, `${missing()}: no ${number}`));
      assert.deepEqual(others(), [], `${user} got ${others()}`);
    }
  }

  /** Each client must have all numbers once and in order. */
  async check() {
    await this.reach(this.count - 1);
    for (const { user, client } of this.#clients) {
      for (const name of channelsOf(user)) {
        const lines = client.got.filter((line) => line.startsWith(`${name} n `));
        assertNumbers(lines.map((line) => Number(line.split(" ")[2])), this.count, `${user} in ${name}`);
      }
    }
  }
}

/** Restarts each node while the subscribers receive numbers. */
async function restart(deployment, subscribers) {
  let isOver = false;
  const sending = subscribers.sendUntil(() => isOver);
  const settle = () => subscribers.reach(subscribers.count + 1);
  const restarting = settle().then(() => deployment.restart(NODES, settle)).finally(() => (isOver = true));
  // Otherwise a failed test could start a node after its cleanup.
  await Promise.allSettled([sending, restarting]);
  await Promise.all([sending, restarting]);
}

const claim = "in a rolling restart, Pusher clients and resuming players get every event once and in order";
test(claim, { timeout: 300_000 }, async (t) => {
  const [folder, program] = process.argv.slice(2);
  const deployment = new Deployment(folder, program, process.env.LOGS ?? tmpdir());
  const [parties, workload, rooms] = [new Parties(deployment.host), game(), []];
  t.after(async () => {
    for (const { client } of rooms.flat()) client.close();
    await parties.leave();
    await deployment.close();
  });
  const secretFile = join(deployment.folder, "pusher.secret");
  writeFileSync(secretFile, SECRET, { mode: 0o600 });
  const settings = { "pusher.app_id": APP_ID, "pusher.key": KEY, "pusher.secret_file": secretFile };
  deployment.settingsOf = () => settings;
  await Promise.all([parties.started, deployment.startCluster("nginx")]);

  const subscribers = new Subscribers(parties);
  await subscribers.join();
  rooms.push(...(await fillRooms(deployment.url, workload, { roomCount: 2 })));
  forget(workload, rooms);

  // It allows no notices, so a new session, a gap or a lost room is a failure.
  const event = { claim, happen: () => restart(deployment, subscribers) };
  await act(event, deployment, workload, rooms.flat());
  await check(event, workload, rooms);
  await subscribers.check();
  const calls = forget(workload, rooms);
  assert(calls > 0, "no call was made");
  t.diagnostic(`${subscribers.count} events in each channel, ${calls} calls of players`);
});
