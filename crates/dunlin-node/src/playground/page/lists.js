// lists.js: the areas Live, HTTP and Rooms.
import { byId, clock, duration, empty, make, muted, tag, update } from "./dom.js";

/**
 * @import { Project, Stamped, View } from "./api.js"
 * @typedef {Stamped<[client: string, { kind: string, route: string, text: string, took_ms: number | null }]>} Line
 * @typedef {Stamped<{ url: string, request: string, status: number | null, response: string, took_ms: number, error: string | null,
 *   diagnosis: string | null }>} Exchange
 * @typedef {{ service: string, key: string, count: number, members: string[], age_s: number }} Room
 */

/** Maximum number of lines on the page. */
const LINES_MAX = 200;

/** @type {Record<string, string>} */
const TONES = { push: "other", response: "good", error: "bad", connection: "warn" };

const HOW_TO_DECLARE = "Add it to `declare events` in a TypeScript room, or to `#[service(events(…))]` in Rust.";

const [lines, filter, hold] = [byId("lines"), byId("filter", HTMLInputElement), byId("hold")];

/** IDs of the newest line that is shown, and of the newest that was cleared. */
let [newest, cleared] = [0, 0];

export const linesQuery = () => ({ filter: filter.value.trim(), after: String(newest) });

/** Starts again with the lines after the one with this ID. */
export function forgetLines(after = 0) {
  newest = cleared = after;
  lines.replaceChildren();
}

filter.addEventListener("input", () => forgetLines(cleared));
byId("clear").addEventListener("click", () => forgetLines(newest));
hold.addEventListener("click", () => (hold.ariaPressed = String(hold.ariaPressed !== "true")));

/**
 * @param {View} view
 * @param {Project} project
 */
export function showLines({ content }, { types }) {
  if (hold.ariaPressed === "true") return;
  if (content.length > 0) {
    lines.querySelector(".empty")?.remove();
    lines.prepend(...content.map((/** @type {Line} */ entry) => line(entry, types)));
    newest = content[0].id;
  }
  while (lines.children.length > LINES_MAX) lines.lastChild?.remove();
  if (!lines.firstChild) lines.append(empty("li", "No lines", "Calls, responses and pushes of all clients appear here."));
}

/**
 * @param {Line} entry
 * @param {Project["types"]} types
 */
function line({ at_ms, value: [client, { kind, route, text, took_ms }] }, { routes = {}, events = {} }) {
  const isUndeclared = kind === "push" && Object.keys(routes).length > 0 && !route.startsWith("$") && !Object.hasOwn(events, route);
  const content = route ? [make("b", {}, route), isUndeclared ? Object.assign(tag("warn", "not declared"), { title: HOW_TO_DECLARE }) : "", make("code", {}, text)] : [text];
  return make(
    "li",
    { class: "line", "data-client": client, "data-kind": kind },
    clock(at_ms, 2),
    make("b", {}, client),
    tag(TONES[kind] ?? "", kind),
    make("p", {}, ...content),
    muted(took_ms === null ? "" : duration(took_ms)),
  );
}

/** @param {View} view */
export function showExchanges({ content }) {
  const none = empty("li", "No exchanges", "The last 50 requests of the nodes to web applications appear here: calls, logins, subscriptions and webhooks.");
  update(byId("exchanges"), content.length ? content.toReversed().map(exchange) : [none]);
}

/** @param {Exchange} entry */
function exchange({ id, at_ms, value: { url, request, status, response, took_ms, error, diagnosis } }) {
  const tone = status !== null && status < 300 && !error ? "good" : "bad";
  const facts = Object.entries({ Request: request, Reply: response, "Client got": error && `error ${error}` }).filter(([, text]) => text);
  return make(
    "li",
    { class: "exchange", "data-key": id },
    make("h3", {}, tag(tone, String(status ?? "no reply")), make("code", {}, `POST ${url}`), muted(duration(took_ms)), clock(at_ms, 2)),
    make("dl", {}, ...facts.flatMap(([name, text]) => [make("dt", {}, name), make("dd", {}, make("pre", {}, String(text).trim()))])),
    diagnosis ? make("p", { class: "diagnosis" }, ...explained(diagnosis, status)) : "",
  );
}

/**
 * The diagnosis of the node, with what to do about the two most common ones.
 * @param {string} diagnosis
 * @param {number | null} status
 */
function explained(diagnosis, status) {
  const code = (/** @type {string} */ text) => make("code", {}, text);
  if (diagnosis.includes("same secret")) {
    const title = make("b", {}, "The application rejected the signature, so it probably has another secret. ");
    return [title, "It needs a line of the file that ", code("secret_file"), " names. Check its own file and ", code("DUNLIN_SECRET"), ", then restart it."];
  }
  if (status === null) return [make("b", {}, `${diagnosis}. `), "Does the application run? ", code("command"), " in ", code("[dev]"), " starts it with the playground."];
  return [diagnosis];
}

/** @param {View} view */
export function showRooms({ content, clients, nodes, is_gate_busy }) {
  const names = new Map(clients.map(({ session, name }) => [session?.id, name]));
  const rooms = /** @type {{ node: string, rooms: Room[] }[]} */ (content).flatMap(({ node, rooms }) => rooms.map((room) => ({ node, ...room })));
  rooms.sort((one, other) => one.service.localeCompare(other.service) || one.key.localeCompare(other.key));
  const rows = rooms.map(({ service, key, node, count, members, age_s }) => {
    const named = members.map((id) => names.get(id) ?? id).sort();
    const others = count > members.length ? [`${count - members.length} more`] : [];
    const cells = [service.replace("$channel:", "channel "), make("code", {}, key), node, [...named, ...others].join(", ") || muted("none"), `${age_s} s`];
    const crash = make("button", {
      type: "button",
      class: "small",
      title: `SIGKILL and start ${node}`,
      "aria-label": `Crash the node of ${service} ${key}`,
      "aria-disabled": String(is_gate_busy),
      "data-fault": "crash",
      "data-node": String(nodes.findIndex(({ name }) => name === node)),
    }, "Crash");
    return make("tr", { "data-key": JSON.stringify([service, key, node]) }, ...[...cells, crash].map((cell) => make("td", {}, cell)));
  });
  const head = make("thead", {}, make("tr", {}, ...["Service", "Key", "Node", "Members", "Age", "Fault"].map((title) => make("th", {}, title))));
  const advice = nodes.length ? "A call that enters a room opens it." : "Only nodes that the playground has started report their rooms.";
  update(byId("room-list"), [rows.length ? make("table", {}, head, make("tbody", {}, ...rows)) : empty("p", "No rooms", advice)]);
}
