// clients.js: the list of simulated and real clients, and the selection to which calls and faults apply.
import { act } from "./api.js";
import { byId, dot, duration, empty, make, onButton, readJson, tag, update } from "./dom.js";

/** @typedef {import("./api.js").Client} Client */

/** @type {Record<string, string>} */
const TONES = { connected: "good", closed: "bad" };

/** @type {Client[]} */
let clients = [];
/** @type {number | null} The ID of the selected client; `null` for all. */
let selected = null;

export const selectedClients = () => clients.filter(({ id }) => selected === null || id === selected);

/** The name of the selected client, or `undefined` if all are selected. */
export const selectedName = () => clients.find(({ id }) => id === selected)?.name;

/** @param {{ clients: Client[] }} view */
export function showClients(view) {
  clients = view.clients;
  if (selectedName() === undefined) selected = null;
  byId("select-all").ariaPressed = String(selected === null);
  update(byId("clients"), clients.length ? clients.map(row) : [empty("li", "", "Add a client, or connect a real one.")]);
}

/** @param {Client} client */
function row(client) {
  const { id, name, library, state, round_trip_ms } = client;
  const isConnected = state.status === "connected";
  const select = make(
    "button",
    { type: "button", class: "select", "aria-pressed": selected === null || id === selected, "data-do": "select", title: summary(client) },
    dot(TONES[state.status] ?? "warn"),
    make("b", {}, name),
    make("span", { class: "muted" }, summary(client)),
    make("span", { class: "muted time" }, isConnected && round_trip_ms !== null ? duration(round_trip_ms) : ""),
  );
  const remove = library === null || !isConnected ? make("button", { type: "button", class: "remove", "aria-label": `Remove ${name}`, "data-do": "remove" }, "×") : "";
  const more = details(client);
  return make("li", { class: "client", "data-key": id, "data-name": name }, select, remove, more.length ? make("div", { class: "details" }, ...more) : "");
}

/** @param {Client} client */
function summary({ state, session, node }) {
  if (state.status !== "connected") return state.reason ?? (state.status === "away" ? "disconnected" : "connecting");
  return session ? `${session.uid === null ? "no uid" : `uid ${session.uid}`} · ${node}` : "connected";
}

/** @param {Client} client */
function details({ id, library, session, user, kept, delay_ms, is_network_lost, is_stalled }) {
  const forget = (/** @type {string} */ label) =>
    make("button", { type: "button", class: "kept", "data-do": "forget", "data-key": label, "aria-label": `Stop repeating ${label}` }, `${label} ×`);
  return [
    id === selected && session && make("code", {}, `session ${session.id}`),
    id === selected && user !== null && make("code", {}, JSON.stringify(user).slice(0, 48)),
    library !== null && tag("other", library),
    is_network_lost && tag("bad", "no network"),
    is_stalled && tag("warn", "not reading"),
    delay_ms > 0 && tag("warn", `delay ${delay_ms} ms`),
    ...kept.map(forget),
  ].filter((element) => element instanceof HTMLElement);
}

/** @param {number | null} id */
function select(id) {
  selected = id;
  showClients({ clients });
}

/** @param {Error} error */
function refused(error) {
  byId("refusal").textContent = error.message;
}

onButton(byId("clients"), (button) => {
  const client = Number(button.closest("li")?.dataset.key);
  const { do: action = "", key: label } = button.dataset;
  if (action === "select") select(selected === client ? null : client);
  else act(action, { client, label }).catch(refused);
});
byId("select-all").addEventListener("click", () => select(null));
byId("add-one").addEventListener("click", () => act("add", { count: 1 }).catch(refused));

const form = byId("add", HTMLFormElement);
byId("add-open").addEventListener("click", () => {
  form.hidden = !form.hidden;
  byId("add-open").ariaExpanded = String(!form.hidden);
  form.user.focus();
});
form.addEventListener("submit", (event) => {
  event.preventDefault();
  const user = readJson(form.user);
  if (user !== undefined) act("add", { count: form.count.valueAsNumber, user }).catch(refused);
});
