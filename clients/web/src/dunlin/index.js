// dunlin.js: the dunlin client for browsers and Node, in one file without dependencies.
//
// `connect` and `Client` come first, then the client's components, then the codec, which does no I/O and is
// exported for tests and tools.
//
// Invariants: each outgoing WebSocket message contains one packet, while incoming bytes are a packet stream;
// every wait has a timeout and every queue a limit; a closed client opens no socket.
//
// Spread only arrays: game engines compile scripts in Babel's loose mode, which can't spread a `Map` or
// `Set`.
export { Client, connect } from "./client.js";
export { awayDelay, backoffDelay } from "./delays.js";
export { DunlinError, isTemporary } from "./errors.js";
export { retryWhileFull } from "./full.js";
export { leaveRoom } from "./leave.js";
export { Dictionary, decodeMessage, encodeMessage } from "./message.js";
export { PacketReader, encodePacket } from "./packet.js";
export { VERSION } from "./version.js";
