// Outgoing requests, notifications and pings, from their encoding until they settle. Wherever a method takes
// a link, `null` stands for the queue that waits for the next connection.
import { bytesOf, concat, isBytes } from "./bytes.js";
import { Deadline } from "./deadline.js";
import { DunlinError, OTHER_USER, aborted, tooLong } from "./errors.js";
import { Dictionary, decodeMessage, messageOf } from "./message.js";
import { packetOf } from "./packet.js";
import { readProtobufError } from "./protobuf.js";
import { BODY_LENGTH_MAX, FLAG, MESSAGE, PACKET } from "./protocol.js";

/** @import { Bodies } from "./bodies.js" */
/** @import { Bytes } from "./bytes.js" */
/** @import { Link } from "./link.js" */
/** @import { Settings } from "./parts.js" */

const REQUEST_ID_MAX = 0x7fff_ffff;
/** Where a packet's message starts. */
const MESSAGE_OFFSET = 4;
/** nano's limit, for a server that names none. */
const SEND_LIMIT_DEFAULT = 1 << 16;

/**
 * `onDisplaced` replaces the retry of a request that tries to log in another user. `announce` returns the
 * notifications that must directly precede the request, however long it waits in the queue.
 * @typedef {import("../../dunlin.js").RequestOptions & { onDisplaced?: () => void, announce?: Announce }}
 *   RequestOptions
 */
/** @typedef {() => [route: string, body: unknown][]} Announce */
/** @typedef {{ type: number, id: number | null, route: string, body: any, isEncoded?: boolean }} Outgoing */
/**
 * @typedef {object} Pending
 * @property {(value: any) => void} resolve
 * @property {(error: unknown) => void} reject
 * @property {string} [route] A ping has none.
 * @property {() => void} release Stops its timeout, and removes its signal's listener.
 * @property {boolean} binary
 * @property {Outgoing | null} queued Its entry in the queue, if it ever had one.
 * @property {Link | null} link The socket that owes the response.
 * @property {Bytes} [packet] What was sent, unless it was queued.
 * @property {() => void} [onDisplaced]
 * @property {Announce} [announce]
 */
/**
 * @typedef {object} CallHooks
 * @property {(link: Link | null) => void} onSettled
 * @property {(beganAt: number) => void} onTimeout Called for requests, but not for pings.
 * @property {(id: number | null, link: Link | null) => boolean} onConflict Same as `Users.handleConflict`.
 * @property {(error: unknown) => void} onError A queued notification can't be sent.
 */

export class Calls {
  /** The last handshake's routes. @type {Dictionary | null} */
  dictionary = null;

  #options;
  #bodies;
  #hooks;
  /** Requests by ID, and pings by negative ID. @type {Map<number | null, Pending>} */
  #pending = new Map();
  /** @type {Set<Outgoing>} */
  #queued = new Set();
  /** Queued messages that wait until a handler has logged in their user. @type {Set<Outgoing>} */
  #held = new Set();
  /** The request that logs in the next session. @type {Outgoing | null} */
  #login = null;
  /** The total size of the application's queued notifications, in bytes. */
  #queuedLength = 0;
  #lastId = 0;
  #lastPing = 0;
  /** The last handshake's size limit. Queued messages are checked again when they are sent. */
  #gateLimit = BODY_LENGTH_MAX;

  /**
   * @param {Settings} options
   * @param {Bodies} bodies
   * @param {CallHooks} hooks
   */
  constructor(options, bodies, hooks) {
    this.#options = options;
    this.#bodies = bodies;
    this.#hooks = hooks;
  }

  /** @param {any} sys The server's part of the handshake. */
  handleHandshake(sys) {
    this.dictionary = new Dictionary(sys?.dict);
    const assumed = this.#options.sendLimit ?? SEND_LIMIT_DEFAULT;
    this.#gateLimit = Number.isInteger(sys?.send_limit) ? sys.send_limit : assumed;
  }

  /** @param {number} id */
  isPending(id) {
    return this.#pending.has(id);
  }

  /** @param {Link} link */
  isWaitingOn(link) {
    for (const request of this.#pending.values()) {
      if (request.link === link) return true;
    }
    return false;
  }

  /** The error for one more request, or `null`. */
  limitError() {
    if (this.#pending.size < this.#options.maxInFlight) return null;
    return new DunlinError("overflow", `${this.#pending.size} requests are in flight`);
  }

  /**
   * @param {Link | null} link
   * @param {string} route
   * @param {unknown} body
   * @param {RequestOptions} options
   */
  request(link, route, body, options) {
    do this.#lastId = (this.#lastId % REQUEST_ID_MAX) + 1;
    while (this.#pending.has(this.#lastId));

    const message = { type: MESSAGE.request, id: this.#lastId, route, body };
    const packet = this.encode(message);
    if (link === null) return this.#waitFor(null, message.id, options, { route, queued: this.#queue(message) });

    const response = this.#waitFor(link, message.id, options, { route, packet });
    this.#send(link, packet, message.id);
    return response;
  }

  /**
   * Sends one of the client's own notifications, to which no limit applies.
   * @param {Link | null} link
   * @param {string} route
   * @param {unknown} body
   */
  notify(link, route, body) {
    const message = { type: MESSAGE.notify, id: null, route, body };
    if (link === null) this.#queue(message);
    else link.sendData(this.encode(message), null);
  }

  /**
   * Queues an application's notification. Returns `false` if the queue is full.
   * @param {Outgoing} message
   * @param {number} length
   */
  offer(message, length) {
    if (this.#queuedLength + length > this.#options.maxBuffered) return false;

    this.#queuedLength += length;
    this.#queue(message);
    return true;
  }

  /**
   * @param {Link | null} link
   * @param {RequestOptions} options
   */
  addPing(link, options) {
    this.#lastPing -= 1;
    return this.#waitFor(link, this.#lastPing, options);
  }

  /** @param {number} rtt */
  resolvePings(rtt) {
    for (const id of Array.from(this.#pending.keys())) {
      if (id !== null && id < 0) this.#settle(id, null, rtt);
    }
  }

  /** @param {Link} link */
  sendQueued(link) {
    if (this.#held.size === 0) this.#queuedLength = 0;
    // A listener that closes the client empties the queue, which ends this loop.
    for (const message of this.#queued) {
      this.#queued.delete(message);
      this.#sendLate(link, message);
    }
  }

  /** Keeps `sendQueued` from sending the messages that are queued now. */
  hold() {
    for (const message of this.#queued) this.#held.add(message);
    this.#queued.clear();
  }

  unhold() {
    // Messages that were queued since then follow the held ones.
    this.hold();
    this.#queued = this.#held;
    this.#held = new Set();
  }

  /**
   * Same as `clear`, but keeps one request for `sendLogin`.
   * @param {number | null} id
   * @param {DunlinError} error
   */
  keepOnlyLogin(id, error) {
    const request = this.#pending.get(id);
    if (!request || request.onDisplaced) {
      this.clear(error);
      return request?.onDisplaced?.();
    }

    this.#pending.delete(id);
    this.clear(error);
    if (request.packet) {
      const message = decodeMessage(bytesOf(request.packet).subarray(MESSAGE_OFFSET), this.dictionary);
      request.queued = { ...message, isEncoded: true };
    }
    request.link = null;
    this.#pending.set(id, request);
    this.#login = request.queued;
  }

  /** @param {Link} link */
  sendLogin(link) {
    const login = this.#login;
    this.#login = null;
    if (login && this.#pending.has(login.id)) this.#sendLate(link, login);
  }

  /**
   * @param {number | null} id
   * @param {number} flags
   * @param {Uint8Array} body
   */
  handleResponse(id, flags, body) {
    const request = this.#pending.get(id);
    // The request may have timed out or been aborted.
    if (!request) return;

    try {
      if (flags & FLAG.error) this.#handleError(id, request, serverError(body, this.#bodies));
      else if (request.binary) this.#settle(id, null, this.#bodies.unwrap(body).slice());
      else this.#settle(id, null, this.#bodies.decode(body, request.route ?? ""));
    } catch (error) {
      this.#settle(id, error);
    }
  }

  /**
   * Expects the responses of the affected sockets on another one.
   * @param {Link} link
   * @param {(link: Link | null) => boolean} isAffected
   */
  moveTo(link, isAffected) {
    for (const request of this.#pending.values()) {
      if (isAffected(request.link)) request.link = link;
    }
  }

  /**
   * @param {DunlinError} error Why the affected sockets have ended.
   * @param {(link: Link | null) => boolean} isAffected
   */
  reject(error, isAffected) {
    const code = error.code === "closed" || error.code === "kicked" ? error.code : "dropped";
    const reason = error.details?.reason === OTHER_USER ? OTHER_USER : error.code;
    const options = { cause: error, details: { reason } };
    for (const [id, { link }] of Array.from(this.#pending)) {
      if (isAffected(link)) this.#settle(id, new DunlinError(code, `connection ended: ${error.message}`, options));
    }
  }

  /**
   * Rejects the affected requests, and drops the queued notifications.
   * @param {DunlinError} error
   * @param {(link: Link | null) => boolean} isAffected
   */
  clear(error, isAffected = () => true) {
    this.reject(error, isAffected);
    this.#held.clear();
    this.#queued.clear();
    this.#queuedLength = 0;
  }

  /** Returns a message's packet. @param {Outgoing} outgoing */
  encode({ type, id, route, body, isEncoded }) {
    let message;
    try {
      message = messageOf({ type, id, route, body: isEncoded ? body : this.#bodies.encode(body, route) }, this.dictionary);
    } catch (/** @type {any} */ cause) {
      if (cause instanceof DunlinError) throw cause;
      throw new DunlinError("invalid", `failed to encode the message: ${cause?.message ?? cause}`, { cause });
    }

    const limit = Math.min(this.#gateLimit, this.#options.sendLimit ?? Infinity);
    if (message.length <= limit) return packetOf(PACKET.data, message);
    throw tooLong(`message for ${route}`, message.length, limit);
  }

  /**
   * @param {Link} link
   * @param {Outgoing} message
   */
  #sendLate(link, message) {
    const request = this.#pending.get(message.id);
    if (request) request.link = link;

    try {
      this.#send(link, this.encode(message), message.id);
    } catch (error) {
      if (request) this.#settle(message.id, error);
      else this.#hooks.onError(error);
    }
  }

  /**
   * @param {Link} link
   * @param {Bytes} packet
   * @param {number | null} id
   */
  #send(link, packet, id) {
    for (const [route, body] of this.#pending.get(id)?.announce?.() ?? []) {
      // With the request's ID, a resume resends either all of these packets or none.
      link.sendData(this.encode({ type: MESSAGE.notify, id: null, route, body }), id);
    }
    link.sendData(packet, id);
  }

  /**
   * @param {number | null} id
   * @param {Pending} request
   * @param {DunlinError} error
   */
  #handleError(id, request, error) {
    const isConflict = error.code === 409 && error.details?.reason === "already_bound";
    if (!isConflict || !this.#hooks.onConflict(id, request.link)) this.#settle(id, error);
  }

  /**
   * Keeps a copy of a message for the next connection, which may have another dictionary. Its handshake also
   * decides the form of bare bytes.
   * @param {Outgoing} message
   */
  #queue(message) {
    const queued = { ...message, body: concat([this.#bodies.encode(message.body)]), isEncoded: !isBytes(message.body) };
    this.#queued.add(queued);
    return queued;
  }

  /**
   * @param {Link | null} link
   * @param {number} id
   * @param {RequestOptions} options
   * @param {{ route: string, queued?: Outgoing, packet?: Bytes }} [content]
   * @returns {Promise<any>}
   */
  #waitFor(link, id, { timeout = this.#options.timeout, signal, binary = false, onDisplaced, announce }, content) {
    return new Promise((resolve, reject) => {
      const beganAt = this.#options.now();
      const deadline = new Deadline(timeout, this.#options.now, () => {
        this.#settle(id, new DunlinError("timeout", `no response within ${timeout} ms`));
        if (id > 0) this.#hooks.onTimeout(beganAt);
      });

      const onAbort = () => this.#settle(id, aborted(signal));
      signal?.addEventListener("abort", onAbort, { once: true });

      const release = () => {
        deadline.clear();
        signal?.removeEventListener("abort", onAbort);
      };
      this.#pending.set(id, { resolve, reject, release, binary, queued: null, link, onDisplaced, announce, ...content });
    });
  }

  /**
   * @param {number | null} id
   * @param {unknown} error
   * @param {unknown} [value]
   */
  #settle(id, error, value) {
    const request = this.#pending.get(id);
    if (!request) return;

    this.#pending.delete(id);
    if (request.queued) {
      this.#queued.delete(request.queued);
      this.#held.delete(request.queued);
    }
    request.release();

    if (error) request.reject(error);
    else request.resolve(value);
    this.#hooks.onSettled(request.link);
  }
}

/** Decodes an error response, in dunlin's format or pitaya's. @param {Uint8Array} body @param {Bodies} bodies */
function serverError(body, bodies) {
  const { code = 500, message, msg, details, metadata } = errorFields(body, bodies) ?? {};
  return new DunlinError(code, message ?? msg ?? `server error ${code}`, { details: details ?? metadata });
}

/**
 * JSON comes first, because it can begin with a line break, which is also a protobuf tag.
 * @param {Uint8Array} body
 * @param {Bodies} bodies
 */
function errorFields(body, bodies) {
  try {
    return bodies.decode(body, "$error");
  } catch (error) {
    const fields = readProtobufError(body);
    if (fields) return fields;
    throw error;
  }
}
