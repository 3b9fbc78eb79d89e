// Puts short outgoing packets into shared buffers, because allocating a buffer costs more than filling it.
//
// Invariant: no byte is written twice, so a socket may keep a packet for as long as it needs.

const POOL_LENGTH = 8 << 10;

let pool = new Uint8Array(0);
let poolOffset = 0;

/**
 * Whether a socket is the platform's own. An adapter may send a view's whole buffer, which would include
 * other packets.
 * @param {WebSocket} socket
 */
export function takesPooledBytes(socket) {
  const prototype = Object.getPrototypeOf(socket) ?? {};
  const tag = Object.getOwnPropertyDescriptor(prototype, Symbol.toStringTag);
  return tag?.value === "WebSocket";
}

/** @param {string} packet One character for each byte. */
export function pooledBytesOf(packet) {
  const { length } = packet;
  if (poolOffset + length > pool.length) {
    pool = new Uint8Array(Math.max(POOL_LENGTH, length));
    poolOffset = 0;
  }

  const bytes = pool.subarray(poolOffset, poolOffset + length);
  poolOffset += length;
  for (let index = 0; index < length; index += 1) bytes[index] = packet.charCodeAt(index);
  return bytes;
}
