// api.js: the page's requests and their response types.

/**
 * @typedef {boolean | Record<string, any>} Schema A JSON Schema.
 * @typedef {{ kind: "request" | "notify", docs?: string, in?: Schema, out?: Schema, room?: { target: string, field?: string },
 *   errors?: Record<string, { name: string, docs?: string }> }} Route
 * @typedef {{ routes?: Record<string, Route>, events?: Record<string, Schema>, rooms?: Record<string, { many?: boolean, parts?: object }>,
 *   channels?: Record<string, object>, $defs?: Record<string, Schema> }} Types
 * @typedef {{ name: string, url: string, admin: string | null, http_services: string[], namespaces: string[], types: Types }} Project
 * @typedef {{ id: number, name: string, library: string | null, state: { status: string, reason?: string }, node: string | null,
 *   session: { id: string, uid: string | null } | null, round_trip_ms: number | null, delay_ms: number, is_network_lost: boolean,
 *   is_stalled: boolean, user: unknown, kept: string[] }} Client
 * @typedef {{ edition: string, nodes: { name: string, phase: string, sessions: number }[], is_gate_busy: boolean, clients: Client[],
 *   faults: Stamped<{ action: string | null, sentence: string | null }>[], content: any }} View
 * @typedef {{ mode: string, route: string, body?: string, room?: string, per_second?: number, user?: unknown }} Call
 * @typedef {{ client: string, is_error: boolean, text: string, took_ms?: number }} Outcome
 */

/**
 * @template T
 * @typedef {{ id: number, at_ms: number, value: T }} Stamped
 */

/**
 * @param {string} path
 * @param {RequestInit} [options]
 */
async function request(path, options) {
  const response = await fetch(`api/${path}`, options);
  if (!response.ok) throw new Error(await response.text());
  return JSON.parse(await response.text(), exact);
}

/**
 * Keeps the digits of an integer that a number would round, as an object that `JSON.stringify` writes as them.
 * @type {(key: string, value: unknown, context?: { source?: string }) => unknown}
 */
function exact(_, value, { source = "" } = {}) {
  return typeof value === "number" && !Number.isSafeInteger(value) && /^-?\d+$/.test(source) ? Object(JSON).rawJSON(source) : value;
}

/** @type {(value: unknown) => value is object} Whether a value in a response is a list or an object. */
export const hasChildren = (value) => typeof value === "object" && value !== null && !Object(JSON).isRawJSON?.(value);

/** @returns {Promise<Project>} */
export async function readProject() {
  const project = await request("project");
  return { ...project, types: JSON.parse(project.document ?? "{}") };
}

/**
 * @param {Record<string, string>} query
 * @returns {Promise<View>}
 */
export const readView = (query) => request(`view?${new URLSearchParams(query)}`, { signal: AbortSignal.timeout(10_000) });

/**
 * Rejects with the server's error message.
 * @param {string} action
 * @param {object} fields
 */
export function act(action, fields) {
  const headers = { "content-type": "application/json", "x-dunlin-change": "1" };
  return request("do", { method: "POST", headers, body: JSON.stringify({ action, ...fields }) });
}

/**
 * Makes a call as each of the clients that is simulated. Never rejects.
 * @param {Client[]} clients
 * @param {Call} call
 * @returns {Promise<Outcome[]>}
 */
export async function callAs(clients, call) {
  const ids = clients.filter((client) => client.library === null).map((client) => client.id);
  if (ids.length === 0) return failure(new Error("Select a simulated client."));
  return act("call", { clients: ids, call }).catch(failure);
}

/**
 * @param {Error} error
 * @returns {Outcome[]}
 */
export const failure = (error) => [{ client: "", is_error: true, text: error.message }];
