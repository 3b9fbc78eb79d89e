// gate.js: a gate without a network, which acts only when a test says so, and checks what its client sends.
import { decodeMessage, encodeMessage, encodePacket } from "../../dunlin.js";

/** @import { SocketLike } from "../../dunlin.js" */
/** @typedef {{ id: number | null, route: string | null, body: any }} Call */
/** @typedef {{ token: string, user?: string, received: number, sent: number, requests: Call[] }} Session */
/**
 * @typedef {object} Observer
 * @property {(action: string) => void} act Receives each action of the client.
 * @property {(call: Call, session: Session) => void} receive
 * @property {(fault: string) => void} fail
 */

export const PACKET = { handshake: 1, heartbeat: 3, data: 4, kick: 5, gate: 7 };
const MESSAGE = { response: 2, push: 3 };
const ERROR_FLAG = 0x20;
const HEADER_LENGTH = 4;

const encode = (/** @type {unknown} */ value) => Buffer.from(JSON.stringify(value) ?? "");
const decode = (/** @type {Uint8Array} */ bytes) => JSON.parse(Buffer.from(bytes).toString());

/** Both ends of one connection. @implements {SocketLike} */
export class Socket {
  binaryType = "blob";
  /** @type {SocketLike["onopen"]} */
  onopen = null;
  /** @type {SocketLike["onmessage"]} */
  onmessage = null;
  /** @type {SocketLike["onerror"]} */
  onerror = null;
  /** @type {SocketLike["onclose"]} */
  onclose = null;
  /** @type {"opening" | "open" | "closed"} */
  state = "opening";
  /** The `sys` of the client's handshake. @type {any} */
  handshake = null;
  /** The name in that handshake's login. @type {string | undefined} */
  user;
  /** @type {Session | null} */
  session = null;
  #observer;

  /** @param {Observer} observer */
  constructor(observer) {
    this.#observer = observer;
  }

  /** Whether the client has opened it to search for a gate, and doesn't use it for its session yet. */
  get isProbe() {
    return this.onopen === null && this.handshake === null;
  }

  /** @param {Uint8Array} packet */
  send(packet) {
    this.#observer.act(`send ${Buffer.from(packet).toString("latin1")}`);
    if (this.state !== "open") return this.#observer.fail(`a packet is sent on a socket that is ${this.state}`);

    const body = packet.subarray(HEADER_LENGTH);
    if (packet[0] === PACKET.handshake) {
      this.handshake = decode(body).sys;
      this.user = decode(body).user?.name;
    } else if (this.session === null) {
      this.#observer.fail("a packet is sent before the handshake's response");
    } else if (packet[0] === PACKET.data) {
      const message = decodeMessage(body);
      const call = { id: message.id, route: message.route, body: decode(message.body) };
      this.session.received += 1;
      if (call.id !== null) this.session.requests.push(call);
      this.#observer.receive(call, this.session);
    }
  }

  /** @param {number} [code] @param {string} [reason] */
  close(code, reason) {
    this.#observer.act(`close ${code} ${reason}`);
    this.state = "closed";
  }

  open() {
    if (this.state !== "opening") return;
    this.state = "open";
    this.onopen?.({});
  }

  lose() {
    this.onclose?.({ code: 1006, reason: "" });
  }

  /** @param {number} type @param {unknown} [body] */
  deliver(type, body) {
    this.open();
    this.onmessage?.({ data: encodePacket(type, encode(body)) });
  }

  /** @param {string} route @param {unknown} body */
  push(route, body) {
    this.#deliverMessage({ type: MESSAGE.push, route, body: encode(body) });
  }

  /** Echoes the oldest request. A session may always move. */
  respond() {
    const request = this.session?.requests.shift();
    const body = request?.route === "$session.may_move" ? { may_move: true } : request?.body;
    this.#deliverMessage({ type: MESSAGE.response, id: request?.id, body: encode(body) });
  }

  /** Responds to the oldest request with an error. @param {number} code */
  reject(code) {
    const request = this.session?.requests.shift();
    this.#deliverMessage({ type: MESSAGE.response, id: request?.id, body: encode({ code }) }, ERROR_FLAG);
  }

  /** @param {Parameters<typeof encodeMessage>[0]} message */
  #deliverMessage(message, flags = 0) {
    const body = encodeMessage(message);
    body[0] |= flags;

    if (this.session) this.session.sent += 1;
    this.onmessage?.({ data: encodePacket(PACKET.data, body) });
  }
}

export class Gate {
  /** @type {Socket[]} */
  sockets = [];
  /** @type {Map<string, Session>} */
  #sessions = new Map();

  /** @param {Observer} observer */
  constructor(observer) {
    const { sockets } = this;
    /** Unlike a class for each gate, a function gives all sockets one shape, which is faster. @type {any} */
    this.WebSocket = function dial(/** @type {string} */ url) {
      observer.act(`dial ${url}`);
      sockets.push(new Socket(observer));
      return sockets.at(-1);
    };
  }

  /** The sockets that the client hasn't closed, oldest first. */
  get live() {
    return this.sockets.filter((socket) => socket.state !== "closed");
  }

  /**
   * @param {Socket} socket
   * @param {"resumed" | "gap" | "new"} outcome Applies if the client asks to resume its user's session.
   */
  admit(socket, outcome) {
    socket.open();
    const { user } = socket;
    const { caps, resume: asked } = socket.handshake;
    const previous = this.#sessions.get(asked?.token);
    const kept = outcome !== "new" && previous?.user === user ? previous : undefined;
    const session = kept ?? { token: `token ${this.#sessions.size}`, user, received: 0, sent: 0, requests: [] };
    this.#sessions.set(session.token, session);
    socket.session = session;

    const { token, received, sent } = session;
    const resume = { token, received, sent, ack_ms: 200, gate: "near", outcome: asked && (kept ? outcome : "new") };
    const login = { user_tag: user ?? "", serial: 1, renew: "request" };
    const sys = { heartbeat: 30, caps, login, resume: caps.includes("resume/1") ? resume : undefined };
    socket.deliver(PACKET.handshake, { code: 200, sys });
  }
}
