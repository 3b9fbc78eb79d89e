// Assembles a client from its options. Each part keeps its own state, and finds the others here.
import { Admission } from "./admission.js";
import { Bodies } from "./bodies.js";
import { Calls } from "./calls.js";
import { Connection } from "./connection.js";
import { Driver } from "./driver.js";
import { Gatherer } from "./gatherer.js";
import { Heartbeat } from "./heartbeat.js";
import { Identity } from "./identity.js";
import { Listeners } from "./listeners.js";
import { Login } from "./login.js";
import { DEFAULTS, RECONNECT, withDefaults } from "./options.js";
import { Receiver } from "./receiver.js";
import { runtime } from "./runtime.js";
import { Session } from "./session.js";
import { Stays } from "./stays.js";
import { Ties } from "./ties.js";
import { Users } from "./users.js";

/** @import { Client } from "./client.js" */
/** @import { RetryPolicy } from "./connection.js" */

/** @typedef {import("../../dunlin.js").Options} Options */
/**
 * @typedef {Required<Omit<Options, "user" | "WebSocket" | "sendLimit">>
 *   & { user: any, WebSocket: typeof WebSocket, sendLimit: number | null }} Settings
 */

export class Parts {
  /** `null` without the options `reconnect` and `resume`. @type {Session | null} */
  session = null;
  /** `null` without a session and the option `gather`. @type {Gatherer | null} */
  gatherer = null;
  /** Removes the page's event listeners. @type {AbortController} */
  page = new runtime.AbortController();

  /**
   * @param {Client} client
   * @param {string} url
   * @param {Options} given
   * @param {() => void} notifyStores To be called after the client's fields have changed.
   */
  constructor(client, url, given, notifyStores) {
    const { options, retry } = resolveOptions(given);
    this.client = client;
    this.url = url;
    this.options = options;
    this.retry = retry;
    this.notifyStores = notifyStores;

    this.connection = new Connection(retry, options);
    this.listeners = new Listeners();
    this.driver = new Driver(this);
    this.admission = new Admission(this);
    this.receiver = new Receiver(this);
    this.heartbeat = new Heartbeat(this);
    this.login = new Login(this);
    this.identity = new Identity();
    this.users = new Users(this);
    this.stays = new Stays(this);
    this.ties = new Ties(this);
    this.bodies = new Bodies((error) => this.listeners.reportInexact(error));
    this.calls = new Calls(options, this.bodies, {
      onSettled: (link) => this.driver.checkIdle(link),
      onTimeout: (beganAt) => this.heartbeat.handleTimeout(beganAt),
      onConflict: (id, link) => this.users.handleConflict(id, link),
      onError: (error) => this.listeners.emit("error", error),
    });
    if (!options.resume || retry === null) return;

    const session = new Session(options.store, url);
    this.session = session;
    if (!options.gather) return;

    this.gatherer = new Gatherer(client, session, options, {
      dial: (hint, gate) => this.driver.openSocket(session.urlOf(gate, url, options.stickyParam, hint)),
      switchTo: (socket, user) => this.driver.switchTo(socket, user),
    });
  }
}

/**
 * @param {Options} given
 * @returns {{ options: Settings, retry: RetryPolicy | null }}
 */
function resolveOptions(given) {
  const options = withDefaults(DEFAULTS, given);
  options.WebSocket ??= runtime.WebSocket;
  if (!options.WebSocket) throw new TypeError("no WebSocket in this runtime: set options.WebSocket");

  const { reconnect } = options;
  const retry = reconnect ? withDefaults(RECONNECT, reconnect === true ? {} : reconnect) : null;
  return { options, retry };
}
