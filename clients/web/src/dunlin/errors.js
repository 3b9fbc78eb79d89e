// The client's errors, and which of them are permanent.

/** Why a session ends when another user signs in to its page. */
export const OTHER_USER = "other_user";

/** An error with a `code`: a number from the server, or a string from this client. */
export class DunlinError extends Error {
  /**
   * @param {number | string} code
   * @param {string} message
   * @param {{ details?: any, cause?: unknown }} [options]
   */
  constructor(code, message, { details, cause } = {}) {
    super(message, cause === undefined ? undefined : { cause });
    this.name = "DunlinError";
    this.code = code;
    this.details = details;
  }
}

/** Whether a handshake that was rejected with this code may succeed later. */
export function isTemporary(code) {
  return code === 408 || code === 429 || (code >= 500 && code <= 599 && code !== 501);
}

/** Whether a node was too busy to open a room. @param {any} error */
export function isNodeFull(error) {
  return error?.code === 529 && error.details?.reason === "node_full";
}

export function isFinal({ code, details }) {
  return code === "closed" || code === "kicked" || (code === "refused" && !isTemporary(details?.code));
}

export function aborted(signal) {
  return new DunlinError("aborted", "the request was aborted", { cause: signal.reason });
}

export function socketError(state, code, reason) {
  const [type, message] = state === "connected" ? ["lost", "connection lost"] : ["unreachable", "failed to connect"];
  const text = `${message} (${code ?? "no code"}${reason ? `, ${reason}` : ""})`;
  return new DunlinError(type, text, { details: { code, reason: String(reason ?? "") } });
}

/** @param {string} reason */
export function sessionEnded(reason) {
  return new DunlinError("lost", `the session has ended: ${reason}`, { details: { reason } });
}

export function userChanged() {
  return new DunlinError("dropped", "the user has changed", { details: { reason: OTHER_USER } });
}

export function protocolError(message, cause) {
  return new DunlinError("protocol", message, { cause });
}

export function tooLong(what, length, limit) {
  return new DunlinError("too_long", `${what} of ${length} bytes exceeds the limit of ${limit}`);
}
