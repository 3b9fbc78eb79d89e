// Serves the project's exported `app` to the node, which forwards clients' requests (src/web). Read next: listener.js.

import { createRequire } from "node:module";
import { pathToFileURL } from "node:url";
import { logins } from "../../web.js";
import { announceStray, logMistake } from "../output.js";
import { listen } from "./listener.js";
import { serveLogin } from "./login.js";

/** @import { IncomingMessage, ServerResponse } from "node:http" */

// An `import` would also load its `WebSocket`, which costs every process 50 ms and 4 MB.
const http = process.getBuiltinModule("node:http");

/** The node has the timeouts, and closes idle connections. Its limit for a head is half of this one. */
const SERVER_OPTIONS = { keepAliveTimeout: 0, headersTimeout: 0, requestTimeout: 0, maxHeaderSize: 64 << 10 };

/**
 * Returns a `WebAddress` of src/node/upstream.rs, or `undefined` if the project has no app.
 * @param {any} app
 * @param {string} entry
 */
export async function serveApp(app, entry) {
  const listener = app === undefined ? undefined : await listenerOf(app, entry);
  logins.isSealed = true;
  if (!listener && logins.isUsed) throw new TypeError("`login` would never run: export your web app as `app`");
  if (!listener) return undefined;

  const requests = http.createServer(SERVER_OPTIONS, (request, response) => handle(listener, request, response));
  /** @param {import("node:stream").Duplex} socket */
  function serveRequests(socket) {
    // The first hides the getter of a socket.
    Object.defineProperty(socket, "remoteAddress", { value: undefined, writable: true });
    requests.emit("connection", Object.assign(socket, { encrypted: false }));
  }

  const attempts = http.createServer(SERVER_OPTIONS, (request, response) => serveLogin(request, response, serveRequests));
  const address = await listen(serveRequests, (socket) => attempts.emit("connection", socket));
  return { ...address, hasLogin: logins.isUsed };
}

/** @param {any} app @param {string} entry @returns {Promise<Function>} */
async function listenerOf(app, entry) {
  if (app instanceof http.Server) return app.emit.bind(app, "request");

  if (typeof app === "function") {
    // Express then reads the address from the request, which outlives its turn on the socket.
    if (app.settings?.["trust proxy"] === false) app.set("trust proxy", 1);
    return app;
  }
  // Koa.
  if (typeof app?.callback === "function") return app.callback();
  // Fastify.
  if (typeof app?.routing === "function") {
    await app.ready();
    return app.routing;
  }
  if (typeof app?.fetch === "function") return (await importFetchAdapter(entry)).getRequestListener(app.fetch.bind(app));

  throw new TypeError(
    "the export `app` is served on the client port, so it must be an app of Express, Hono, Koa or Fastify, an " +
      "`http.Server`, a listener for one, or an object with `fetch`; rename it if it is something else",
  );
}

/** That package avoids building most `Request` and `Response` objects, which cost more than a short route. @param {string} entry */
function importFetchAdapter(entry) {
  let file;
  try {
    file = createRequire(entry).resolve("@hono/node-server");
  } catch {
    throw new Error("an `app` with `fetch` needs an adapter on Node: run `npm install @hono/node-server`");
  }
  return import(pathToFileURL(file).href);
}

/** @param {Function} listener @param {IncomingMessage} request @param {ServerResponse} response */
function handle(listener, request, response) {
  // Every framework then sees the client, whether or not it trusts proxies. The node has written both headers.
  const socket = /** @type {any} */ (request.socket);
  socket.remoteAddress = request.headers["x-forwarded-for"];
  socket.encrypted = request.headers["x-forwarded-proto"] === "https";
  // A route's `setTimeout` stays on the socket, where it would end other clients' requests.
  response.on("finish", () => socket.timeout && socket.setTimeout(0));

  try {
    const result = listener(request, response);
    if (result instanceof Promise) result.catch((error) => fail(response, error));
  } catch (error) {
    fail(response, error);
  }
}

/** Handles an exception that no framework has caught. @param {ServerResponse} response @param {unknown} error */
function fail(response, error) {
  announceStray(error, "app");
  logMistake(0, "the web app failed", error);

  if (response.writableEnded) return;
  if (response.headersSent) {
    response.destroy();
    return;
  }
  for (const name of response.getHeaderNames()) response.removeHeader(name);
  response.writeHead(500, { "content-type": "text/plain" }).end("internal error\n");
}
