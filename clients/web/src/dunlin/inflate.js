// Decompresses the packets that a gate has compressed.
import { concat } from "./bytes.js";
import { protocolError } from "./errors.js";
import { decodeMessage } from "./message.js";
import { FLAG, PACKET } from "./protocol.js";
import { runtime } from "./runtime.js";

/** First byte of zlib data. */
const ZLIB = 0x78;

/** Whether the packet is a message with a compressed body, or a compressed pitaya handshake. */
export function isCompressed({ type, body }) {
  return type === PACKET.handshake ? body[0] === ZLIB : type === PACKET.data && (body[0] & FLAG.compressed) !== 0;
}

export async function inflatePacket({ type, body }, dictionary, limit) {
  if (type === PACKET.handshake) return { type, body: await inflate(body, limit) };
  const head = body.subarray(0, body.length - decodeMessage(body, dictionary).body.length);
  return { type, body: concat([head, await inflate(body.subarray(head.length), limit)]) };
}

/** Decompresses zlib data of up to `limit` bytes. */
async function inflate(bytes, limit) {
  const parts = [];
  let length = 0;
  try {
    if (runtime.dunlinInflate) return runtime.dunlinInflate(bytes, limit);
    const reader = new Blob([bytes]).stream().pipeThrough(new DecompressionStream("deflate")).getReader();
    while (true) {
      const { done, value } = await reader.read();
      if (done) return concat(parts);
      length += value.length;
      if (length > limit) throw new RangeError(`it exceeds the limit of ${limit} bytes`);
      parts.push(value);
    }
  } catch (cause) {
    throw protocolError(`failed to decompress a body: ${cause.message}`, cause);
  }
}
