// pusher-js with the guide's `onMissedEvents` learns of every loss, and of none in a clean deployment.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { after, before, test } from "node:test";
import { promisify } from "node:util";
import Server from "pusher";
import PusherJs from "pusher-js";
import { PORTS } from "../processes/launcher.mjs";
import { isStopped } from "../processes/tree.mjs";
import { eventually } from "../processes/wait.mjs";
import { blocksOf, createCluster } from "./cluster.mjs";
import { APP_ID, KEY, SECRET } from "./pusher-parties.mjs";

/** @import { Socket } from "node:net" */
/** @import { TestContext } from "node:test" */

const recipe = blocksOf("coming-from-pusher.md", "js").find((block) => block.includes("function onMissedEvents"));
const onMissedEvents = new Function(`${recipe.match(/^function.*?^}/ms)[0]}; return onMissedEvents;`)();

const cluster = createCluster("pusher-losses", "");
const { host, settingsOf } = cluster;
cluster.settingsOf = (id) => ({ ...settingsOf(id), "pusher.app_id": APP_ID, "pusher.key": KEY, "pusher.secret": SECRET });
const encryptionMasterKeyBase64 = Buffer.alloc(32, 7).toString("base64");
/** The application, as it talks to one node. @param {number} node */
const app = (node) =>
  new Server({ appId: APP_ID, key: KEY, secret: SECRET, host, port: PORTS.clients + node, encryptionMasterKeyBase64, timeout: 5000 });

/** A client in one channel of each kind, and the network between it and a node. */
class Page {
  /** Each channel's numbers, and "missed" for each report of a loss. @type {Record<string, (number | string)[]>} */
  got = {};
  /** The address from which it connects. */
  address = "127.0.0.1";
  isInTunnel = false;
  /** What the node has sent into the tunnel. */
  swallowed = "";
  isDenied = false;
  /** The state of the user authentication route. @type {"up" | "down" | "signing wrongly"} */
  userRoute = "up";
  /** @type {Set<Socket>} */
  #sockets = new Set();
  /** Where the next connection goes. @type {Promise<number>} */
  #node;
  /** @type {(node: number) => void} */
  #release;

  /** @param {TestContext} t @param {string} name @param {number} node */
  static async open(t, name, node, { tracks = true } = {}) {
    const page = new Page();
    page.#hold();
    const network = createServer((socket) => page.#forward(socket));
    await once(network.listen(0, host), "listening");
    const customHandler = ({ socketId, channelName }, done) => {
      if (page.isDenied) return done(new Error("the application is down"), null);
      done(null, app(node).authorizeChannel(socketId, channelName, channelName.startsWith("presence") ? { user_id: "ann" } : undefined));
    };
    const userAuthentication = {
      customHandler({ socketId }, done) {
        if (page.userRoute === "down") return done(new Error("the application is down"), null);
        done(null, app(node).authenticateUser(page.userRoute === "up" ? socketId : "1.1", { id: "ann" }));
      },
    };
    const address = { wsHost: host, wsPort: network.address().port, forceTLS: false, enabledTransports: ["ws"] };
    page.client = new (PusherJs.Pusher ?? PusherJs)(KEY, { ...address, cluster: "", channelAuthorization: { customHandler }, userAuthentication });
    t.after(() => {
      page.client.disconnect();
      page.cut();
      network.close();
    });
    if (tracks) onMissedEvents(page.client, (channel) => page.got[channel].push("missed"));
    // pusher-js hides `dunlin:reset` from the listeners of an encrypted channel.
    for (const prefix of ["", "private-", "presence-", ...(tracks ? ["private-encrypted-"] : [])]) {
      const got = (page.got[prefix + name] = []);
      const channel = page.client.subscribe(prefix + name).bind("n", ({ number }) => got.push(number));
      if (!tracks) channel.bind("dunlin:reset", () => got.push("missed"));
    }
    await page.connect(node);
    return page;
  }

  /** Lets the client through to a node, and waits for its subscriptions. @param {number} node */
  async connect(node) {
    const previous = this.client.connection.socket_id;
    this.#release(node);
    await eventually(() => assert.notEqual(this.client.connection.socket_id, previous));
    await eventually(() => assert(this.client.allChannels().every(({ subscribed }) => subscribed || this.isDenied)));
    this.#hold();
  }

  /** Signs in, and returns the list of reports for the user's channel. */
  async signIn() {
    const reports = (this.got["#server-to-user-ann"] = []);
    this.client.signin();
    await eventually(() => assert(this.client.user.serverToUserChannel?.subscribed));
    return reports;
  }

  cut() {
    for (const socket of this.#sockets) socket.destroy();
    this.isInTunnel = false;
  }

  /** Triggers a number in each channel, and retries while the cluster recovers. @param {number} node @param {number} number */
  async trigger(node, number) {
    for (const channel of Object.keys(this.got)) await eventually(() => app(node).trigger(channel, "n", { number }));
  }

  /** Waits until each channel has received exactly this since the last call. @param {(number | string)[]} expected */
  async expect(...expected) {
    for (const [channel, got] of Object.entries(this.got)) {
      await eventually(() => assert.deepEqual({ [channel]: got }, { [channel]: expected }));
      got.length = 0;
    }
  }

  #hold() {
    this.#node = new Promise((resolve) => (this.#release = resolve));
  }

  /** @param {Socket} client */
  async #forward(client) {
    this.#sockets.add(client.on("error", () => {}));
    const port = PORTS.clients + (await this.#node);
    if (client.destroyed) return;
    const node = connect({ host, port, localAddress: this.address });
    this.#sockets.add(node.on("error", () => {}).on("close", () => client.end()));
    client.pipe(node).on("data", (bytes) => (this.isInTunnel ? (this.swallowed += bytes) : client.write(bytes)));
  }
}

before(() => cluster.start(0, 1, 2, 3));
after(() => cluster.close());

test("a deployment causes no report", async (t) => {
  const page = await Page.open(t, "deployment", 1);
  for (const [old, next] of [[1, 2], [2, 3], [3, 1]]) {
    await cluster.stop(old);
    await page.trigger(next, old);
    await page.connect(next);
    await page.expect(old);
    await cluster.start(old);
  }
});

test("events that a tunnel swallows are reported", async (t) => {
  const page = await Page.open(t, "tunnel", 0);
  page.isInTunnel = true;
  await page.trigger(0, 1);
  await eventually(() => assert.equal(page.swallowed.match(/"event":"n"/g)?.length, 4));
  page.cut();
  await page.connect(0);
  await page.trigger(0, 2);
  await page.expect("missed", 2);
});

test("a page that returns from another address is notified only if it missed events", async (t) => {
  const page = await Page.open(t, "address", 0);
  page.cut();
  page.address = "127.0.0.2";
  await page.connect(0);
  await page.trigger(0, 1);
  await page.expect(1);
  page.cut();
  await page.trigger(0, 2);
  page.address = "127.0.0.3";
  await page.connect(0);
  await page.expect("missed");
});

test("a failed resubscription is reported, and joining a channel again is not", async (t) => {
  const page = await Page.open(t, "denied", 0);
  page.client.unsubscribe("denied");
  await page.trigger(0, 1);
  await new Promise((resolve) => page.client.subscribe("denied").bind("pusher:subscription_succeeded", resolve));
  assert.deepEqual(page.got.denied, []);
  page.isDenied = true;
  page.cut();
  await page.connect(0);
  assert.equal(page.got["private-denied"].at(-1), "missed");
});

test("a sign-in that fails after a reconnect is reported", async (t) => {
  for (const [index, state] of ["down", "signing wrongly"].entries()) {
    const page = await Page.open(t, `signin-${index}`, 0);
    const reports = await page.signIn();
    assert.deepEqual(reports, []);

    page.userRoute = state;
    page.cut();
    await page.connect(0);
    await eventually(() => assert.deepEqual(reports, ["missed"], state));
  }
});

test("a first sign-in that fails is not reported, or a guest's page would reload forever", async (t) => {
  const page = await Page.open(t, "guest", 0);
  const reports = [];
  onMissedEvents(page.client, (channel) => reports.push(channel));

  page.userRoute = "down";
  const failure = new Promise((resolve) => page.client.user.bind("pusher:signin_error", resolve));
  page.client.signin();
  await failure;
  assert.deepEqual(reports, []);
});

test("a new page receives no event from before it loaded", async (t) => {
  const old = await Page.open(t, "new", 0);
  old.cut();
  await old.trigger(0, 1);

  const page = await Page.open(t, "new", 0);
  await page.trigger(0, 2);
  await page.expect(2);
  await old.connect(0);
  await old.expect(1, 2);
});

test("a ban from Python's library closes the connection, and is not reported as a loss", async (t) => {
  const page = await Page.open(t, "ban", 0);
  const reports = await page.signIn();

  const settings = JSON.stringify({ app_id: APP_ID, key: KEY, secret: SECRET, host, port: PORTS.clients, timeout: 20 });
  const calls = JSON.stringify([["terminate_user_connections", "ann"]]);
  await promisify(execFile)("python3", ["server.py", settings, calls], { cwd: new URL(".", import.meta.url) });
  await eventually(() => assert.equal(page.client.connection.state, "disconnected"));
  assert.deepEqual(reports, []);
});

test("a restart of the only node is reported after the outage, even to a page without the recipe", async (t) => {
  const [page, older] = [await Page.open(t, "restart", 0), await Page.open(t, "older", 0, { tracks: false })];
  await cluster.restart([0]);
  await page.expect();
  for (const got of Object.values(older.got)) got.length = 0;
  for (const each of [page, older]) {
    await each.trigger(0, 1);
    await each.connect(0);
    await each.trigger(0, 2);
    await each.expect("missed", 2);
  }
});

test("a crash of the node with both the connection and the channels is reported", async (t) => {
  const page = await Page.open(t, "crash", 0);
  await cluster.end(0, "SIGKILL");
  await cluster.start(0);
  await page.trigger(0, 1);
  await page.connect(0);
  await page.expect("missed");
});

test("a page that gives up on a frozen gate is notified", async (t) => {
  const page = await Page.open(t, "frozen", 1);
  cluster.signal(1, "SIGSTOP");
  await eventually(() => assert(isStopped(cluster.process(1).child.pid)));
  await page.trigger(2, 1);
  // pusher-js would close the connection itself after a minute without a pong.
  page.cut();
  await page.connect(2);
  for (const got of Object.values(page.got)) assert.equal(got[0], "missed");
});
