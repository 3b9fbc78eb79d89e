// channel-faults.test.js: handles of `subscribe` and a model of a channel, with seeded faults in mocked time.
import assert from "node:assert/strict";
import { test } from "node:test";
import { subscribe } from "../channels.js";
import { connect } from "../dunlin.js";
import { Dice } from "../testing/fake-room.js";
import { fakeWebSocket } from "../testing/fake-socket.js";

const SEEDS = Number(process.env.SEEDS || 500);
const GRANT = { token: "T1", grace_ms: 60_000, ack_ms: 5_000 };
const POND = { service: "$channel:chat", room: "pond" };
const HISTORY = 6;

/** A gate and a channel with one session, as the protocol describes them. Its messages wait in `outbox`, so that they cross those of the client. */
class Server {
  WebSocket = fakeWebSocket();
  clock = 1;
  /** Positions of all items from item 0 on. */
  log = ["0-1"];
  /** The position before each item that was ever published. */
  previous = new Map();
  isMember = false;
  received = 0;
  inbox = [];
  outbox = [];

  get position() {
    return this.log.at(-1);
  }

  publish(isDropped) {
    const position = `${this.log.length}-${(this.clock += 1)}`;
    this.previous.set(position, this.position);
    this.log.push(position);
    if (this.isMember && !isDropped) this.push("$channel.item", { channel: "chat:pond", position, event: "onLine" });
  }

  push(route, body) {
    this.outbox.push({ type: 3, route, body });
  }

  receive() {
    const messages = this.WebSocket.last.takeMessages();
    this.received += messages.length;
    this.inbox.push(...messages);
  }

  /** Handles the next request. With `fails` it responds with 503. */
  handle(fails) {
    this.receive();
    if (this.inbox.length === 0) return;
    const { id, route, json } = this.inbox.shift();
    if (fails) return this.outbox.push({ type: 2, id, flags: 0x20, body: { code: 503 } });
    const isSubscribe = route.endsWith(".subscribe");
    if (!isSubscribe && this.isMember) this.push("$room.left", { ...POND, reason: "removed" });
    this.isMember = isSubscribe;
    const known = this.log.slice(-HISTORY - 1);
    const recovered = json.since && known.includes(json.since);
    const count = recovered ? known.length - 1 - known.indexOf(json.since) : Math.min(json.last ?? 0, known.length - 1);
    const items = known.slice(known.length - count).map((position) => ({ position, event: "onLine" }));
    this.outbox.push({ type: 2, id, body: { position: this.position, recovered, items } });
  }

  async deliver(count) {
    for (const message of this.outbox.splice(0, count)) {
      this.WebSocket.last.message(message);
      // The client handles a response before the next message.
      if (message.type === 2) await new Promise((resolve) => setImmediate(resolve));
    }
  }

  /** The channel starts anew with its first items, as after a crash or a restored backup. */
  crash(kept) {
    this.log = kept === 0 ? [`0-${(this.clock += 1)}`] : this.log.slice(0, kept);
    if (this.isMember) this.push("$room.lost", POND);
    this.isMember = false;
  }

  reconnect(outcome, time) {
    this.receive();
    this.WebSocket.last.lose();
    time.tick(1);
    if (outcome !== "resumed") this.outbox = [];
    if (outcome === "new") [this.received, this.inbox, this.isMember] = [0, [], false];
    this.WebSocket.last.welcome({ resume: { ...GRANT, outcome, received: this.received, sent: 0 } });
  }
}

/** Opens a handle, which checks that each item directly follows its position, unless it begins anew. */
function open(client, server, since, counts) {
  const pond = subscribe(client, "chat:pond", { since, last: 3 });
  let last = since;
  pond.on("reset", () => ([last, counts.resets] = [undefined, counts.resets + 1]));
  pond.on("onLine", (_, { position }) => {
    assert(last === undefined || server.previous.get(position) === last, `${position} after ${last}`);
    [last, counts.items] = [position, counts.items + 1];
  });
  pond.watchStatus(({ state }) => {
    if (state === "live") assert.equal(pond.position, (last ??= pond.position));
  });
  return pond;
}

async function run(seed, time, counts) {
  const [dice, server, errors, handles] = [new Dice(seed * 7_919), new Server(), [], []];
  const client = connect("ws://gate.test/", { WebSocket: server.WebSocket, now: () => Date.now(), reconnect: { maxDelay: 1 }, resume: true });
  client.on("error", (error) => error.code === "listener" && errors.push(error.message));
  server.WebSocket.last.welcome({ resume: GRANT });
  const join = () => handles.push(open(client, server, dice.pick([undefined, dice.pick(server.log)]), counts));
  const leave = () => handles.splice(dice.below(handles.length), 1)[0]?.close();
  const work = [() => server.publish(dice.below(5) === 0), () => server.handle(dice.below(6) === 0), () => server.deliver(1 + dice.below(4))];
  const faults = [
    join,
    leave,
    () => [leave(), join()],
    () => server.crash(dice.below(server.log.length + 1)),
    () => server.reconnect(dice.pick(["resumed", "gap", "new"]), time),
    () => time.tick(dice.pick([500, 16_000])),
  ];
  join();
  for (let step = 0; step < 120; step += 1) await dice.pick(dice.below(7) === 0 ? faults : work)();
  // Without further faults, lost responses time out, and the push of the position reveals a dropped last item.
  for (let round = 0; round < 4; round += 1) {
    if (server.isMember) server.push("$channel.item", { channel: "chat:pond", position: server.position });
    do {
      await new Promise((resolve) => setImmediate(resolve));
      server.handle(false);
    } while (server.outbox.length > 0 && (await server.deliver(Infinity), true));
    for (const ms of [16_000, 100]) time.tick(ms);
  }
  const expected = handles.map(() => ["live", server.position]);
  assert.deepEqual([errors, handles.map(({ status, position }) => [status.state, position])], [[], expected], `seed ${seed}`);
  assert.equal(server.isMember, handles.length > 0, `seed ${seed}`);
  client.close();
}

test("with dropped pushes, crashes, reconnects and handles that come and go, no item is repeated or missing without `reset`", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout", "setInterval", "Date"] });
  t.mock.method(Math, "random", () => 0.5);
  const counts = { items: 0, resets: 0 };
  for (let seed = 1; seed <= SEEDS; seed += 1) await run(seed, t.mock.timers, counts);
  assert(counts.resets > SEEDS / 2 && counts.items > 5 * counts.resets, JSON.stringify(counts));
});
