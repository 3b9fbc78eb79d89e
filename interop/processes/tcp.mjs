// tcp.mjs: a TCP transport for dunlin.js that also watches for what dunlin.js ignores: duplicate or unsolicited responses, and unknown pushes.
import assert from "node:assert/strict";
import { connect } from "node:net";
import { PacketReader, decodeMessage, encodePacket } from "../../clients/web/dunlin.js";

const PACKET = { handshake: 1, data: 4, kick: 5, received: 6 };
const HEADER_LEN = 4;
const ROUTES = ["onHandled", "onTick", "$session.gap"];

/**
 * Returns the option `WebSocket` for a client with one session.
 * @param {() => string} nextHost the gate of each new connection
 * @param {(check: () => void) => void} guard runs a check and records its failure
 * @param {boolean} hidesAway whether the client hides the capability `away/1`, so that a stopping gate treats it like a client of nano or pomelo
 */
export function tcpTransport(nextHost, guard, hidesAway = false) {
  /** By request ID: the position of its response among the session's data packets, or `null` while it has none. @type {Map<number | null, number | null>} */
  const positions = new Map();

  return class {
    binaryType = "arraybuffer";
    /** @type {((event: any) => void) | null} */ onopen = null;
    /** @type {((event: any) => void) | null} */ onmessage = null;
    /** @type {((event: any) => void) | null} */ onerror = null;
    /** @type {((event: any) => void) | null} */ onclose = null;
    #socket = connect({ host: nextHost(), port: 3250, noDelay: true });
    #reader = new PacketReader(undefined, PACKET.received);
    #position = 0;
    #isResumable = false;

    constructor() {
      this.#socket.on("connect", () => this.onopen?.({}));
      this.#socket.on("data", (/** @type {Buffer} */ data) => {
        guard(() => this.#reader.read(data).forEach((packet) => this.#watch(packet)));
        this.onmessage?.({ data });
      });
      // `close` follows each error.
      this.#socket.on("error", () => {});
      this.#socket.on("close", () => this.onclose?.({ code: 1006 }));
    }

    /** @param {Uint8Array} packet */
    send(packet) {
      if (packet[0] === PACKET.handshake && hidesAway) {
        const { sys } = JSON.parse(Buffer.from(packet.subarray(HEADER_LEN)).toString());
        packet = encodePacket(PACKET.handshake, Buffer.from(JSON.stringify({ sys: { ...sys, caps: ["err/1"] } })));
      } else if (packet[0] === PACKET.data) {
        const { id } = decodeMessage(packet.subarray(HEADER_LEN));
        if (!positions.has(id)) positions.set(id, null);
      }
      this.#socket.write(packet);
    }

    /** @param {number} [code] */
    close(code) {
      // Over TCP, a kick packet ends a session that would otherwise wait for its client.
      if (code === 1000 && this.#isResumable) this.#socket.write(encodePacket(PACKET.kick));
      this.#socket.end();
    }

    /** @param {{ type: number, body: Uint8Array }} packet */
    #watch({ type, body }) {
      if (type === PACKET.handshake) {
        const resume = JSON.parse(Buffer.from(body).toString()).sys?.resume;
        [this.#isResumable, this.#position] = [Boolean(resume), resume?.sent ?? 0];
      }
      if (type !== PACKET.data) return;
      const [{ id, route }, position] = [decodeMessage(body), this.#position++];
      if (route !== null) return assert(ROUTES.includes(route), `unexpected message of the route ${route}`);
      assert(positions.has(id), `response ${id} has no request`);
      // After a resume the gate replays what the client had not read, at the same positions.
      assert((positions.get(id) ?? position) === position, `response ${id} is a duplicate`);
      positions.set(id, position);
    }
  };
}
