// pusher-parties.mjs: an application and its clients, all with the real libraries of Pusher, for a server at a host.
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { promisify } from "node:util";
import Server from "pusher";
import PusherJs from "pusher-js";
import { eventually } from "../processes/wait.mjs";
import { serve } from "./cluster.mjs";

export const [APP_ID, KEY, SECRET, PORT] = ["1001", "shop-key", "the-secret-of-the-shop", 3250];
const MASTER_KEY = Buffer.alloc(32, 7).toString("base64");
const cwd = new URL(".", import.meta.url);

export class Parties {
  /** The events of all webhooks with a valid signature, and the last request. */
  hooks = [];
  lastHook;
  #ends = [];

  constructor(host, browser) {
    Object.assign(this, { host, browser, site: `http://${host}:8000` });
    this.server = new Server({ appId: APP_ID, key: KEY, secret: SECRET, host, port: PORT, useTLS: false, encryptionMasterKeyBase64: MASTER_KEY, timeout: 20_000 });
    this.options = { wsHost: host, wsPort: PORT, wssPort: PORT, forceTLS: false, enabledTransports: ["ws", "wss"] };
    this.started = serve(host, (request, body) => this.#answer(request, body));
  }

  /** The path names the user, whom the application believes. It signs for `mallory` with another socket. */
  #answer({ url, headers }, body) {
    const [, action, user] = url.split("/");
    const { socket_id: socket, channel_name: channel } = Object.fromEntries(new URLSearchParams(body));
    if (action === "auth") {
      return this.server.authorizeChannel(user === "mallory" ? "1.1" : socket, channel, channel.startsWith("presence-") ? { user_id: user, user_info: { name: user } } : undefined);
    }
    if (action === "user") return this.server.authenticateUser(socket, { id: user });
    if (action === "hooks") {
      this.lastHook = [headers["x-pusher-key"], headers["x-pusher-signature"], body];
      this.hooks.push(...this.server.webhook({ headers, rawBody: body }).getEvents());
      return {};
    }
    return `<script src="/node_modules/pusher-js/dist/web/pusher.js"></script><script src="/node_modules/laravel-echo/dist/echo.iife.js"></script>`;
  }

  /** A client of pusher-js, with its events as lines in `got`. */
  client(user) {
    const [channelAuthorization, userAuthentication] = ["auth", "user"].map((action) => ({ transport: "ajax", endpoint: `${this.site}/${action}/${user}` }));
    const client = new (PusherJs.Pusher ?? PusherJs)(KEY, { ...this.options, cluster: "", channelAuthorization, userAuthentication });
    this.#ends.push(() => client.disconnect());
    client.got = [];
    client.join = (name) =>
      new Promise((resolve) => {
        const channel = client.subscribe(name);
        channel.bind_global((event, data) => {
          if (event.startsWith("pusher:subscription")) return resolve(event.endsWith("error") ? data.status : channel);
          client.got.push(`${name} ${event} ${JSON.stringify(data)}`);
        });
      });
    return client;
  }

  /** A tab with Echo in the public, private and presence channel of a name. Returns a function for its lines, which has `page`. */
  async tab(user, name) {
    const page = await this.browser.newPage();
    this.#ends.push(() => page.close());
    await page.goto(this.site);
    await page.evaluate(
      async ([options, name]) => {
        const { Echo, got } = Object.assign(window, { Echo: new (window.Echo.default ?? window.Echo)(options), got: [] });
        const subscribed = [Echo.channel(name), Echo.private(name), Echo.join(name)].map((channel) => {
          const note = (event) => (data) => got.push(`${channel.name} ${event} ${JSON.stringify(data)}`);
          channel.listen(".n", note("n")).listen(".dunlin:reset", note("reset")).listenForWhisper("n", note("client-n")).error(note("error"));
          channel.joining?.(note("joining")).leaving(note("leaving"));
          return new Promise((resolve) => channel.subscribed(resolve));
        });
        await Promise.all(subscribed);
      },
      [{ ...this.options, broadcaster: "reverb", key: KEY, authEndpoint: `/auth/${user}` }, name],
    );
    return Object.assign(() => page.evaluate("got"), { page });
  }

  /** The client for Java in the four channels of a name. Returns its lines. */
  async java(user, name) {
    const command = ["-XX:TieredStopAtLevel=1", "-cp", "target/classes:target/jars/*", "Subscriber", this.host, PORT, KEY, `${this.site}/auth/${user}`, name];
    const [child, got] = [spawn("java", command, { cwd, stdio: ["pipe", "pipe", "ignore"] }), []];
    this.#ends.push(() => child.kill());
    createInterface(child.stdout).on("line", (line) => got.push(line.trim()));
    await eventually(() => assert.equal(got.filter((line) => / (subscribed|here .*)$/.test(line)).length, 5, got.join("\n")));
    return got;
  }

  /** Calls methods of the library for Python. */
  async python(...calls) {
    const settings = { app_id: APP_ID, key: KEY, secret: SECRET, host: this.host, port: PORT, encryption_master_key_base64: MASTER_KEY, timeout: 20 };
    return JSON.parse((await promisify(execFile)("python3", ["server.py", JSON.stringify(settings), JSON.stringify(calls)], { cwd })).stdout);
  }

  /** Ends all clients. */
  async leave() {
    await Promise.all(this.#ends.splice(0).map((end) => end()));
  }
}
