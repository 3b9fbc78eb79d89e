// Clients log in through a mounted web app. The first tests run the code of docs/web-app.md.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";
import { compileFunction } from "node:vm";
import { connect } from "../../../../clients/web/dunlin.js";
import { blocksOf } from "../../../../interop/manual/blocks.mjs";
import { eventually } from "./real-node.js";
import { createProject, serve, serveCluster, userOf } from "./web-server.js";

const [GUIDE, HONO] = blocksOf("web-app.md", "ts");
const GAME = `import { ApiError, login, Room } from "dunlin";
export class Game extends Room { messages = { me: ({ userId, claims }) => ({ userId, ...claims }) } }`;

const ONCE = { reconnect: false };

/** @param {number} code */
const rejectedWith = (code) => (error) => (assert.equal(error.details?.code, code, error.message), true);

test("the guide's code passes the type check", (t) => {
  const compilerOptions = { strict: true, noEmit: true, skipLibCheck: true, module: "nodenext", target: "es2023", types: ["node"] };
  const project = createProject(t, { "rooms.ts": GUIDE, "hono.ts": HONO, "tsconfig.json": JSON.stringify({ compilerOptions }) });
  project.install("dunlin");
  execFileSync(join(import.meta.dirname, "node_modules/.bin/tsc"), { cwd: project.folder, stdio: "inherit" });
});

test("the guide's Express app logs clients in and out with express-session", async (t) => {
  const server = await serve(t, createProject(t, { "rooms.ts": GUIDE }));
  const [ann, bob] = [await server.signIn(), await server.signIn()];
  const [annsClient, bobsClient] = [ann, bob].map(({ cookie }) => server.connect({ cookie }));

  const { status, headers } = await server.send("POST /games", { headers: { cookie: ann.cookie } });
  assert.equal(status, 303);
  const key = headers.location.split("/").at(-1);
  assert.deepEqual([await userOf(annsClient, key), await userOf(bobsClient, key)], [ann.userId, bob.userId]);

  await assert.rejects(server.connect({}).ready(), rejectedWith(401));
  await assert.rejects(server.connect({ cookie: ann.cookie, origin: "https://other.example" }, ONCE).ready());

  await server.send("POST /sign-out", { headers: { cookie: ann.cookie } });
  await eventually(() => assert.deepEqual([annsClient.state, annsClient.reason?.details.code], ["closed", 401]));
  assert.equal(await bobsClient.request("Game.me"), bob.userId);
});

test("a client on Node signs in with the code of docs/javascript.md", async (t) => {
  const server = await serve(t, createProject(t, { "rooms.ts": GUIDE }));
  const code = blocksOf("javascript.md", "js").find((block) => block.includes("class SignedIn"));
  const body = `${code.replaceAll(":3250", `:${server.port}`)}\nreturn { client, response };`;

  const { client, response } = await compileFunction(`return (async () => { ${body} })();`, ["connect"])(connect);
  t.after(() => client.close());
  assert.equal(await userOf(client), (await response.json()).userId);
});

test("a client's own request to the login's path is an ordinary one", async (t) => {
  const server = await serve(t, createProject(t, { "rooms.ts": GUIDE }));
  const { cookie } = await server.signIn();
  assert.equal((await server.send("GET /dunlin/login", { headers: { cookie } })).status, 404);
  assert.equal((await server.send("POST /dunlin/login", { body: JSON.stringify({ headers: { cookie } }) })).status, 404);
});

test("the guide's Hono app logs clients in with claims, on each node of a cluster", async (t) => {
  const project = createProject(t, { "rooms.ts": `${GAME}\nexport { app } from "./hono.ts";`, "hono.ts": HONO });
  const [first, second] = await serveCluster(t, project);

  for (const [signsIn, plays] of [[first, second], [second, first]]) {
    const { userId, cookie } = await signsIn.signIn();
    assert.deepEqual(await userOf(plays.connect({ cookie })), { userId, role: "player" });
  }
  await assert.rejects(first.connect({ cookie: "user=ann" }).ready(), rejectedWith(401));
});

/** Each app responds with its client's address, and logs when it has finished a request. */
const FRAMEWORKS = {
  Hono: `import { Hono } from "hono";
    import { getConnInfo } from "@hono/node-server/conninfo";
    export const app = new Hono();
    app.use(async (context, next) => { await next(); console.log("finished", context.req.path, context.res.status); });
    app.use(login((context) => context.req.header("cookie")));
    app.get("/ip", (context) => context.text(getConnInfo(context).remote.address));`,
  Koa: `import Koa from "koa";
    export const app = new Koa();
    app.use(async (context, next) => { await next(); console.log("finished", context.path, context.status); });
    app.use(login((context) => context.get("cookie")));
    app.use((context) => { context.body = context.ip; });`,
  Fastify: `import Fastify from "fastify";
    export const app = Fastify();
    app.addHook("onResponse", async (request, reply) => console.log("finished", request.url, reply.statusCode));
    app.addHook("preHandler", login((request) => request.headers.cookie));
    app.get("/ip", (request) => request.ip);`,
  "an http.Server": `import { createServer } from "node:http";
    const check = login((request) => request.headers.cookie);
    export const app = createServer((request, response) => {
      response.on("finish", () => console.log("finished", request.url, response.statusCode));
      check(request, response, () => response.end(request.socket.remoteAddress));
    });`,
};

for (const [name, code] of Object.entries(FRAMEWORKS)) {
  test(`${name} serves requests and logins`, async (t) => {
    const server = await serve(t, createProject(t, { "rooms.ts": `${GAME}\n${code}` }));
    assert.equal((await server.send("GET /ip")).text, "127.0.0.1");
    assert.deepEqual(await userOf(server.connect({ cookie: "ann" })), { userId: "ann" });
    await server.run.printed(/finished \/dunlin\/login 204/);
    await assert.rejects(server.connect({}).ready(), rejectedWith(401));
    assert.doesNotMatch(server.run.output, /"level":"(WARN|ERROR)"/i);
  });
}

test("only a user ID from the project's function admits a client", async (t) => {
  const code = `import express from "express";
    globalThis.ApiError = ApiError;
    export const app = express();
    app.use((request, response, next) => {
      if (request.headers.cookie === "guard") response.redirect("/sign-in");
      else if (request.headers.cookie === "catch-all") response.json({ uid: "ann" });
      else next();
    });
    app.use(login((request, user) => eval(user.code)));`;
  const server = await serve(t, createProject(t, { "rooms.ts": `${GAME}\n${code}` }));
  const connect = (code, headers = {}) => server.connect(headers, { ...ONCE, user: { code } });

  assert.deepEqual(await userOf(connect("7")), { userId: "7" });
  assert.deepEqual(await userOf(connect("request.ip + request.host")), { userId: `127.0.0.1127.0.0.1:${server.port}` });
  for (const [code, status] of [
    ["undefined", 401],
    ["({ userId: null, claims: { role: 'admin' } })", 401],
    ["throw new ApiError(403, 'banned')", 403],
    ["true", 500],
    ["({ id: 'ann' })", 500],
    ["({ userId: 'ann', expiresIn: NaN })", 500],
    ["({ userId: 'ann', expiresIn: '60000' })", 500],
    ["request.session.userId", 500],
  ]) {
    await assert.rejects(connect(code).ready(), rejectedWith(status), code);
  }
  await server.run.printed(/`login` failed: .*must return a user ID/);
  await assert.rejects(connect("7", { cookie: "guard" }).ready(), rejectedWith(401));
  await assert.rejects(connect("7", { cookie: "catch-all" }).ready(), rejectedWith(500));

  // The renewal asks the function again.
  const brief = connect("(globalThis.asked = (globalThis.asked ?? 0) + 1) === 1 && { userId: 'ann', expiresIn: 1000 }");
  await brief.ready();
  await eventually(() => assert.equal(brief.state, "closed"));
});

test("a `login` that a preload has imported protects the server too", async (t) => {
  const preload = `import { login } from "dunlin";
    const check = login((request) => request.headers.cookie);
    export const app = (request, response) => check(request, response, () => response.end());`;
  const project = createProject(t, { "rooms.ts": `${GAME}\nexport { app } from "./app.js";`, "app.js": preload });
  project.install("dunlin");
  const server = await serve(t, project, { flags: ["--import", "./app.js"] });

  assert.deepEqual(await userOf(server.connect({ cookie: "ann" })), { userId: "ann" });
  await assert.rejects(server.connect({}).ready(), rejectedWith(401));
});

test("the guide's app logs clients in under `dunlin dev`", async (t) => {
  const server = await serve(t, createProject(t, { "rooms.ts": GUIDE }), { command: "dev --port=0" });
  const { userId, cookie } = await eventually(() => server.signIn());
  assert.equal(await userOf(server.connect({ cookie, origin: `http://127.0.0.1:${server.port}` })), userId);
});
