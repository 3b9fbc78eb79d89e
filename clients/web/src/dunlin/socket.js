// Closes a WebSocket on any platform.

const CLOSE_TIMEOUT_MS = 1_000;

/**
 * Closes a socket. Without `terminate`, a `ws` socket would keep the process alive for 30 s if the server
 * doesn't respond.
 */
export function closeSocket(socket, ...codeAndReason) {
  socket.onopen = socket.onmessage = socket.onclose = null;
  // Cocos' native socket rejects `undefined` as a reason.
  socket.close(...codeAndReason);
  if (socket.terminate) setTimeout(() => socket.terminate(), CLOSE_TIMEOUT_MS).unref?.();
}
