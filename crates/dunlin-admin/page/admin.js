// The cluster page: follows the state, draws it, and sends the actions of its buttons.

import { showContent } from "./content.js";
import { cut, Figures, percent, short, span, time } from "./figures.js";
import { failingRooms, failingRoomsOf, processes } from "./failures.js";
import { act, follow, Locked, read, unlock } from "./feed.js";
import { draw } from "./graph.js";
import {
  applications, certificates, channelFailures, channels, conditionOfLogins, conditionOfRooms, events, expiry, failing, groups, leases, links, logins,
  namespaceOf, namespaces, nodes, roomKeys, rooms, routes, sessions,
} from "./tables.js";
import { make, update } from "./update.js";

/** Rates are measured over this many states, so that they change smoothly. */
const STATES_MAX = 5;
const RETRY_MS = 2000;
const MESSAGE_MS = 15_000;

const $ = (id) => document.getElementById(id);
const recent = [];
const isStatic = new URLSearchParams(location.search).has("static");

function show(state) {
  window.__state = state;
  const now = new Figures(state.metrics, Date.now(), new Map(state.nodes.map(({ name, report_age_ms: ageMs }) => [name, ageMs])));
  const before = recent.at(0);
  // The rates of a slow node need a state from before its last report.
  if (!state.nodes.some(({ report_age_ms: ageMs }) => ageMs > 0) || recent.length < STATES_MAX) recent.push(now);
  if (recent.length > STATES_MAX) recent.shift();

  $("login").hidden = true;
  $("main").hidden = false;
  head(state);
  tiles(state, now, before);
  const all = { ...state, nodes: [...state.nodes, ...absent(state)] };
  draw($("graph"), all, now);
  nodes($("nodes"), all, now, before);
  routes($("routes"), state, now, before);
  links($("links"), state, now);
  groups($("groups"), state);
  leases($("leases"), state);
  applications($("http"), now, before);
  failingRooms($("failing-rooms"), state);
  processes($("processes"), now, before);
  failing($("failing"), state);
  namespaces($("namespaces"), state, now, before);
  $("channels").closest(".card").hidden = $("namespaces").closest(".card").hidden;
  // A search reads all channels of all nodes, so it is not repeated with each state.
  if (!$("channels").closest(".card").hidden && !hasSearchedChannels) findChannels();
  rooms($("rooms"), state, now, before);
  $("keys").closest(".card").hidden = $("rooms").closest(".card").hidden;
  if (!$("keys").closest(".card").hidden) findRooms();
  logins($("logins"), state, now, before);
  certificates($("certificates"), state);
  events($("events"), state.events);
  logLevel(state.log_level ?? null);
}

/** Shows the log level, unless the user is editing it. The box is hidden for a process that cannot change its level. */
function logLevel(level) {
  const input = $("level");
  $("log").closest(".card").hidden = level === null;
  if (input.value === (input.dataset.shown ?? "")) input.value = level ?? "";
  input.dataset.shown = level ?? "";
}

/** Voters without a node: a node that failed is still a member of the Raft group. */
const absent = ({ nodes, voters = [] }) =>
  voters
    .filter(({ state, url }) => state === "missing" && !nodes.some(({ urls }) => urls.includes(url)))
    .map(({ id, name, url }) => ({
      id: "", name: name ?? `voter ${id}`, state: "missing", roles: ["voter"], urls: [url], services: [], labels: {},
      is_leader: false, is_unreached: true, status: null, silence: "a Raft member without a running node",
    }));

const isLost = (/** @type {{state: string}} */ { state }) => !["up", "unknown"].includes(state);

const QUORUM = { ok: "quorum", none: "no leader: clients are served, but registry writes are waiting" };

function head(state) {
  const quorum = $("quorum");
  const { voters = [], voters_to_spare: toSpare = null } = state;
  const lost = voters.filter(isLost);
  quorum.dataset.quorum = state.quorum;
  quorum.dataset.lost = lost.length;
  quorum.title = lost.flatMap(({ cause }) => cause ?? []).join("\n");
  // No voter reports on a single server, or if the registry is in PostgreSQL or etcd.
  const hasRaft = state.quorum !== "unknown";
  const words = [hasRaft ? QUORUM[state.quorum] : state.nodes.length === 1 ? "one node" : `${state.nodes.length} nodes`];
  if (lost.length) {
    const names = lost.map(({ id, name, state }) => `${cut(name ?? `voter ${id}`, 32)} ${state}`).join(", ");
    words.push(`${voters.length - lost.length} of ${voters.length} voters up: ${names}`);
    if (state.quorum === "ok" && toSpare === 0) words.push("one more failure loses the quorum");
  }
  quorum.textContent = words.join("; ");
  for (const id of ["leader", "term"]) $(id).parentElement?.toggleAttribute("hidden", !hasRaft);
  $("leader").textContent = state.leader ?? "–";
  $("leader").title = state.leader ?? "";
  $("term").textContent = state.term || "–";
  $("updated").textContent = new Date().toLocaleTimeString();
}

/** The threshold of the alert DunlinQueueStalled. */
const QUEUE_AGE_MAX_S = 30;

function tiles(state, now, before) {
  const ends = state.nodes.flatMap(({ status }) => status?.links ?? []);
  const all = [...state.nodes, ...absent(state)];
  const { voters = [], voters_to_spare: toSpare = null } = state;
  /** A count out of a total; bad if some are missing. */
  const part = (some, all) => [all ? `${some} / ${all}` : "–", some < all];
  const figures = [
    ["nodes", ...part(all.filter((node) => node.state === "up" && !node.is_unreached && !node.faults?.some((fault) => fault.is_own)).length, all.length), "dunlin_ready"],
    ["voters", part(voters.filter(({ state }) => state === "up").length, voters.length)[0], voters.some(isLost), "dunlin_raft_running"],
    ["voters to spare", toSpare ?? "–", toSpare === 0 && voters.length > 2, "dunlin_raft_running"],
    ["links up", ...part(ends.filter((link) => link.is_up).length, ends.length), "dunlin_link_up"],
    ["sessions", short(now.sum("dunlin_sessions")), false, "dunlin_sessions"],
    ["calls /s", short(now.rate(before, "dunlin_calls_total")), false, "dunlin_calls_total"],
    ["p99", time(now.quantile(before, "dunlin_call_seconds", 0.99), "≤ "), false, "dunlin_call_seconds"],
    ["errors /s", short(now.rate(before, "dunlin_errors_total")), false, "dunlin_errors_total"],
  ];
  const utilizations = state.nodes.flatMap(({ status }) => status?.utilization ?? []);
  if (utilizations.length) {
    const highest = Math.max(...utilizations.map(({ total }) => total));
    const isFull = utilizations.some((utilization) => utilization.is_full);
    figures.push(["busiest node", percent(highest), isFull, "dunlin_node_utilization"]);
  }
  /** A tile for a part that not every application has; bad if one of its metric's samples is in a failed condition. */
  const optional = (words, metric, conditionOf, isMeant = () => true) => {
    const samples = now.of(metric).filter(({ labels }) => isMeant(labels));
    const hasFailed = samples.some(({ labels }) => conditionOf(labels).state === "failed");
    if (samples.length) figures.push([words, short(samples.reduce((sum, { value }) => sum + value, 0)), hasFailed, metric]);
  };
  optional("users logged in", "dunlin_directory_entries", ({ node }) => conditionOfLogins(node, now, before));
  const ofRooms = (labels) => conditionOfRooms(labels, state, now, before);
  optional("channels", "dunlin_rooms", ofRooms, ({ service }) => namespaceOf(service));
  const failed = new Set(channelFailures(state.nodes).map(({ channel }) => channel));
  if (failed.size) figures.push(["failing channels", failed.size, true, null]);
  optional("rooms", "dunlin_rooms", ofRooms, ({ service }) => !namespaceOf(service));
  const parked = failingRoomsOf(state.nodes).filter(({ condition }) => condition === "parked");
  if (parked.length) figures.push(["parked rooms", parked.length, true, "dunlin_rooms_parked"]);
  const stores = now.of("dunlin_channel_store_up");
  if (stores.length) figures.push(["reach the database", ...part(stores.filter(({ value }) => value).length, stores.length), "dunlin_channel_store_up"]);
  const leases = now.of("dunlin_registry_up");
  if (leases.some(({ value }) => !value)) {
    figures.push(["reach the registry", ...part(leases.filter(({ value }) => value).length, leases.length), "dunlin_registry_up"]);
  }
  // All nodes measure the same queue.
  const largest = (metric) => Math.max(0, ...now.of(metric).map(({ value }) => value));
  if (now.of("dunlin_channel_queue_length").length) {
    const age = largest("dunlin_channel_queue_oldest_seconds");
    figures.push(["queued in SQL", short(largest("dunlin_channel_queue_length")), false, "dunlin_channel_queue_length"]);
    figures.push(["oldest queued", span(age), age > QUEUE_AGE_MAX_S, "dunlin_channel_queue_oldest_seconds"]);
  }
  const expiries = state.nodes.flatMap(({ status }) => (status?.certificates ?? []).map((certificate) => certificate.expires_at));
  const { left, condition } = expiry(Math.min(...expiries));
  if (condition !== "up") {
    figures.push(["certificate expiry", left > 0 ? `in ${span(left)}` : "expired", condition === "down", "dunlin_certificate_expiry_timestamp_seconds"]);
  }
  const tile = ([words, value, isBad, metric]) => {
    const attributes = { class: isBad ? "tile bad" : "tile", title: metric, "data-metric": metric };
    return make("div", attributes, make("b", {}, String(value)), make("span", {}, words));
  };
  update($("tiles"), figures.map(tile));
}

async function run() {
  for (;;) {
    try {
      if (isStatic) return show(await read("api/state"));
      await follow(show);
    } catch (error) {
      if (error instanceof Locked) return lock();
    }
    recent.length = 0;
    $("quorum").dataset.quorum = "none";
    $("quorum").textContent = "this node is not responding";
    await new Promise((done) => setTimeout(done, RETRY_MS));
  }
}

function lock() {
  $("main").hidden = true;
  $("login").hidden = false;
  $("quorum").textContent = "locked";
  if (sessionStorage.length) $("login-said").textContent = "Wrong token.";
  $("token").focus();
}

$("login").addEventListener("submit", (event) => {
  event.preventDefault();
  unlock($("token").value);
  run();
});

const find = async () => sessions($("sessions"), await read(`api/sessions?uid=${encodeURIComponent($("uid").value)}`));

$("search").addEventListener("submit", (event) => {
  event.preventDefault();
  find().catch((error) => say(String(error)));
});

let hasSearchedChannels = false;

async function findChannels() {
  hasSearchedChannels = true;
  try {
    channels($("channels"), await read(`api/channels?name=${encodeURIComponent($("channel").value.trim())}`));
  } catch (error) {
    say(String(error));
  }
}

$("channel-search").addEventListener("submit", (event) => {
  event.preventDefault();
  findChannels();
});

$("read-named").addEventListener("click", () => showContent($("channel").value.trim()));

document.addEventListener("click", (event) => {
  const channel = event.target.closest("button[data-read]")?.dataset.read;
  if (channel) showContent(channel);
});

let isFindingRooms = false;

/** Updates the list of rooms, with one request at a time. After a failure the list stays until the next state. */
async function findRooms() {
  if (isFindingRooms) return;
  isFindingRooms = true;
  const found = await read(`api/rooms?key=${encodeURIComponent($("key").value)}`).catch(() => null);
  isFindingRooms = false;
  if (found) roomKeys($("keys"), found);
}

$("key").addEventListener("input", findRooms);

$("log").addEventListener("submit", async (event) => {
  event.preventDefault();
  say(await act("log", { level: $("level").value }));
});

/** Shows the result of an action for a while. */
function say(text) {
  $("said").textContent = text;
  clearTimeout(say.timer);
  say.timer = setTimeout(() => ($("said").textContent = ""), MESSAGE_MS);
}

const QUESTIONS = {
  drain: ({ node }) => `Drain ${node}? It finishes its running calls, sends its clients to other nodes, and stops.`,
  lead: ({ node }) => `Make ${node} the Raft leader?`,
  kick: ({ uid }) => `Disconnect ${uid}?`,
  release: ({ service, key }) => `Let the room ${key} of ${service} open again from its last save?`,
  end: ({ service, key }) => `Delete the room ${key} of ${service}, with its saved state?`,
};

async function sure(text) {
  $("sure-text").textContent = text;
  const dialog = $("sure");
  dialog.returnValue = "no";
  dialog.showModal();
  await new Promise((closed) => dialog.addEventListener("close", closed, { once: true }));
  return dialog.returnValue === "yes";
}

document.addEventListener("click", async (event) => {
  const button = event.target.closest("button[data-action]");
  if (!button) return;
  const { action } = button.dataset;
  const about = JSON.parse(button.dataset.about);
  if (!(await sure(QUESTIONS[action](about)))) return;
  say(await act(action, about));
  if (action === "kick") await find();
});

run();
find().catch(() => {});
