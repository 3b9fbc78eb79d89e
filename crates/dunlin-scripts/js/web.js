// `login`: the middleware through which a mounted web app logs clients in. Both engines use this file, so that QuickJS
// can name the cure. Read next: node/web/login.js.

/**
 * A client's login on its way through the app. It runs the project's function, and ends the app's response.
 * @typedef {(identify: (user: unknown) => unknown) => Promise<void>} Attempt
 */

/** The key under which a login's socket has its `Attempt`. No client's request arrives on such a socket. */
export const ATTEMPT = Symbol.for("dunlin.login");

export const logins = {
  isUsed: false,
  /** Whether the project has loaded. By then, the node has decided whether clients must log in. */
  isSealed: false,
};

/** @param {(request: any, user: unknown) => unknown} identify */
export function login(identify) {
  if (typeof identify !== "function") throw new TypeError("`login` needs a function that returns a request's user ID");
  if (!("process" in globalThis)) throw new TypeError("`login` needs a web app, which runs only on Node: set `scripts.node`");
  if (logins.isSealed) throw new Error("`login` came too late to protect the server: call it while your project loads");
  logins.isUsed = true;

  /**
   * Express and Fastify pass a request, a response and `next`. Hono and Koa pass a context and `next`.
   * @param {any} request @param {any} second @param {Function} [third]
   */
  return function dunlinLogin(request, second, third) {
    /** @type {Attempt | undefined} */
    const attempt = (request.env?.incoming ?? request).socket?.[ATTEMPT];
    if (!attempt) return (third ?? second)();

    // The middleware before this one expects a response, although no one reads it.
    return attempt((user) => identify(request, user)).then(() => {
      if (!third && request.env?.incoming) return request.body(null, 204);
      if (third) Object.assign(second.raw ?? second, { statusCode: 204 }).end();
      else request.status = 204;
    });
  };
}

/** @param {Record<string, any>} exports The project's, on QuickJS. */
export function rejectApp(exports) {
  if (exports.app !== undefined) throw new TypeError('the exported web `app` runs only on Node: set `scripts.node = ["node"]`');
}
