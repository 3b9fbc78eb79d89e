// The protocol's numbers.

export const PACKET = { handshake: 1, ack: 2, heartbeat: 3, data: 4, kick: 5, received: 6, gate: 7 };
export const MESSAGE = { request: 0, notify: 1, response: 2, push: 3 };
export const FLAG = { code: 0x01, compressed: 0x10, error: 0x20 };
export const BODY_LENGTH_MAX = 0xff_ffff;

/** @typedef {{ type: number, body: Uint8Array }} Packet */
