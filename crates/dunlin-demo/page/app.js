// app.js: the page of the demo. It connects to a gate, and to another one when that is down, draws the pond and the
// cluster, and sends the requests of the buttons. `?static=1` draws without animation.
import { connect } from "./dunlin.js";
import { Graph, leaderText, showButtons, showCounters, showEvents } from "./cluster.js";
import { Gates } from "./gates.js";
import { Mine, School } from "./school.js";
import { showSource } from "./source.js";
import { sync } from "./sync.js";
import { Water } from "./water.js";

const $ = (id) => document.getElementById(id);
const asked = new URLSearchParams(location.search);
const isStatic = asked.get("static") === "1";
const reducedMotion = matchMedia("(prefers-reduced-motion: reduce)");

const SWIM_EVERY = 60;
const PING_EVERY = 2_000;
/** Time without a connection, or without the pond, after which the page shows that. */
const LOST_AFTER = 400;
const ROUTES = { "kill-leader": "Lab.kill_leader", drain: "Lab.drain", "slow-client": "Lab.slow_client" };

const mine = new Mine();
const water = new Water($("water"), { still: isStatic || reducedMotion.matches });
const graph = new Graph($("graph"), toggleLink);
let gates = null;
let client = null;
/** The synchronized state of the room: `tadpoles`, `mine` and `host`. */
let pond = null;
let school = new School();
let lostTimer = 0;
let staleTimer = 0;
let last = null;
let refused = [];

document.documentElement.classList.toggle("static", isStatic);
// For tests: the last snapshot of the cluster, and the pond as it is drawn.
window.__state = null;
window.__pond = () => ({
  mine: { ...mine, key: pond?.value?.mine },
  host: pond?.isLive ? pond.value.host : null,
  tadpoles: Object.fromEntries(school.tadpoles),
});

// ---- The connection.

/** Connects to one of the gates, and to another one when that is lost. The session continues there, with its tadpole. */
async function run() {
  const store = openStore();
  const [known, home] = [await ports(), Number(store?.getItem("dunlin-port"))];
  // A page that was loaded again returns to its gate.
  gates = known.includes(home) ? new Gates(known, home) : new Gates(known, Number(location.port), tabNumber());
  const scheme = location.protocol === "https:" ? "wss" : "ws";
  client = connect(`${scheme}://${location.hostname}/`, {
    connectTimeout: 3_000,
    reconnect: { minDelay: 150, maxDelay: 2_000 },
    store: store ?? undefined,
    // Selects the gate of each connection, as a load balancer would.
    WebSocket: function GateSocket() {
      return new WebSocket(`${scheme}://${location.hostname}:${gates.port}/`);
    },
  });
  client.on("onCluster", show);
  client.on("state", ({ state, resume }) => {
    if (state === "connected") arrive(resume, store);
    else if (state === "dropped") leave();
    // An operator has kicked this page on the cluster page.
    else if (state === "closed") setTimeout(run, 1_000);
  });
  enterPond();
}

/** Enters the pond. `sync` keeps its state current through lost connections, moves of the room and crashes. */
function enterPond() {
  school = new School();
  // A crash may take the pond with it, and each tadpole then brings its own position to the next one.
  pond = sync(client, "Pond.enter", { pond: "pond", get at() { return mine.spot; } }, { startsOver: true });
  pond.each(({ tadpoles }) => tadpoles, {
    added: (tadpole, key) => Number(key) === pond.value.mine || school.handleAdded(key, tadpole),
    changed: (tadpole, key) => school.handleChanged(key, tadpole, pond.time),
    removed: (_, key) => school.handleRemoved(key),
  });
  pond.watch(({ tadpoles }) => tadpoles, () => school.handleTime(pond.time));
  pond.watch((parts) => parts.mine, (key, before) => before === undefined && mine.place(pond.value.tadpoles[key]));
  pond.watch(({ host }) => host, (host) => graph.showHost(host));
  pond.watchStatus(({ state }) => {
    clearTimeout(staleTimer);
    if (state === "live") showStale(false);
    else if (state !== "joining") staleTimer = setTimeout(showStale, LOST_AFTER, true);
  });
}

/** Storage for the session of this tab. Some browsers have none in private windows. */
function openStore() {
  try {
    return sessionStorage;
  } catch {
    return null;
  }
}

async function arrive(resume, store) {
  clearTimeout(lostTimer);
  lostTimer = 0;
  const { port } = gates;
  try {
    store?.setItem("dunlin-port", port);
    const snapshot = await client.request("Lab.watch", {}, { timeout: 3_000 });
    mine.node = snapshot.nodes.find((node) => node.port === port)?.name ?? null;
    const isSame = resume && resume.outcome !== "new";
    showYou("connected", `connected to ${mine.node}${isSame ? ", same session" : ""}`);
    show(snapshot);
  } catch (error) {
    console.debug(`lost the gate at port ${port}: ${error.message}`);
  }
}

function leave() {
  gates.handleLost();
  // The next gate usually has the session within some milliseconds.
  lostTimer ||= setTimeout(() => {
    mine.node = null;
    showYou("connecting", "connecting to another node");
    if (last) showButtons(document, last, false);
  }, LOST_AFTER);
}

async function ports() {
  const answer = await fetch("./gates.json");
  return (await answer.json()).ports;
}

/** Counts the tabs of this browser, so that they connect to different nodes. `?tab=1` sets the number. */
function tabNumber() {
  if (asked.has("tab")) return Number(asked.get("tab")) || 0;
  try {
    const number = Number(localStorage.getItem("dunlin-tab") ?? 0) || 0;
    localStorage.setItem("dunlin-tab", String((number + 1) % 3_000));
    return number;
  } catch {
    return Math.floor(Math.random() * 3);
  }
}

// Only the latest position counts, so the next one waits for the response. Errors mean that the pond is out
// of reach, which the page shows.
let swimming = null;
setInterval(() => {
  // A page that was loaded again first needs the position of its tadpole.
  if (!pond?.isLive) return;
  swimming ??= client.request("Pond.swim", mine.spot).catch(() => {}).finally(() => (swimming = null));
}, SWIM_EVERY);
setInterval(async () => {
  try {
    const rtt = await client?.ping({ timeout: PING_EVERY });
    if (rtt !== undefined) $("you-rtt").textContent = `${rtt < 10 ? rtt.toFixed(1) : Math.round(rtt)} ms`;
  } catch {
    // There is no connection at this moment.
  }
}, PING_EVERY);

// ---- Display.

function show(snapshot) {
  last = snapshot;
  window.__state = { ...snapshot, me: mine.node };
  graph.show(snapshot);
  showCounters(document, snapshot.counters);
  refused = refused.filter(({ at_ms }) => snapshot.now_ms - at_ms < 10_000);
  showEvents($("events"), snapshot.events, refused);
  $("restart").dataset.node = mine.node ?? "";
  showButtons(document, snapshot, mine.node !== null);
  $("leader").textContent = leaderText(snapshot);
  $("leader").dataset.leader = snapshot.leader ?? "";
  $("leader").dataset.term = snapshot.term;
  showAdmin(snapshot.admin_port);
  // A reload requests the page from the node that served it, even if the session has moved to another.
  $("reload-hint").hidden = snapshot.nodes.some(({ port, phase }) => port === Number(location.port) && phase !== "up");
  if (isStatic) draw();
}

/** @param {boolean} isStale Whether this page cannot reach the pond. */
function showStale(isStale) {
  school.isStale = isStale;
  graph.showHost(isStale ? null : pond.value.host);
  $("notice").hidden = !isStale;
}

/** Shows the link to the cluster page, which only works on the machine of the demo. */
function showAdmin(port) {
  const isHere = ["localhost", "127.0.0.1", "[::1]"].includes(location.hostname);
  $("admin").hidden = !(port && isHere);
  $("admin").href = `http://127.0.0.1:${port}/admin/`;
}

function showYou(state, text) {
  $("you").dataset.state = state;
  $("you").dataset.node = mine.node ?? "";
  $("you-text").textContent = text;
  if (state !== "connected") $("you-rtt").textContent = "";
}

function draw(seconds = 0) {
  if (isStatic) school.settle();
  water.draw(school, mine, seconds);
}

let before = performance.now();
function animate(now) {
  // The step is limited after a pause, such as that of a hidden tab. The first frame may have an earlier time than `before`.
  const seconds = Math.min(Math.max(0, now - before) / 1000, 0.1);
  before = now;
  school.swim(seconds);
  mine.swim(seconds);
  draw(now / 1000);
  requestAnimationFrame(animate);
}

new ResizeObserver(() => {
  water.resize();
  draw(before / 1000);
}).observe($("water"));
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => {
  water.readColors();
  draw(before / 1000);
});
if (!isStatic) requestAnimationFrame(animate);

$("legend").replaceChildren(
  ...["n1", "n2", "n3"].map((node) => {
    const name = document.createElement("span");
    name.textContent = node;
    name.dataset.color = node;
    return name;
  }),
);

// ---- Input.

$("water").addEventListener("pointermove", ({ offsetX, offsetY }) => {
  mine.follow(offsetX / $("water").clientWidth, offsetY / $("water").clientHeight);
  $("hint").hidden = true;
});
$("water").addEventListener("pointerdown", ({ pointerId }) => $("water").setPointerCapture(pointerId));

async function press(route, body = {}) {
  try {
    await client?.request(route, body, { timeout: 5_000 });
  } catch (error) {
    refuse(`${error.code}: ${error.message}`);
  }
}

/** Adds a line to this page's log only. @param {string} text */
function refuse(text) {
  refused.push({ at_ms: last?.now_ms ?? 0, text });
  if (last) showEvents($("events"), last.events, refused);
}

/** Only one link can be cut at a time, so a click on another one says which that is. */
function toggleLink(one, other) {
  const cut = last?.links.find(({ phase }) => phase === "cut");
  if (!cut) press("Lab.cut", { one, other });
  else if ([one, other].every((name) => name === cut.one || name === cut.other)) press("Lab.restore");
  else refuse(`restore the link between ${cut.one} and ${cut.other} before you cut another`);
}

/** The link to cut: that between the leader and the next node, which affects Raft most. */
function linkToCut() {
  const names = last?.nodes.map(({ name }) => name) ?? [];
  const at = Math.max(0, names.indexOf(last?.leader));
  return [names[at], names[(at + 1) % names.length]];
}

for (const button of document.querySelectorAll("[data-action]")) {
  button.disabled = true;
  button.addEventListener("click", () => {
    const { action, node } = button.dataset;
    if (action !== "cut-link") press(ROUTES[action], node ? { node } : {});
    else if (last?.under_way.includes(action)) press("Lab.restore");
    else toggleLink(...linkToCut());
  });
}

const tabs = [...document.querySelectorAll("[role=tab]")];
for (const tab of tabs) {
  tab.addEventListener("click", () => select(tab));
  tab.addEventListener("keydown", ({ key: pressed }) => {
    if (pressed !== "ArrowLeft" && pressed !== "ArrowRight") return;
    const other = tabs[(tabs.indexOf(tab) + 1) % tabs.length];
    select(other);
    other.focus();
  });
}

function select(chosen) {
  for (const tab of tabs) {
    const isChosen = tab === chosen;
    tab.setAttribute("aria-selected", isChosen);
    tab.tabIndex = isChosen ? 0 : -1;
    $(tab.getAttribute("aria-controls")).hidden = !isChosen;
  }
  if (chosen.id === "tab-source" && $("source-lines").childElementCount === 0) showSource($("source-lines"), "./pond.rs");
}

run();
