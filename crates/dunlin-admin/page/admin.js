// The cluster page: follows the state, draws it, and sends the actions of its buttons.

import { confirmAndRun, run as runAction } from "./actions.js";
import { showContent } from "./content.js";
import { cut, Figures, percent, short, span, time } from "./figures.js";
import { failingRooms, failingRoomsOf, processes } from "./failures.js";
import { follow, Locked, read, unlock } from "./feed.js";
import { draw } from "./graph.js";
import { showRoom, showUser } from "./members.js";
import { problemsOf, QUEUE_AGE_MAX_S } from "./problems.js";
import { channelSearch, refreshSearches, roomSearch, sessionSearch } from "./searches.js";
import { clearStale, markFresh, markStale } from "./stale.js";
import {
  applications, certificates, channelFailures, conditionOfLogins, conditionOfRooms, events, expiry, failing, groups, leases, links, logins,
  namespaceOf, namespaces, nodes, rooms, routes,
} from "./tables.js";
import { make, update } from "./update.js";

/** Rates are measured over this many states, so that they change smoothly. */
const STATES_MAX = 5;
const RETRY_MS = 2000;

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
  const problems = problemsOf(state, now, before);
  head(state, problems);
  listProblems(problems);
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
  rooms($("rooms"), state, now, before);
  $("keys").closest(".card").hidden = $("rooms").closest(".card").hidden;
  logins($("logins"), state, now, before);
  certificates($("certificates"), state);
  events($("events"), state.events);
  logLevel(state.log_level ?? null);
  refreshSearches(state);
  markFresh(state);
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

/** The top line names this many problems, and counts the rest. */
const NAMED_MAX = 2;

function head(state, problems) {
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

  const errors = problems.filter(({ level }) => level === "error");
  quorum.dataset.errors = errors.length;
  words.push(...errors.slice(0, NAMED_MAX).map(({ title }) => cut(title, 48)));
  if (errors.length > NAMED_MAX) words.push(`${errors.length - NAMED_MAX} more`);
  quorum.textContent = words.join("; ");
  for (const id of ["leader", "term"]) $(id).parentElement?.toggleAttribute("hidden", !hasRaft);
  $("leader").textContent = state.leader ?? "–";
  $("leader").title = state.leader ?? "";
  $("term").textContent = state.term || "–";
}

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

/** Lists the problems, unless there are none. */
function listProblems(problems) {
  const withCode = (text) => text.split("`").map((part, index) => (index % 2 ? make("code", {}, part) : part));
  const item = ({ level, title, cause, step }) =>
    make(
      "li",
      { "data-key": title, "data-level": level },
      make("b", {}, title),
      make("span", {}, cause),
      make("span", { class: "step" }, ...withCode(`Next: ${step}`)),
    );
  $("problems").closest(".card").hidden = problems.length === 0;
  update($("problems"), problems.map(item));
}

let isRunning = false;

/** Follows the node, until it asks for a token. */
async function run() {
  if (isRunning) return;
  isRunning = true;
  for (;;) {
    try {
      if (isStatic) return show(await read("api/state"));
      await follow(show);
    } catch (error) {
      if (error instanceof Locked) return lock(error.message);
      markStale(error.message);
    }
    recent.length = 0;
    await new Promise((done) => setTimeout(done, RETRY_MS));
  }
}

function lock(reason) {
  isRunning = false;
  clearStale();
  $("main").hidden = true;
  $("login").hidden = false;
  $("quorum").dataset.quorum = "unknown";
  $("quorum").textContent = "locked";
  for (const id of ["leader", "term", "updated"]) $(id).textContent = "–";
  $("login-said").textContent = reason;
  $("token").focus();
}

function onSubmit(id, handle) {
  $(id).addEventListener("submit", (event) => {
    event.preventDefault();
    handle();
  });
}

onSubmit("login", () => {
  try {
    unlock($("token").value);
    run();
  } catch (error) {
    $("login-said").textContent = error.message;
  }
});
onSubmit("search", () => sessionSearch.run());
onSubmit("channel-search", () => channelSearch.run());
onSubmit("log", () => runAction("Setting the log level", "log", { level: $("level").value }));

$("key").addEventListener("input", () => roomSearch.run());
$("read-named").addEventListener("click", () => showContent($("channel").value.trim()));
$("rooms-of-named").addEventListener("click", () => ($("uid").value ? showUser($("uid").value) : $("uid").focus()));

document.addEventListener("click", async (event) => {
  const button = event.target.closest("button");
  const { read: channel, showRoom: room, showUser: uid, action, about } = button?.dataset ?? {};
  if (channel) showContent(channel);
  if (room) showRoom(JSON.parse(room));
  if (uid) showUser(uid);
  if (action) await confirmAndRun(button.textContent, action, JSON.parse(about));
  if (action === "kick") sessionSearch.run();
});

run();
