// world.js: a real client with its application, page, clock and gate. It records each rule that the client
// breaks.
import { VERSION, connect } from "../../dunlin.js";
import { FakeClock, replace } from "../fake-clock.js";
import { storage } from "../fake-page.js";
import { Gate } from "./gate.js";

/** @import { Client, ClientEvents, Options } from "../../dunlin.js" */
/** @import { Call, Session } from "./gate.js" */
/** @typedef {Options & { hasStore?: boolean, hasSlowLogin?: boolean }} Setup */
/** @typedef {{ user?: string, settled: number, received: number, abort: () => void }} Request */

/** One of these follows the state "closed", and says why. */
const LAST_EVENTS = ["drop", "kick", "error"];
const OTHER_EVENTS = ["state", "reconnect", "$gap", "$login", "$renewed", "$pagehide", "$session.gap"];

/** Lets all promise callbacks run. */
export const settle = () => new Promise((resolve) => setImmediate(resolve));

export class World {
  clock = new FakeClock();
  gate = new Gate(this);
  /** What has happened, for the report of a failure. @type {string[]} */
  history = [];
  /** @type {string[]} */
  faults = [];
  /** @type {Request[]} */
  requests = [];
  /** Running calls of the `user` function. @type {{ resolve: (user: object) => void, reject: () => void }[]} */
  logins = [];
  /** What the application does inside its next listener. @type {(() => void) | null} */
  reaction = null;
  isCached = false;
  store = storage();
  #unsettled = 0;
  #checks = 0;
  #lastLogin = "";
  #isClosed = false;
  #isLastEventDue = false;
  /** @type {Map<string, { fn: (event: object) => void, signal: AbortSignal }>} */
  #pageListeners = new Map();
  #restores;

  /** @param {Setup} setup */
  constructor({ hasStore, hasSlowLogin, ...options }) {
    /** @type {(name: string, fn: () => void, options: { signal: AbortSignal }) => void} */
    const listen = (name, fn, { signal }) => void this.#pageListeners.set(name, { fn, signal });
    this.#restores = [
      this.clock.install(1),
      replace(globalThis, "document", {}),
      replace(globalThis, "addEventListener", listen),
    ];

    const store = hasStore ? this.store : undefined;
    const user = hasSlowLogin ? () => this.#logIn() : undefined;
    /** @type {Client<any>} */
    this.client = connect("ws://gate.test/", { ...options, store, user, WebSocket: this.gate.WebSocket });
    for (const name of [...LAST_EVENTS, ...OTHER_EVENTS]) {
      const event = /** @type {keyof ClientEvents} */ (name);
      this.client.on(event, (value) => this.#handleEvent(name, value), { moduleVersion: VERSION });
    }
    this.track(this.client.ready().then(() => "ready"));
  }

  /** @param {string} fault */
  fail(fault) {
    this.faults.push(fault);
  }

  /** @param {string} action */
  act(action) {
    this.history.push(`${this.clock.now} ms: ${action}`);
    if (this.#isClosed) this.fail(`after the close: ${action.split(" ")[0]}`);
  }

  /** @param {Call} call @param {Session} session */
  receive({ route, body }, session) {
    if (route === "Echo.notify") this.#checkCaller(body.user, session);
    if (route !== "Echo.request") return;
    const request = this.requests[body];
    request.received += 1;
    if (request.received > 1) this.fail("a request arrives twice");
    if (request.settled > 0) this.fail("a request is sent after it has settled");
    this.#checkCaller(request.user, session);
  }

  /** Completes the oldest call of the `user` function. @param {string} name */
  completeLogin(name) {
    this.#lastLogin = name;
    this.logins.shift()?.resolve({ name });
  }

  notify() {
    this.client.notify("Echo.notify", { user: this.#caller() });
  }

  request() {
    const request = { user: this.#caller(), settled: 0, received: 0, abort() {} };
    const number = this.requests.push(request) - 1;
    // A promise hides a second settlement, but each one removes the signal's listener.
    /** @type {any} */
    const signal = {
      addEventListener: (/** @type {string} */ _, /** @type {() => void} */ fn) => (request.abort = fn),
      removeEventListener: () => (request.settled += 1),
    };

    const checkResponse = (/** @type {unknown} */ response) => {
      if (response !== number) this.fail("a request resolves with another one's response");
    };
    this.track(this.client.request("Echo.request", number, { signal }).then(checkResponse));
  }

  async checkConnection() {
    this.#checks += 1;
    await this.track(this.client.check());
    this.#checks -= 1;
  }

  stay() {
    const entering = () => this.act("entering");
    this.client.stay("Pond.join", "pond", () => this.act("entered"), { entering });
  }

  /** @param {Promise<unknown>} promise It has to settle by the time that the client is closed. */
  async track(promise) {
    this.#unsettled += 1;
    try {
      this.history.push(`resolved: ${await promise}`);
    } catch (/** @type {any} */ error) {
      this.history.push(`rejected: ${error.code}, ${error.message}`);
      if (error.name !== "DunlinError") this.fail(`a call fails with ${error}`);
    }
    this.#unsettled -= 1;
  }

  /** @param {"pagehide" | "pageshow"} name @param {boolean} persisted */
  firePageEvent(name, persisted) {
    const listener = this.#pageListeners.get(name);
    this.isCached = name === "pagehide" && persisted;
    if (listener && !listener.signal.aborted) listener.fn({ persisted });
  }

  /** Checks the rules that hold between any two events. */
  check() {
    const { state } = this.client;
    // A socket to a stopping gate stays open while that owes a response, which may be to a check.
    const idle = this.gate.live.filter((socket) => !socket.isProbe && !socket.session?.requests.length);
    const probes = this.gate.live.filter((socket) => socket.isProbe);
    if (idle.length > (state === "dropped" ? 0 : 1) + this.#checks) this.fail("a socket is left behind");
    if (probes.length > (state === "connected" ? 1 : 0)) this.fail("a probe is left behind");
    if (this.requests.some(({ settled }) => settled > 1)) this.fail("a request settles twice");

    if (this.#isClosed) this.#checkClosed();
    else if (this.clock.timerCount === 0 && !this.isCached) this.fail("the client waits without a timeout");
  }

  /** Closes the client, and lets everything that is still outstanding happen. */
  async finish() {
    this.client.close();
    await settle();
    this.#checkClosed();

    for (const login of this.logins.splice(0)) login.resolve({});
    for (const socket of this.gate.sockets) socket.onerror?.({});
    await settle();
    this.check();
  }

  restoreGlobals() {
    for (const restore of this.#restores) restore();
  }

  /** A call belongs to the latest session's user. It may be anyone's once another user has logged in. */
  #caller() {
    const owner = this.gate.sockets.findLast(({ session }) => session)?.user;
    return this.#lastLogin === owner ? owner : undefined;
  }

  /** @param {string | undefined} caller @param {Session} session */
  #checkCaller(caller, { user }) {
    if (caller !== undefined && caller !== user) this.fail("a call runs as another user");
  }

  #checkClosed() {
    const isListening = Array.from(this.#pageListeners.values()).some(({ signal }) => !signal.aborted);
    if (this.client.state !== "closed") this.fail("a closed client changes its state");
    if (this.gate.live.length > 0) this.fail("a closed client has a socket");
    if (this.clock.timerCount > 0) this.fail("a closed client has a timer");
    if (this.#unsettled > 0) this.fail("a closed client has a pending call");
    if (isListening) this.fail("a closed client listens to its page");
  }

  #logIn() {
    this.act("user");
    return new Promise((resolve, reject) => this.logins.push({ resolve, reject }));
  }

  /** @param {string} name @param {any} value */
  #handleEvent(name, value) {
    const text = `${name} ${JSON.stringify(value)}`;
    if (this.#isLastEventDue && LAST_EVENTS.includes(name)) this.history.push(text);
    else this.act(text);
    if (value?.reason instanceof TypeError || value?.code === "listener") this.fail("the client has thrown");

    const isClosing = name === "state" && value.state === "closed";
    this.#isClosed ||= isClosing;
    this.#isLastEventDue = isClosing && value.reason.code !== "closed";

    const { reaction } = this;
    this.reaction = null;
    reaction?.();
  }
}
