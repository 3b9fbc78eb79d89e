// app.mjs: an Express app with real session middleware. Every credential derives from its session.
import { createHmac, randomUUID } from "node:crypto";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import cookieSession from "cookie-session";
import express from "express";
import expressSession from "express-session";
import Pusher from "pusher";

/** @import { Gates } from "./gates.mjs" */
/**
 * @typedef {object} Credential
 * @property {"jwt" | "token" | "cookie" | "secret" | "handler" | "signature"} kind
 * @property {string} [claim] The JWT's claim for the user ID.
 * @property {boolean} [isSigned] Whether the cookie contains the session, so that the app can't revoke it.
 * @property {boolean} [admitsGuests]
 */

const SECRET = "a secret of the test with more than 32 bytes";
const PAGE = `<!doctype html><link rel="icon" href="data:,"><script type="module" src="/page.mjs"></script>`;

export class App {
  /** Each call of `App.who`. @type {{ uid: string | null, body: unknown }[]} */
  calls = [];
  logins = 0;
  isLoginDown = false;
  /** The users who are no longer admins. @type {Set<string>} */
  demoted = new Set();
  /** The lifetime of new logins, in seconds. */
  lifetime = 900;

  #gates;
  #credential;
  #server;
  /** The user of each opaque token. @type {Map<string, string>} */
  #tokens = new Map();

  /**
   * @param {Gates} gates
   * @param {Credential} credential
   */
  constructor(gates, credential) {
    this.#gates = gates;
    this.#credential = credential;
    this.url = `http://${gates.host}:8000`;
    this.pusher = new Pusher({ appId: "1", key: "key", secret: SECRET, host: gates.host, port: "3251" });
  }

  /** What the guides tell users to configure. */
  get settings() {
    const { kind, claim } = this.#credential;
    const login = [`clients.login.url=${this.url}/login`, "clients.login.secret_file=dunlin.secret"];
    const ofKind = {
      jwt: [`clients.jwt.secret=${SECRET}`, "clients.jwt.algorithms=HS256", `clients.jwt.uid_claim=${claim}`],
      token: login,
      cookie: [...login, "clients.login.headers=cookie"],
      secret: ["clients.guests=true"],
      handler: [],
      signature: ["pusher.app_id=1", "pusher.key=key", `pusher.secret=${SECRET}`],
    };
    return [
      ...ofKind[kind],
      `clients.origins=${this.url}`,
      `http_services.App.url=${this.url}/app`,
      "http_services.App.secret_file=dunlin.secret",
      "sse.path=/events",
      "channels.inbox.allow=owner",
      "channels.inbox.history=10",
      "channels.org.allow=matching",
      `channels.org.patterns=["org:{${kind === "jwt" ? "claims" : "attributes"}.orgs}/*"]`,
    ];
  }

  async start() {
    const app = express();
    for (const folder of [".", "../../../clients/web", "../node_modules/pusher-js/dist/web"]) {
      app.use(express.static(fileURLToPath(new URL(folder, import.meta.url)), { maxAge: "1h" }));
    }
    app.get("/", (request, response) => response.send(PAGE));
    app.use(express.json(), express.urlencoded());

    app.post("/login", (request, response, next) => {
      request.headers.cookie = request.body.headers?.cookie;
      next();
    });
    const sessions = this.#credential.isSigned ? cookieSession : expressSession;
    app.use(sessions({ secret: SECRET, resave: false, saveUninitialized: false }));

    this.#serveNodes(app);
    this.#serveBrowsers(app);
    this.#server = app.listen(8000, this.#gates.host);
    await once(this.#server, "listening");
  }

  close() {
    this.#server.closeAllConnections();
    this.#server.close();
  }

  /** @param {express.Express} app */
  #serveNodes(app) {
    app.post("/login", ({ body, session }, response) => {
      this.logins += 1;
      if (this.isLoginDown) return response.sendStatus(503);

      const uid = session.user ?? this.#tokens.get(body.body?.token);
      if (!uid) return response.status(this.#credential.admitsGuests ? 200 : 401).json({});
      const join = this.demoted.has(uid) ? [] : [`staff-${uid}`];
      response.json({ uid, claims: { role: this.#roleOf(uid) }, expires_in: this.lifetime, set: { orgs: ["acme"] }, join });
    });

    app.post("/app/login", ({ body }, response) => {
      const uid = this.#tokens.get(body.body.token);
      response.status(uid ? 200 : 401).json({ uid });
    });

    app.post("/app/logout", (request, response) => response.json({ logout: true }));

    app.post("/app/who", ({ body: { uid, session, body } }, response) => {
      this.calls.push({ uid, body });
      response.json({ body: { uid, session } });
    });
  }

  /** @param {express.Express} app */
  #serveBrowsers(app) {
    // This also rotates the cookie of a user who is already signed in.
    app.post("/sign-in", async (request, response) => {
      if (!this.#credential.isSigned) await new Promise((resolve) => request.session.regenerate(resolve));

      const token = randomUUID();
      this.#tokens.set(token, request.body.name);
      Object.assign(request.session, { user: request.body.name, token });
      response.json({ token });
    });

    app.use(({ session }, response, next) => (session.user ? next() : response.sendStatus(401)));

    app.post("/sign-out", async (request, response) => {
      this.#tokens.delete(request.session.token);
      if (this.#credential.isSigned) request.session = null;
      else await new Promise((resolve) => request.session.destroy(resolve));

      if (request.body.recheck) await this.#gates.command("recheck", { user: request.body.recheck });
      response.json({});
    });

    app.post("/credential", ({ session }, response) => {
      const { kind } = this.#credential;
      if (kind === "secret") return response.json({ secret: `the long secret of the guest ${session.user}` });
      response.json({ token: kind === "jwt" ? this.#jwtOf(session.user) : session.token });
    });

    app.post("/pusher/user-auth", ({ body, session }, response) => {
      response.json(this.pusher.authenticateUser(body.socket_id, { id: session.user }));
    });
    app.post("/pusher/auth", ({ body, session }, response) => {
      if (body.channel_name !== `private-${session.user}`) return response.sendStatus(403);
      response.json(this.pusher.authorizeChannel(body.socket_id, body.channel_name));
    });
  }

  /** @param {string} user */
  #roleOf(user) {
    return this.demoted.has(user) ? "demoted" : "admin";
  }

  /** @param {string} user */
  #jwtOf(user) {
    const iat = Math.floor(Date.now() / 1000);
    const claims = { [this.#credential.claim]: user, iat, exp: iat + this.lifetime, orgs: ["acme"], role: this.#roleOf(user) };
    const signed = [{ alg: "HS256" }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
    return `${signed}.${createHmac("sha256", SECRET).update(signed).digest("base64url")}`;
  }
}
