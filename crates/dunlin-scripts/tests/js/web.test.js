// A web app on the client port: what it receives, what clients receive from it, and who keeps which request.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import http from "node:http";
import net from "node:net";
import { join } from "node:path";
import { buffer, text } from "node:stream/consumers";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { eventually } from "./real-node.js";
import { createProject, launch, read, serve, userOf, WebServer } from "./web-server.js";

const GAME = `import { Room } from "dunlin";
export class Game extends Room { state = { count: 0 }; messages = { me: () => ++this.state.count } }`;

const EXPRESS = `${GAME}
import { createHash } from "node:crypto";
import { once } from "node:events";
import express from "express";
import session from "express-session";

export const app = express();
let written = 0;
app.all("/who", ({ ip, protocol, host, headers, socket }, response) => response.json({ ip, protocol, host, headers, peer: socket.remoteAddress }));
app.get("/secure", session({ secret: "s", resave: false, saveUninitialized: true, cookie: { secure: true } }), (_, response) => response.end());
app.get("/cookies", (_, response) => response.cookie("a", "1").cookie("b", "2").redirect("/who"));
app.get("/text", (_, response) => response.send("hello"));
app.get("/version", (_, response) => response.json("old"));
app.post("/hash", async (request, response) => {
  const hash = createHash("sha1");
  for await (const chunk of request) hash.update(chunk);
  response.json(hash.digest("hex"));
});
app.post("/echo", (request, response) => request.pipe(response));
app.post("/reject", (_, response) => response.sendStatus(401));
app.get("/large", async (_, response) => {
  for (written = 0; written < 64; written++) if (!response.write(Buffer.alloc(1 << 20, written))) await once(response, "drain");
  response.end();
});
app.get("/written", (_, response) => response.json(written));
app.get("/events", (_, response) => response.type("text/event-stream").on("close", () => console.log("listener left")).write("data: 1\\n\\n"));
const sockets = new Set();
app.all("/sockets", (request, response) => response.json(sockets.add(request.resume().socket).size));
app.get("/never", () => {});
app.get("/throw", () => { throw new Error("in a route"); });
app.get("/throw-later", (_, response) => { setTimeout(() => { throw new Error("in a timer"); }); response.end(); });
app.use((request, response) => response.status(404).send("the app has no " + request.method + " " + request.path));`;

/** @param {import("node:test").TestContext} t @param {import("./web-server.js").Launch} [options] */
function serveExpress(t, options, files = {}) {
  return serve(t, createProject(t, { "rooms.ts": EXPRESS, "public/page.txt": "a page", ...files }), options);
}

/** A connection on which a test writes raw requests. */
async function openSocket(t, server) {
  const socket = net.connect(server.port, "127.0.0.1");
  t.after(() => socket.destroy());
  let input = "";
  socket.on("data", (bytes) => (input += bytes.toString("latin1")));
  await once(socket, "connect");

  /** Sends bytes, and consumes the input up to the end of a match. */
  async function exchange(output, pattern) {
    socket.write(output);
    const match = await eventually(() => input.match(pattern) ?? assert.fail(`no ${pattern} in:\n${input}`));
    input = input.slice(match.index + match[0].length);
  }
  return { socket, exchange };
}

const get = (path, headers = "") => `GET ${path} HTTP/1.1\r\nHost: game.example\r\n${headers}\r\n`;
const UPGRADE = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n";
const FORGED = { "x-forwarded-for": "203.0.113.7", "x-forwarded-proto": "https", "x-forwarded-host": "other.example", "x-real-ip": "203.0.113.8" };

test("an Express app", async (t) => {
  const server = await serveExpress(t, { settings: `scripts.public = "public"\nchannels.news.allow = "anyone"\nsse.path = "/sse"` });

  await t.test("sends HEAD responses, redirects and several cookies", async () => {
    const head = await server.send("HEAD /text");
    assert.deepEqual([head.status, head.headers["content-length"], head.text], [200, "5", ""]);
    const { status, headers } = await server.send("GET /cookies");
    assert.deepEqual([status, headers.location, headers["set-cookie"]], [302, "/who", ["a=1; Path=/", "b=2; Path=/"]]);
  });

  await t.test("gets successive requests on one pooled connection", async () => {
    for (const method of ["GET", "POST", "HEAD", "GET", "POST"]) await server.send(`${method} /sockets`, { body: method === "POST" ? "a" : "" });
    assert.equal(await server.json("GET /sockets"), 1);
  });

  await t.test("sees the client, whatever that claims", async () => {
    const { headers, ...seen } = await server.json("GET /who", { headers: { ...FORGED, "cf-connecting-ip": "203.0.113.9", host: "game.example" } });
    assert.deepEqual(seen, { ip: "127.0.0.1", peer: "127.0.0.1", protocol: "http", host: "game.example" });
    assert.deepEqual([headers["x-forwarded-host"], headers["x-real-ip"], headers["cf-connecting-ip"]], [undefined, undefined, undefined]);
    await server.run.printed(/ignored X-Forwarded-Proto/);
  });

  await t.test("gets all requests but dunlin's own", async () => {
    assert.equal((await server.send("GET /page.txt")).text, "a page");
    assert.equal((await server.send("GET /readyz")).text, "ready\n");
    assert.doesNotMatch((await server.send("GET /sse")).text, /the app/);
    for (const route of ["POST /page.txt", "GET /other.txt", "DELETE /readyz"]) {
      assert.equal((await server.send(route)).text, `the app has no ${route}`);
    }
  });

  await t.test("shares a connection with files and a WebSocket, in any order and after any pause", async (t) => {
    const steps = { app: [get("/text"), /hello/], file: [get("/page.txt"), /a page/] };
    steps.post = ["POST /echo HTTP/1.1\r\nHost: a\r\nContent-Length: 4\r\n\r\nping", /ping\r\n0\r\n\r\n/];
    for (const order of ["app file post", "file post app app", "post pause app", "app pause file"]) {
      const { exchange } = await openSocket(t, server);
      for (const step of order.split(" ")) await (step === "pause" ? sleep(2500) : exchange(...steps[step]));
      await exchange(get("/", UPGRADE), /101 Switching/);
    }

    const { exchange } = await openSocket(t, server);
    const pipelined = [steps.post[0], steps.file[0], steps.app[0], steps.app[0], get("/", UPGRADE)].join("");
    await exchange(pipelined, /ping.*a page.*hello.*hello.*101 Switching/s);
  });

  await t.test("receives a head that arrives in pieces, and none that is malformed", async (t) => {
    const { socket, exchange } = await openSocket(t, server);
    await exchange(`${get("/text")}GET /te`, /hello/);
    await sleep(2500);
    await exchange("xt HTTP/1.1\r\nHost: a\r\n\r\n", /hello/);
    await exchange("GET /text HTTP/1.1\r\nbroken\r\n\r\n", /400 Bad Request/);
    await eventually(() => assert(socket.readableEnded));
  });

  await t.test("serves HTTP/1.0, and closes that connection", async (t) => {
    const { socket, exchange } = await openSocket(t, server);
    await exchange("POST /echo HTTP/1.0\r\nHost: a\r\nContent-Length: 4\r\n\r\nping", /\r\n\r\nping$/);
    await eventually(() => assert(socket.readableEnded));
  });

  await t.test("receives large uploads, with a length, in chunks or after 100 Continue", async () => {
    const body = randomBytes(8 << 20);
    for (const headers of [{}, { "transfer-encoding": "chunked" }, { expect: "100-continue" }]) {
      assert.equal(await server.json("POST /hash", { body, headers }), createHash("sha1").update(body).digest("hex"));
    }
    assert.equal((await server.send("POST /reject", { body, headers: { connection: "keep-alive" } })).status, 401);
  });

  await t.test("responds while it is still receiving", async () => {
    const { request, response } = server.begin("POST /echo");
    request.write("one");
    const echo = await response;
    assert.equal(String((await once(echo, "data"))[0]), "one");
    echo.pause();
    await sleep(200);
    request.end("two");
    assert.equal(await text(echo), "two");
  });

  await t.test("sends a download only as fast as its client reads", async () => {
    const { request, response } = server.begin("GET /large");
    request.end();
    const download = await response;
    await sleep(1000);
    assert.ok((await server.json("GET /written")) < 16);

    const bytes = await buffer(download);
    assert.deepEqual([bytes.length, bytes[0], bytes.at(-1)], [64 << 20, 0, 63]);
  });

  await t.test("streams events, and learns that their listener has left", async () => {
    const { request, response } = server.begin("GET /events");
    request.end();
    assert.equal(String((await once(await response, "data"))[0]), "data: 1\n\n");
    request.destroy();
    await server.run.printed(/listener left/);
  });

  await t.test("throws without harm to the rooms", async () => {
    const client = server.connect({});
    assert.equal(await userOf(client), 1);
    assert.equal((await server.send("GET /throw")).status, 500);
    await server.send("GET /throw-later");
    await server.run.printed(/a callback failed.*in a timer/);
    assert.equal(await client.request("Game.me"), 2);
    assert.match(await server.metrics(), /dunlin_web_responses_total\{status="5xx"\} 1\n/);
  });
});

test("limits end a request with their cause, except for a silent event stream", async (t) => {
  const server = await serveExpress(t, { settings: `scripts.app_body_max = "1KiB"\nscripts.app_timeout = "2s"` });
  const events = server.begin("GET /events");
  events.request.end();
  const stream = (await events.response).resume();

  for (const headers of [{}, { "transfer-encoding": "chunked" }]) {
    assert.equal((await server.send("POST /hash", { body: Buffer.alloc(1024), headers })).status, 200);
    const response = await server.send("POST /hash", { body: Buffer.alloc(1025), headers });
    assert.deepEqual([response.status, response.text], [413, "the request body exceeds scripts.app_body_max\n"]);
  }

  const stalled = server.begin("POST /hash");
  stalled.request.write("a start");
  const unread = server.begin("GET /large");
  unread.request.end();
  assert.equal((await server.send("GET /never")).status, 504);
  assert.equal((await read(await stalled.response)).status, 408);

  await server.run.printed(/"reason":"timeout".*a request to the web app failed|a request to the web app failed.*"reason":"timeout"/);
  await eventually(async () => assert.match(await server.metrics(), /dunlin_web_failures_total\{reason="slow_client"\} 2\n/));
  await assert.rejects(buffer(await unread.response));
  assert.equal(stream.closed, false);
  stream.destroy();
});

test("requests leave most connections to the players", async (t) => {
  const server = await serveExpress(t, { settings: "clients.connections_max = 8" });
  for (let count = 0; count < 2; count++) {
    const { request, response } = server.begin("GET /events");
    t.after(() => request.destroy());
    request.end();
    (await response).on("error", () => {});
  }

  assert.equal((await server.send("GET /text")).status, 503);
  assert.equal(await userOf(server.connect({})), 1);
});

test("requests and connections together leave the node its reserve of file descriptors", async (t) => {
  const launcher = ["sh", "-c", 'ulimit -n 512 && exec "$@"', "sh"];
  const run = createProject(t, { "package.json": '{ "type": "module" }', "rooms.ts": EXPRESS })
    .dunlin("serve", { main: "rooms.ts", node: [process.execPath], launcher });
  const [, port] = await run.printed(/"clients":"[^"]*:(\d+)".*"message":"serving"/);
  const server = new WebServer(t, run, Number(port));

  const sockets = [];
  for (let status = 200; status === 200; ) {
    const { request, response } = server.begin("GET /events");
    sockets.push(request.end());
    status = (await response).on("error", () => {}).statusCode;
  }
  for (let count = 0; count < 300; count++) sockets.push(net.connect(server.port, "127.0.0.1").on("error", () => {}));
  await sleep(1000);
  for (const socket of sockets) socket.destroy();
  assert.doesNotMatch(run.output, /Too many open files/);
});

test("behind an HTTP proxy, each request on a connection has its own client and protocol", async (t) => {
  const server = await serveExpress(t, { settings: `clients.proxies = ["127.0.0.1"]\nclients.proxy_header = "X-Forwarded-For"` });
  const agent = new http.Agent({ keepAlive: true, maxSockets: 1 });
  t.after(() => agent.destroy());

  for (const [ip, protocol] of [["203.0.113.7", "https"], ["2001:db8::1", "http"]]) {
    const headers = { "x-forwarded-for": `198.51.100.1, ${ip}`, "x-forwarded-proto": protocol, "cf-connecting-ip": ip };
    const seen = await server.json("GET /who", { agent, headers });
    assert.partialDeepStrictEqual(seen, { ip, peer: ip, protocol, headers: { "cf-connecting-ip": ip } });
    const cookies = (await server.send("GET /secure", { agent, headers })).headers["set-cookie"];
    assert.equal(/Secure/.test(String(cookies)), protocol === "https");
  }
});

test("behind a TCP proxy that ends TLS, the app sees the client and HTTPS", async (t) => {
  const server = await serveExpress(t, { settings: `clients.proxies = ["127.0.0.1"]\nscripts.app_https = true` });
  const { exchange } = await openSocket(t, server);
  const request = get("/who", "X-Forwarded-For: 198.51.100.1\r\n");
  await exchange(`PROXY TCP4 203.0.113.7 127.0.0.1 4000 443\r\n${request}`, /"ip":"203.0.113.7","protocol":"https"/);
});

test("with the node's own TLS, cookies are secure, and bodies arrive whole", async (t) => {
  const project = createProject(t, { "rooms.ts": EXPRESS, "public/page.txt": "a page" });
  const request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out chain.pem -subj /CN=game";
  execFileSync("openssl", [...request.split(" "), "-addext", "subjectAltName=IP:127.0.0.1"], { cwd: project.folder, stdio: "ignore" });
  const settings = `scripts.public = "public"\nclients.tls = { certificate = "chain.pem", key = "key.pem" }`;
  const server = await serve(t, project, { settings });
  server.authority = readFileSync(join(project.folder, "chain.pem"), "utf8");
  const agent = new (await import("node:https")).Agent({ keepAlive: true, maxSockets: 1 });
  t.after(() => agent.destroy());

  assert.match(String((await server.send("GET /secure", { agent })).headers["set-cookie"]), /Secure/);
  assert.equal((await server.send("GET /page.txt", { agent })).text, "a page");
  const body = randomBytes(4 << 20).toString("hex");
  assert.ok((await server.send("POST /echo", { agent, body })).text === body);
});

test("the process's socket serves no one without its key", { skip: process.platform !== "linux" }, async (t) => {
  // The app names its own socket, so that this test never touches that of another server.
  const app = `export const app = (request, response) => response.end(JSON.stringify(request.socket._server.address()));`;
  const server = await serve(t, createProject(t, { "rooms.ts": app }));
  const path = await server.json("GET /");

  for (const start of ["", crypto.randomUUID()]) {
    const socket = net.connect(path).end(`${start}${get("/", "X-Forwarded-For: 203.0.113.7\r\n")}`);
    assert.equal(await text(socket), "");
  }
});

test("an exception that no framework catches gives 500, and is logged with its line", async (t) => {
  const app = `export const app = async () => {\n throw new Error("uncaught"); };`;
  const server = await serve(t, createProject(t, { "rooms.ts": app }));
  assert.equal((await server.send("GET /")).status, 500);
  await server.run.printed(/the web app failed: rooms.ts:2: Error: uncaught/);
});

test("a route's own timeout doesn't apply to the next client's request", async (t) => {
  const app = `export const app = (request, response) => {
    if (request.url === "/hasty") request.setTimeout(500);
    setTimeout(() => response.end("whole"), request.url === "/hasty" ? 0 : 1000);
  };`;
  const server = await serve(t, createProject(t, { "rooms.ts": app }));
  for (const route of ["POST /hasty", "POST /slow"]) assert.equal((await server.send(route)).text, "whole");
});

test("`dunlin dev` reloads the app, and ends its event streams", async (t) => {
  const project = createProject(t, { "rooms.ts": EXPRESS });
  const server = await serve(t, project, { command: "dev --port=0" });
  assert.equal(await eventually(() => server.json("GET /version")), "old");
  const events = server.begin("GET /events");
  events.request.end();
  const stream = read(await events.response);

  project.write("rooms.ts", EXPRESS.replace('"old"', '"new"'));
  await eventually(async () => assert.equal(await server.json("GET /version"), "new"));
  assert.equal((await stream).text, "data: 1\n\n");
});

test("a web app that can't work stops the start with its cure", async (t) => {
  const LOGIN = `import { login } from "dunlin"; const check = login(() => "ann");`;
  const APP = "export const app = () => {};";
  const cases = [
    [APP, { flags: null }, /`app` runs only on Node: set `scripts.node/],
    [LOGIN, { flags: null }, /`login` needs a web app/],
    [LOGIN, {}, /export your web app as `app`/],
    ["export const app = { name: 'firebase' };", {}, /rename it/],
    [APP, { settings: `scripts.public = "public"\nscripts.fallback = "index.html"` }, /scripts.fallback.*would never be served/],
    [LOGIN + APP, { settings: "clients.guests = true" }, /clients.guests.*can't be combined/],
    [LOGIN + APP, { settings: `clients.origins = ["*"]` }, /any website could connect as its visitor/],
  ];
  for (const [code, options, cure] of cases) {
    const run = launch(createProject(t, { "rooms.ts": `${GAME}\n${code}`, "public/index.html": "" }), options);
    await run.printed(cure);
    assert.notEqual((await run.closed)[0], 0);
  }
});
