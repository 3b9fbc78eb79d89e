// Responds to the node's HTTP login. It sends the app a GET with the client's cookies, over a connection in memory, and
// replies with what the project's function has returned when `login` in ../../web.js has met that request.
//
// Invariant: only that function can admit a client. No response of the app does.

import { duplexPair } from "node:stream";
import { json } from "node:stream/consumers";
import { ApiError } from "../../embedder.js";
import { ATTEMPT } from "../../web.js";
import { announceStray, logMistake } from "../output.js";

/** @import { IncomingMessage, ServerResponse } from "node:http" */

// app.js says why this is no `import`.
const http = process.getBuiltinModule("node:http");

/** @typedef {{ address: string | null, headers?: Record<string, string>, body: unknown }} Envelope */
/** @typedef {[status: number, reply: object]} Outcome */

const PATH = "/dunlin/login";
const FIELDS = ["userId", "claims", "expiresIn"];
/** @type {Outcome} */
const NOT_LOGGED_IN = [401, { message: "log in first" }];

/**
 * @param {IncomingMessage} request
 * @param {ServerResponse} response
 * @param {(socket: import("node:stream").Duplex) => void} serveRequests
 */
export async function serveLogin(request, response, serveRequests) {
  const abandoned = new AbortController();
  response.on("close", () => response.writableEnded || abandoned.abort());

  try {
    const envelope = /** @type {Envelope} */ (await json(request));
    reply(response, await askApp(envelope, serveRequests, abandoned.signal));
  } catch (error) {
    if (!abandoned.signal.aborted) reply(response, outcomeOfError(error));
  }
}

/** @param {ServerResponse} response @param {Outcome} outcome */
function reply(response, [status, body]) {
  const text = JSON.stringify(body);
  response.writeHead(status, { "content-type": "application/json", "content-length": Buffer.byteLength(text) }).end(text);
}

/**
 * Whichever comes first decides: the project's function, or the app's response.
 * @param {Envelope} envelope
 * @param {(socket: import("node:stream").Duplex) => void} serveRequests
 * @param {AbortSignal} signal Ends the app's request when the node has given up.
 * @returns {Promise<Outcome>}
 */
function askApp(envelope, serveRequests, signal) {
  return new Promise((resolve, reject) => {
    /** @type {import("../../web.js").Attempt} */
    async function attempt(identify) {
      try {
        resolve(outcomeOf(await identify(envelope.body)));
      } catch (error) {
        reject(error);
      }
    }

    const [near, far] = duplexPair();
    // Middleware may call these methods of a socket.
    const socketMethods = { setTimeout: () => far, setNoDelay: () => far, setKeepAlive: () => far };
    serveRequests(Object.assign(far, socketMethods, { [ATTEMPT]: attempt }));

    const asking = http.get({ path: PATH, headers: headersOf(envelope), createConnection: () => near, signal });
    asking.on("response", (unused) => resolve(outcomeOfStray(unused.resume().statusCode ?? 500)));
    asking.on("error", () => resolve([502, {}]));
    asking.on("close", () => far.destroy());
  });
}

/** @param {Envelope} envelope */
function headersOf({ address, headers = {} }) {
  // A page's origin has the protocol of the site that has set its cookies. Other clients must not be redirected.
  const protocol = headers.origin?.startsWith("http://") ? "http" : "https";
  // Node takes the bytes of a header as Latin-1.
  const sent = Object.entries(headers).map(([name, value]) => [name, Buffer.from(value).toString("latin1")]);
  return { ...Object.fromEntries(sent), ...(address && { "x-forwarded-for": address }), "x-forwarded-proto": protocol };
}

/** Converts the result of the project's function to the reply of an HTTP login. @param {any} result @returns {Outcome} */
function outcomeOf(result) {
  const user = typeof result === "object" && result !== null ? result : { userId: result };
  if (!("userId" in user) || Object.keys(user).some((name) => !FIELDS.includes(name))) {
    throw new TypeError("the function of `login` must return a user ID, `{ userId, claims, expiresIn }` or `undefined`");
  }

  const { userId, claims, expiresIn } = user;
  if (!userId) return NOT_LOGGED_IN;
  // Otherwise, all users could share an ID such as "true".
  if (!["string", "number", "bigint"].includes(typeof userId)) throw new TypeError("a user ID must be a string or a number");

  // JSON turns NaN into `null`, with which the login would never expire.
  if (Number.isNaN(expiresIn) || typeof (expiresIn ?? 0) !== "number") throw new TypeError("`expiresIn` must be a number of milliseconds");
  // The reply's unit is seconds, and its 0 means never.
  const seconds = typeof expiresIn === "number" ? Math.max(expiresIn, 1) / 1000 : expiresIn;
  return [200, { uid: String(userId), claims, expires_in: seconds }];
}

/** The app has responded without asking the project's function. @param {number} status @returns {Outcome} */
function outcomeOfStray(status) {
  // A guard has rejected the request, or has sent it to the login page.
  if (status === 401 || (status >= 300 && status < 400)) return NOT_LOGGED_IN;
  if ([403, 429, 502, 503, 504].includes(status)) return [status, { message: http.STATUS_CODES[status] }];

  const advice = status < 500 ? "; use `login` for all paths, before any catch-all route" : "";
  return [500, { message: `the app responded to GET ${PATH} with ${status} before \`login\` ran${advice}` }];
}

/** @param {unknown} error @returns {Outcome} */
function outcomeOfError(error) {
  if (error instanceof ApiError && error.code < 500) return [error.code, { message: error.message }];

  announceStray(error, "login");
  logMistake(0, "`login` failed", error);
  return [500, { message: "the function of `login` failed" }];
}
