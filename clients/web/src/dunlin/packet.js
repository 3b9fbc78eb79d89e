// The codec for packets, the protocol's outer layer.
import { bindMethods } from "../shared/proxies.js";
import { bytesOf, concat, join } from "./bytes.js";
import { protocolError, tooLong } from "./errors.js";
import { BODY_LENGTH_MAX, PACKET } from "./protocol.js";

/** @import { Bytes } from "./bytes.js" */

/** Encodes a packet: its type, the body length in three bytes (big-endian), and the body. */
export function encodePacket(type, body) {
  return bytesOf(packetOf(type, body));
}

/**
 * @param {number} type
 * @param {Bytes} body
 */
export function packetOf(type, body = "") {
  const { length } = body;
  if (length > BODY_LENGTH_MAX) throw tooLong("packet body", length, BODY_LENGTH_MAX);
  return join(String.fromCharCode(type, length >> 16, (length >> 8) & 0xff, length & 0xff), body);
}

/** Decodes a packet stream that arrives in chunks of any size. */
export class PacketReader {
  #limit;
  #parts = [];
  #buffered = 0;
  #wanted = 4;
  #typeMax;

  constructor(limit = BODY_LENGTH_MAX, typeMax = PACKET.kick) {
    this.#limit = limit;
    this.#typeMax = typeMax;
    bindMethods(this);
  }

  /** Returns the packets that these bytes complete. Throws a `DunlinError`. */
  read(bytes) {
    // A WebSocket message is usually one whole packet.
    if (this.#buffered === 0 && bytes.length >= 4 && bytes.length === this.#measure(bytes)) {
      return [{ type: bytes[0], body: bytes.subarray(4) }];
    }

    this.#parts.push(bytes);
    this.#buffered += bytes.length;
    const packets = [];
    // Parts are joined only when they complete a header or packet, so each byte is copied at most twice.
    while (this.#buffered >= this.#wanted) {
      if (this.#parts.length > 1) this.#parts = [concat(this.#parts)];
      const part = this.#parts[0];
      this.#wanted = this.#measure(part);
      if (this.#buffered < this.#wanted) break;
      packets.push({ type: part[0], body: part.subarray(4, this.#wanted) });
      this.#buffered -= this.#wanted;
      this.#parts = this.#buffered > 0 ? [part.subarray(this.#wanted)] : [];
      this.#wanted = 4;
    }
    return packets;
  }

  /** Checks a header, and returns the length of its whole packet. @param {Uint8Array} part */
  #measure(part) {
    const type = part[0];
    const length = (part[1] << 16) | (part[2] << 8) | part[3];
    if (type < PACKET.handshake || type > this.#typeMax) throw protocolError(`unknown packet type ${type}`);
    if (length > this.#limit) throw protocolError(`packet body of ${length} bytes exceeds the limit of ${this.#limit}`);
    return 4 + length;
  }
}
