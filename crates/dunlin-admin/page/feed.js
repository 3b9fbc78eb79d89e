// Requests of the page: the state as server-sent events, reads and actions, with the token in a header.

const KEY = "dunlin-admin-token";

/** The token is missing or wrong. */
export class Locked extends Error {}

const headers = () => {
  const token = sessionStorage.getItem(KEY);
  return token ? { authorization: `Bearer ${token}` } : {};
};

/** Keeps the token while the tab is open. */
export function unlock(token) {
  sessionStorage.setItem(KEY, token.trim());
}

async function ask(path, options = {}) {
  const response = await fetch(path, { ...options, headers: { ...headers(), ...options.headers } });
  if (response.status === 401) throw new Locked();
  return response;
}

/** Requests JSON. */
export async function read(path) {
  const response = await ask(path);
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}

/** Requests an action and returns a sentence about its result. */
export async function act(action, about) {
  const response = await ask(`api/do/${action}`, {
    method: "POST",
    headers: { "content-type": "application/json", "x-dunlin-change": "1" },
    body: JSON.stringify(about),
  });
  const answer = await response.json().catch(() => ({ said: `refused: ${response.status}` }));
  return answer.said;
}

/** A node is shown as not reached when it has missed this many polls in a row. A busy node misses one now and then. */
const MISSES_MIN = 3;

/**
 * Returns a function that passes states on to `show`, except those in which a node has just begun to miss polls: the previous state remains on the page then.
 * @template {{ nodes: { id: string, is_unreached: boolean }[] }} State
 * @param {(state: State) => void} show
 */
export function steady(show) {
  /** @type {Map<string, number>} */
  let misses = new Map();
  // The first state is shown in any case.
  let skipped = MISSES_MIN;
  return (/** @type {State} */ state) => {
    misses = new Map(state.nodes.filter((node) => node.is_unreached).map(({ id }) => [id, (misses.get(id) ?? 0) + 1]));
    skipped += 1;
    if (skipped < MISSES_MIN && [...misses.values()].some((count) => count < MISSES_MIN)) return;
    skipped = 0;
    show(state);
  };
}

/** Calls `show` with each state until the connection ends. EventSource cannot send a token, so the stream is read here. */
export async function follow(show, signal) {
  const response = await ask("api/events", { signal });
  if (!response.ok) throw new Error(await response.text());
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let text = "";
  for (;;) {
    const { value, done } = await reader.read();
    if (done) return;
    text += value;
    const events = text.split("\n\n");
    text = events.pop();
    for (const event of events) {
      const lines = event.split("\n").filter((line) => line.startsWith("data:"));
      if (lines.length) show(JSON.parse(lines.map((line) => line.slice(5)).join("\n")));
    }
  }
}
