// Performs the effects of the connection's state machine, and owns its sockets and timers.
import { Deadline } from "./deadline.js";
import { DunlinError, OTHER_USER, isFinal, socketError } from "./errors.js";
import { Link } from "./link.js";
import { PACKET } from "./protocol.js";

/** @import { Client } from "./client.js" */
/** @import { ConnectionEvent, Effect, Resume, TimerName } from "./connection.js" */
/** @import { Parts } from "./parts.js" */

export class Driver {
  /** The current socket, whether or not a gate has admitted it. @type {Link | null} */
  link = null;

  #parts;
  /** Sockets to stopping gates that still owe responses. @type {Set<Link>} */
  #draining = new Set();
  /** @type {Map<TimerName, { clear: () => void }>} */
  #timers = new Map();
  /** @type {{ resolve: (client: Client) => void, reject: (error: DunlinError) => void }[]} */
  #readyCalls = [];
  /** Changes when an attempt starts or ends, so that an abandoned one opens no socket. */
  #attempt = 0;

  /** @param {Parts} parts */
  constructor(parts) {
    this.#parts = parts;
  }

  /**
   * @param {ConnectionEvent} event
   * @param {number} now
   */
  handle(event, now = this.#parts.options.now()) {
    const { connection, stays } = this.#parts;
    const effects = connection.handle(event, { now, pace: stays.pace, random: Math.random });

    const { epoch } = connection;
    for (const effect of effects) {
      this.#perform(effect);
      // A listener may have closed or reconnected the client.
      if (connection.epoch !== epoch) return;
    }
  }

  /**
   * @param {DunlinError} error
   * @param {number} [delay] Replaces the backoff.
   */
  lose(error, delay) {
    this.handle({ type: "lose", error, delay });
  }

  /** Closes a socket to a stopping gate once it has no pending requests. @param {Link | null} link */
  checkIdle(link) {
    const { calls, connection } = this.#parts;
    if (link === null || calls.isWaitingOn(link)) return;

    if (this.#draining.delete(link)) link.close(4000, "away");
    else if (link === this.link && connection.phase === "leaving") this.handle({ type: "idle" });
  }

  /** Whether a socket can deliver no more responses. @param {Link | null} link */
  isGone(link) {
    return link !== null && link !== this.link && !this.#draining.has(link);
  }

  /** @returns {Promise<Client>} */
  waitForConnection() {
    return new Promise((resolve, reject) => this.#readyCalls.push({ resolve, reject }));
  }

  /** @param {string} url */
  openSocket(url) {
    const socket = new this.#parts.options.WebSocket(url);
    socket.binaryType = "arraybuffer";
    return socket;
  }

  /**
   * Resumes the session on a probe's open socket. The application notices only a failure or a delay.
   * @param {WebSocket} socket
   * @param {unknown} user
   */
  switchTo(socket, user) {
    this.handle({ type: "switch" });
    this.#parts.admission.request(this.#attach(socket), user);
  }

  /** @param {Effect} effect */
  #perform(effect) {
    const { calls, client, listeners, session, ties } = this.#parts;
    switch (effect.type) {
      case "dial":
        return void this.#dial();
      case "release":
        return this.#release(effect.error);
      case "drain":
        return this.#drain(effect.error);
      case "checkIdle":
        return this.checkIdle(this.link);
      case "setTimer":
        return this.#setTimer(effect);
      case "clearTimer":
        return this.#timers.get(effect.name)?.clear();

      case "continueTies":
        for (const link of this.#draining) link.isReplaced = true;
        return ties.handleConnected(effect.isNew);
      case "sendQueued":
        return calls.sendQueued(this.#currentLink());
      case "rejectSent":
        // A session that resumes completes its requests on the next connection.
        return calls.reject(effect.error, (link) => !session?.token && this.isGone(link));
      case "discardCalls":
        client.moduleUserChanges += 1;
        return calls.clear(effect.error);
      case "abandonSession":
        return this.#abandonSession();
      case "readStore":
        return this.handle({ type: "stored", isTaken: session?.isTaken() ?? false });
      case "reload":
        return this.#reload();
      case "shutDown":
        return this.#shutDown(effect.error);

      case "report":
        return this.#report(effect);
      case "announce":
        return this.#announce(effect.resume);
      case "emit":
        return listeners.emit(effect.name, effect.value);
    }
  }

  #currentLink() {
    if (this.link === null) throw new Error("the client has no socket");
    return this.link;
  }

  async #dial() {
    const { admission, gatherer, login, options, session, url } = this.#parts;
    const attempt = ++this.#attempt;
    try {
      // This runs first, because opening the socket starts the gate's handshake timeout.
      const user = login.isRenewable ? await login.fetchUser() : options.user;
      if (this.#attempt !== attempt) return;

      const hint = gatherer?.takeHint() ?? null;
      const socket = this.openSocket(session?.nextUrl(url, options.stickyParam, hint) ?? url);
      const link = this.#attach(socket);
      socket.onopen = () => admission.request(link, user);
    } catch (/** @type {any} */ cause) {
      if (this.#attempt !== attempt) return;
      this.lose(new DunlinError("unreachable", `failed to connect: ${cause?.message ?? cause}`, { cause }));
    }
  }

  /** Makes a socket the current one. @param {WebSocket} socket */
  #attach(socket) {
    const { client, heartbeat, options, receiver, session } = this.#parts;
    const link = new Link(socket, session, options);
    this.link = link;

    const { inbox } = link;
    inbox.onPacket = (packet) => receiver.handlePacket(link, packet);
    inbox.onEnd = (error) => this.lose(error);

    socket.onmessage = ({ data }) => {
      if (this.link === link) heartbeat.handleData();
      inbox.push(data);
    };
    // Node 20 fires no `close` if the connection ends before the upgrade.
    socket.onerror = () => inbox.push(socketError(client.state, 1006, ""));
    socket.onclose = ({ code, reason }) => inbox.push(socketError(client.state, code, reason));
    return link;
  }

  /** Closes the current socket, and stops every timer that belongs to it. @param {DunlinError} error */
  #release(error) {
    const { gatherer, heartbeat, login, session, ties } = this.#parts;
    const { link } = this;
    this.link = null;
    this.#attempt += 1;

    for (const part of [gatherer, heartbeat, login, ties]) part?.handleDisconnected();
    for (const timer of this.#timers.values()) timer.clear();

    // Code 1000 ends the session. Until this client is admitted, a stored session is kept for the page's next
    // client.
    const isGoodbye = (isFinal(error) && this.#parts.connection.phase === "closed") || error.details?.reason === OTHER_USER;
    if (isGoodbye && !session?.isReloaded) link?.close(1000);
    else link?.close(4000, String(error.code));
  }

  /** Keeps the current socket open only for its pending responses. @param {DunlinError} error */
  #drain(error) {
    const { calls, receiver } = this.#parts;
    const link = this.#currentLink();
    this.link = null;
    this.#draining.add(link);

    link.cancelAck();
    link.inbox.onEnd = () => calls.reject(error, (other) => other === link);
    link.inbox.onPacket = ({ type, body }) => {
      if (type === PACKET.data) receiver.handleMessage(link, body);
    };
  }

  /** @param {{ name: TimerName, delay: number, event: ConnectionEvent }} effect */
  #setTimer({ name, delay, event }) {
    const fire = () => this.handle(event);
    this.#timers.get(name)?.clear();

    // Only this timer waits for data, which may have arrived while the program was suspended.
    if (name === "handshake") {
      this.#timers.set(name, new Deadline(delay, this.#parts.options.now, fire));
    } else {
      const timer = setTimeout(fire, delay);
      this.#timers.set(name, { clear: () => clearTimeout(timer) });
    }
  }

  /** Gives up the previous user's session. */
  #abandonSession() {
    const { session } = this.#parts;
    // The next user may have stored this session from another page. The gate checks whose it is.
    if (session?.isReloaded) return;
    session?.end(OTHER_USER);
    session?.changeIdentity();
  }

  /** Replaces the session with the stored one. */
  #reload() {
    const { calls, options, session } = this.#parts;
    if (!session || !options.store) return;

    calls.clear(new DunlinError("lost", "the page was left"));
    session.load();
  }

  /** @param {DunlinError} error */
  #shutDown(error) {
    const { calls, login, page, session, stays } = this.#parts;
    calls.clear(error);
    session?.close();
    stays.clear();
    login.close();
    page.abort();
    for (const call of this.#readyCalls.splice(0)) call.reject(error);
  }

  /**
   * @param {{ state: Client["state"], error?: DunlinError | null, retryIn?: number | null }} effect
   * @param {object | null} [more] Further fields of the event.
   */
  #report({ state, error = null, retryIn = null }, more) {
    const { client, listeners } = this.#parts;
    const previous = client.state;
    client.state = state;
    client.reason = error;
    if (state !== previous) listeners.emit("state", { state, previous, reason: error, retryIn, ...more });
    this.#parts.notifyStores();
  }

  /** Reports a new connection to the application. @param {Resume | null} resume */
  #announce(resume) {
    const { client, listeners } = this.#parts;
    const link = this.#currentLink();
    // A stay that a listener adds makes its own first call.
    const stays = this.#parts.stays.list();

    this.#report({ state: "connected" }, resume && { resume });
    if (this.#readyCalls.length > 0) link.inbox.hold();
    for (const call of this.#readyCalls.splice(0)) call.resolve(client);

    if (this.link === link && resume?.outcome === "gap") listeners.emit("$gap", { reason: resume.reason });
    for (const stay of stays) {
      if (resume?.outcome !== "resumed" || stay.isDue) stay.enter();
    }
  }
}
