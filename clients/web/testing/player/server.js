// server.js: the server's part of a client script. It has a codec of its own, so that a fault of the client's codec cannot cancel itself out.

/** @typedef {import("./player.js").Step} Step */

const KIND = { handshake: 1, handshake_ack: 2, heartbeat: 3, data: 4, kick: 5, ack: 6, gate: 7 };
const FLAG = { code: 0x01, notify: 0x02, response: 0x04, push: 0x06, compressed: 0x10, error: 0x20 };
const GOODBYE_CODE = 1000;

export class Server {
  /** Number of the connection that steps concern, from 1. */
  current = 0;
  /** The class that the client gets. */
  WebSocket;
  /** @type {Record<string, any>[]} */
  #sockets = [];
  /** IDs of requests by their names in the script. @type {Map<string, number>} */
  #ids = new Map();
  /** @type {string[]} */
  #identities = [];
  /** @type {string[]} */
  #hints = [];
  #heartbeats = 0;

  /** @param {(seen: Step) => void} observe */
  constructor(observe) {
    const server = this;
    this.WebSocket = class {
      isEnded = false;

      /** @param {string} url */
      constructor(url) {
        this.connection = server.#sockets.push(this);
        observe({ client: "dial", connection: this.connection, url, ...server.#readHint(url) });
      }

      /** @param {Uint8Array} bytes */
      send(bytes) {
        const seen = this.isEnded ? null : server.#read(Buffer.from(bytes));
        if (seen) observe({ ...seen, connection: this.connection });
      }

      /** @param {number} code */
      close(code) {
        if (!this.isEnded) observe({ client: "close", connection: this.connection, goodbye: code === GOODBYE_CODE });
        this.isEnded = true;
      }
    };
  }

  /** @param {Step} step */
  act(step) {
    const socket = this.#sockets[(step.connection ?? this.current) - 1];
    if (step.server === "accept") {
      socket.onopen?.({});
    } else if (step.server === "drop") {
      socket.isEnded = true;
      socket.onclose?.({ code: 1006, reason: "" });
    } else {
      const bytes = this.#encode(step);
      const length = step.cut ?? bytes.length;
      for (let at = 0; at < bytes.length; at += length) socket.onmessage?.({ data: Uint8Array.from(bytes.subarray(at, at + length)).buffer });
    }
  }

  /**
   * @param {Step} step An expectation.
   * @param {Step} seen The observation that has met it.
   */
  handleMatch(step, seen) {
    if (step.client === "dial") this.current = seen.connection;
    if (step.id) this.#ids.set(step.id, seen.id);
  }

  takeHeartbeats() {
    const count = this.#heartbeats;
    this.#heartbeats = 0;
    return count;
  }

  /** @param {Step} step */
  #encode(step) {
    const flags = (step.compressed ? FLAG.compressed : 0) | (step.error ? FLAG.error : 0);
    switch (step.server) {
      case "bytes":
        return bodyOf(step);
      case "handshake":
      case "heartbeat":
      case "kick":
      case "gate":
        return packet(KIND[/** @type {keyof KIND} */ (step.server)], bodyOf(step));
      case "ack":
        return packet(KIND.ack, uint(step.count));
      case "response":
        return packet(KIND.data, [FLAG.response | flags], uint(Number(this.#ids.get(step.id))), bodyOf(step));
      case "push":
        if (step.code) return packet(KIND.data, [FLAG.push | FLAG.code | flags, step.code >> 8, step.code & 0xff], bodyOf(step));
        return packet(KIND.data, [FLAG.push | flags], text(step.route), bodyOf(step));
      case "patch":
        return packet(KIND.data, [FLAG.push], text("$patch"), patchOf(step));
      default:
        throw new Error("unknown action of the server");
    }
  }

  /**
   * The observation for a message of the client; `null` for a heartbeat.
   * @param {Buffer} bytes
   */
  #read(bytes) {
    const [kind, body] = [bytes[0], bytes.subarray(4)];
    if (bytes.readUIntBE(1, 3) === body.length) {
      if (kind === KIND.handshake) return this.#readHandshake(JSON.parse(body.toString()));
      if (kind === KIND.handshake_ack) return { client: "handshake_ack" };
      if (kind === KIND.data) return readMessage(body);
      if (kind === KIND.ack) return { client: "ack", count: readUint(body)[0] };
    }
    if (kind !== KIND.heartbeat || body.length > 0) return { client: "invalid", hex: bytes.toString("hex") };
    this.#heartbeats += 1;
    return null;
  }

  /** @param {string} url */
  #readHint(url) {
    const [hint, gate] = /[?&]dunlin_gate=([^.&]+)\.[0-9a-f]{8}$/.exec(url) ?? [];
    if (!hint) return {};
    if (!this.#hints.includes(hint.slice(1))) this.#hints.push(hint.slice(1));
    return { gate, hint: this.#hints.indexOf(hint.slice(1)) + 1 };
  }

  /** @param {Step} handshake */
  #readHandshake({ sys, user }) {
    if (/^[0-9a-f]{16}$/.test(sys.client) && !this.#identities.includes(sys.client)) this.#identities.push(sys.client);
    const caps = Object.fromEntries(sys.caps.map((/** @type {string} */ name) => [name, true]));
    return { client: "handshake", sys, user, caps, manual: sys.manual ?? sys.connection === 1, identity: this.#identities.indexOf(sys.client) + 1 };
  }
}

/** @param {Buffer} bytes */
function readMessage(bytes) {
  const client = { 0: "request", [FLAG.notify]: "notify" }[bytes[0] & ~FLAG.code] ?? "invalid";
  const [id, rest] = client === "request" ? readUint(bytes.subarray(1)) : [null, bytes.subarray(1)];
  const hasCode = (bytes[0] & FLAG.code) !== 0;
  const end = hasCode ? 2 : 1 + rest[0];
  const target = hasCode ? { code: rest.readUInt16BE() } : { route: rest.toString("utf8", 1, end) };
  return { client, id, ...target, body: JSON.parse(rest.toString("utf8", end)) };
}

/**
 * @param {Buffer} bytes
 * @returns {[number, Buffer]} The number, and the bytes after it.
 */
function readUint(bytes) {
  const length = bytes.findIndex((byte) => byte < 0x80) + 1;
  return [bytes.subarray(0, length).reduceRight((number, byte) => number * 0x80 + (byte & 0x7f), 0), bytes.subarray(length)];
}

/** @param {Step} step */
function bodyOf({ body, fill, hex = "" }) {
  const json = fill ? "x".repeat(fill) : body;
  return json === undefined ? Buffer.from(hex.replaceAll(" ", ""), "hex") : Buffer.from(JSON.stringify(json));
}

/** @param {Step} step */
function patchOf({ stream, time, distance, service, key, set, fill, hex }) {
  const id = Buffer.alloc(4);
  id.writeUInt32LE(stream);
  const room = distance === 0 ? [text(service), text(key)] : [];
  const parts = Object.entries({ ...set, ...(fill && { fill: "x".repeat(fill) }) }).map(([name, part]) => join(text(name), [8], valueOf(part)));
  return join(id, uint(time), uint(distance), ...room, ...parts, bodyOf({ hex }));
}

/**
 * A value of synchronized state.
 * @param {any} value
 * @returns {Buffer}
 */
function valueOf(value) {
  if (value === null || typeof value === "boolean") return join([[null, false, true].indexOf(value)]);
  if (typeof value === "number") return join([3], uint(value < 0 ? -2 * value - 1 : 2 * value));
  if (typeof value === "string") return join([6], text(value));
  if (Array.isArray(value)) return join([7], uint(value.length), ...value.map(valueOf));
  const fields = Object.entries(value).map(([name, field]) => join(uint(4 * Buffer.byteLength(name)), Buffer.from(name), valueOf(field)));
  return join([8], uint(fields.length), ...fields);
}

/**
 * @param {number} kind
 * @param {...(Uint8Array | number[])} parts
 */
function packet(kind, ...parts) {
  const bytes = join([kind, 0, 0, 0], ...parts);
  bytes.writeUIntBE(bytes.length - 4, 1, 3);
  return bytes;
}

/** @param {string} string */
function text(string) {
  return join(uint(Buffer.byteLength(string)), Buffer.from(string));
}

/**
 * @param {number} number
 * @returns {number[]}
 */
function uint(number) {
  return number >= 0x80 ? [(number % 0x80) | 0x80, ...uint(Math.floor(number / 0x80))] : [number];
}

/** @param {...(Uint8Array | number[])} parts */
function join(...parts) {
  return Buffer.concat(parts.map((part) => Uint8Array.from(part)));
}
