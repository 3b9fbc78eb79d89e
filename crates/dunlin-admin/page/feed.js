// Requests of the page: the state as server-sent events, reads and actions, with the token in a header.
// Every request has a deadline, because a frozen node keeps its connections open.

const KEY = "dunlin-admin-token";

/** The node sends a state every second, so this much silence means that it hangs. */
const SILENCE_MS = 5000;
/** Longer than the node's own timeouts, so that the page can show their causes. */
const REQUEST_MS = 10_000;

/** What editors and chats put around a pasted token: typographic quotes, spaces and invisible characters. */
const WRAPPING = /^[\s\p{Pi}\p{Pf}\p{Cf}„‚]+|[\s\p{Pi}\p{Pf}\p{Cf}]+$/gu;
/** The node accepts no other tokens, and a browser can't send them in a header. */
const TOKEN = /^[ -~]+$/;

/** The token is missing or wrong. The message is empty if there is none. */
export class Locked extends Error {}

/** The node has not responded, so it may or may not have handled the request. */
export class Silent extends Error {}

/** Keeps the token while the tab is open. Throws `Locked` if it can't be a token. @param {string} pasted */
export function unlock(pasted) {
  const token = pasted.replace(WRAPPING, "");
  if (!TOKEN.test(token)) throw new Locked("A token has only ASCII characters. Copy it again, without quotes or formatting.");
  sessionStorage.setItem(KEY, token);
}

/** @param {string} path @param {RequestInit} options */
async function ask(path, options) {
  const token = sessionStorage.getItem(KEY) ?? "";
  const headers = new Headers(options.headers);
  if (TOKEN.test(token)) headers.set("authorization", `Bearer ${token}`);

  const response = await fetch(path, { ...options, headers }).catch(asSilent);
  if (response.status !== 401) return response;
  if (/^["'`]/.test(token)) throw new Locked("Wrong token. Paste it without quotes.");
  throw new Locked(token && "Wrong token.");
}

/** @param {Error} error @returns {never} */
function asSilent(error) {
  const isLate = ["TimeoutError", "AbortError"].includes(error.name);
  throw new Silent(isLate ? "this node is not responding" : "this node cannot be reached", { cause: error });
}

/** The cause in an error response: JSON for an action, and otherwise text. @param {Response} response */
async function rejection(response) {
  const type = response.headers.get("content-type") ?? "";
  if (type.startsWith("application/json")) return new Error((await response.json().catch(asSilent)).said);
  if (type.startsWith("text/plain")) return new Error((await response.text().catch(asSilent)).trim());
  // A proxy in front of the node has responded.
  return new Silent(`the request for this node ended with status ${response.status}`);
}

/** Requests JSON. @param {string} path @param {RequestInit} options @returns {Promise<any>} */
export async function read(path, options = {}) {
  const response = await ask(path, { ...options, signal: AbortSignal.timeout(REQUEST_MS) });
  if (!response.ok) throw await rejection(response);
  return response.json().catch(asSilent);
}

/** Requests an action, and returns a sentence about its success. @param {string} action @param {object} about */
export async function act(action, about) {
  const headers = { "content-type": "application/json", "x-dunlin-change": "1" };
  const { said: message } = await read(`api/do/${action}`, { method: "POST", headers, body: JSON.stringify(about) });
  return String(message);
}

/**
 * Calls `show` with each state, and throws when the stream ends or falls silent. EventSource cannot send a token, so
 * the stream is read here.
 * @param {(state: any) => void} show
 */
export async function follow(show) {
  const stream = new AbortController();
  let watchdog = setTimeout(() => stream.abort(), SILENCE_MS);
  try {
    const response = await ask("api/events", { signal: stream.signal });
    if (!response.ok || !response.body) throw await rejection(response);

    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    let text = "";
    for (;;) {
      const { value, done } = await reader.read().catch(asSilent);
      if (done) throw new Silent("this node has closed the connection");
      clearTimeout(watchdog);
      watchdog = setTimeout(() => stream.abort(), SILENCE_MS);

      const events = (text + value).split("\n\n");
      text = events.pop() ?? "";
      for (const event of events) {
        const lines = event.split("\n").filter((line) => line.startsWith("data:"));
        if (lines.length) show(JSON.parse(lines.map((line) => line.slice(5)).join("\n")));
      }
    }
  } finally {
    clearTimeout(watchdog);
    stream.abort();
  }
}
