// game.js: connects the page with two rooms, the pond and the lobby. `sync` keeps their values up to date, also through lost connections and restarts.
import { connect } from "./dunlin.js";
import { Motion, between } from "./motion.js";
import { SIZE, Scene } from "./scene.js";
import { sync } from "./sync.js";

/**
 * The parts of `Pond` and `Lobby` in src/main.rs.
 * @import { Point } from "./motion.js"
 * @import { Synced } from "./sync.js"
 * @typedef {{ name: string, at: Point, points: number, wins: number, is_away: boolean }} Duck
 * @typedef {{ at: Point, mother: string | null }} Duckling
 * @typedef {{ ducks: Record<string, Duck>, ducklings: Record<string, Duckling>, me: { duck: Duck, nest: Point, goal: Point } }} Pond
 * @typedef {{ ponds: Record<string, number> }} Lobby
 */

/** @typedef {{ row: HTMLElement, color: string }} Player a row of the scores, and the name of a CSS variable */

const SEATS = 6;
/** The distance from the edge at which a whole duck is still visible. */
const SHORE = 30;
const NAMES = ["Teal", "Eider", "Wigeon", "Pintail", "Smew", "Scoter", "Gadwall", "Mallard"];
const PLACES = ["willow", "reed", "lily", "alder", "heron", "otter", "moss", "mill"];
const STATES = { joining: "connecting", live: "connected", returning: "reconnecting", ended: "not playing" };
/** @type {Record<string, Point>} */
const KEYS = { ArrowLeft: [-1, 0], KeyA: [-1, 0], ArrowRight: [1, 0], KeyD: [1, 0], ArrowUp: [0, -1], KeyW: [0, -1], ArrowDown: [0, 1], KeyS: [0, 1] };

/** @param {string} selector @param {ParentNode} [parent] */
const $ = (selector, parent = document) => /** @type {HTMLElement} */ (parent.querySelector(selector));
/** @param {string} selector */
const field = (selector) => /** @type {HTMLInputElement} */ ($(selector));
/** @param {string} selector of a template */
const newRow = (selector) => /** @type {HTMLElement} */ ($("li", /** @type {HTMLTemplateElement} */ ($(selector)).content).cloneNode(true));
/** @param {string[]} words */
const invent = (words) => `${words[Math.floor(Math.random() * words.length)]} ${Math.floor(10 + Math.random() * 90)}`;
/** @param {string} key */
const linkTo = (key) => `#${new URLSearchParams({ pond: key })}`;
const pondKey = () => new URLSearchParams(location.hash.slice(1)).get("pond") || "meadow";

let name = sessionStorage.getItem("name") ?? invent(NAMES);
/** The ID of this player's duck. */
let you = "";
/** Where this player wants to swim. @type {Point | null} */
let goal = null;
/** @type {Motion<Pond>} */
let motion = new Motion();
/** By the ID of the duck. @type {Map<string, Player>} */
const players = new Map();
const scene = new Scene(/** @type {HTMLCanvasElement} */ ($("canvas")));

// `user` is for a login on the server. With `store` the session outlives a reload of the page.
const client = connect("./", { user: () => ({ name }), reconnect: { maxDelay: 2000 }, resume: true, store: sessionStorage });
client.on("error", (error) => error.code === "listener" && console.error(error.cause));

// The pond

let pond = enter();

/** Enters the pond that the address names. The session leaves its previous one. */
function enter() {
  const key = pondKey();
  motion = new Motion();
  players.clear();
  $("#ducks").replaceChildren();
  $("#pond-name").textContent = key;
  field("#name").value = name;
  field("#link").value = new URL(linkTo(key), location.href).href;
  $("#second").setAttribute("href", linkTo(key));
  sessionStorage.setItem("name", name);

  /** @type {Synced<Pond>} */
  const room = sync(client, "Pond.join", { pond: key, name }, { entered: (id) => (you = id) });
  room.subscribe((value) => value && motion.add(room.time ?? 0, value));
  room.each((value) => value.ducks, { added: addDuck, changed: changeDuck, removed: removeDuck });
  room.each((value) => value.ducklings, { removed: ({ at, mother }) => scene.splash(at, mother === you) });
  room.watchStatus(({ state, reason, error }) => {
    $("#connection").dataset.state = state;
    $("#state").textContent = STATES[state];
    $("#pond").classList.toggle("stale", state !== "live");
    if (error?.details?.reason === "full") $("#notice").textContent = "This pond is full. Choose another, or open a new one.";
    else if (state === "ended") $("#notice").textContent = `You are not in this pond: ${error?.message ?? reason}`;
    else $("#notice").textContent = error?.message ?? (state === "returning" ? "The pond is out of reach. Reconnecting…" : "");
  });
  return room;
}

function enterAgain() {
  pond.close();
  pond = enter();
  for (const [key, count] of Object.entries(lobby.value?.ponds ?? {})) showPond(count, key);
}

/** @param {Duck} duck @param {string} id */
function addDuck(duck, id) {
  const taken = [...players.values()].map(({ color }) => color);
  const free = Array.from({ length: SEATS }, (_, seat) => `--duck-${seat}`).find((color) => !taken.includes(color));
  // Only the IDs of sessions are numbers.
  const [row, color] = [newRow("#duck-row"), (/^\d+$/.test(id) && free) || "--bot"];
  row.style.setProperty("--tone", `var(${color})`);
  players.set(id, { row, color });
  $("#ducks").append(row);
  showDuck(duck, id);
}

/** @param {Duck} duck @param {string} id @param {Duck} before */
function changeDuck(duck, id, before) {
  showDuck(duck, id);
  if (duck.wins <= before.wins) return;
  $("#winner").textContent = id === you ? "You win the round!" : `${duck.name} wins the round`;
  setTimeout(() => ($("#winner").textContent = ""), 2500);
}

/** @param {Duck} _duck @param {string} id */
function removeDuck(_duck, id) {
  players.get(id)?.row.remove();
  players.delete(id);
}

/** @param {Duck} duck @param {string} id */
function showDuck(duck, id) {
  const { row, color } = /** @type {Player} */ (players.get(id));
  row.className = id === you ? "you" : color === "--bot" ? "bot" : duck.is_away ? "away" : "";
  row.style.order = String(-duck.points);
  const texts = { name: duck.name, mark: row.className, wins: duck.wins > 0 ? `★ ${duck.wins}` : "", tally: String(duck.points) };
  for (const [part, text] of Object.entries(texts)) {
    if ($(`.${part}`, row).textContent !== text) $(`.${part}`, row).textContent = text;
  }
  /** @type {HTMLProgressElement} */ ($("progress", row)).value = duck.points;
}

requestAnimationFrame(function draw() {
  requestAnimationFrame(draw);
  const moment = motion.now();
  if (!moment) return scene.clear();
  const { before, after, share } = moment;
  const ducks = between(before.ducks, after.ducks, share).map((duck) => ({ ...duck, color: players.get(duck.id)?.color ?? "--bot" }));
  scene.draw({ ducks, ducklings: between(before.ducklings, after.ducklings, share), nest: before.me.nest, you });
});

// Steering

/** @type {Set<string>} */
const held = new Set();

for (const type of /** @type {const} */ (["pointerdown", "pointermove"])) {
  $("canvas").addEventListener(type, (event) => (goal = scene.fromScreen([event.offsetX, event.offsetY])));
}
addEventListener("keydown", (event) => {
  if (!(event.code in KEYS) || event.target instanceof HTMLInputElement || event.ctrlKey || event.metaKey || event.altKey) return;
  event.preventDefault();
  held.add(event.code);
});
addEventListener("keyup", (event) => {
  if (!held.has(event.code)) return;
  // After the last key the duck glides a little.
  steerByKeys(30);
  held.delete(event.code);
});
addEventListener("blur", () => held.clear());

/** Puts the goal ahead of the duck. @param {number} distance */
function steerByKeys(distance) {
  if (!pond.value) return;
  const [x, y] = pond.value.me.duck.at;
  const [right, down] = scene.turn([...held].reduce(([sumX, sumY], key) => [sumX + KEYS[key][0], sumY + KEYS[key][1]], /** @type {Point} */ ([0, 0])));
  goal = [x + Math.sign(right) * distance, y + Math.sign(down) * distance];
}

// `me.goal` is the last input that the room has applied. The page sends its goal until the two are equal, so a lost input needs no other care.
setInterval(() => {
  if (held.size > 0) steerByKeys(100);
  const wanted = goal?.map((value, axis) => Math.round(Math.min(Math.max(value, SHORE), SIZE[axis] - SHORE)));
  if (wanted && pond.isLive && String(wanted) !== String(pond.value?.me.goal)) client.notify("Pond.steer", wanted);
}, 50);

// The lobby

/** @type {Synced<Lobby>} */
const lobby = sync(client, "Lobby.enter", "all");
/** @type {Map<string, HTMLElement>} */
const pondRows = new Map();

lobby.each((value) => value.ponds, {
  added(count, key) {
    pondRows.set(key, $("#ponds").appendChild(newRow("#pond-row")));
    showPond(count, key);
  },
  changed: showPond,
  removed(_count, key) {
    pondRows.get(key)?.remove();
    pondRows.delete(key);
  },
});

/** @param {number} count of players @param {string} key */
function showPond(count, key) {
  const row = /** @type {HTMLElement} */ (pondRows.get(key));
  $(".name", row).textContent = key;
  $(".seats", row).textContent = count < SEATS ? `${count} of ${SEATS}` : "full";
  $("a", row).setAttribute("href", linkTo(key));
  $("a", row).setAttribute("aria-current", String(key === pondKey()));
  row.classList.toggle("full", count >= SEATS);
}

addEventListener("hashchange", enterAgain);
$("#new-pond").addEventListener("click", () => (location.hash = linkTo(invent(PLACES))));
$("#rename").addEventListener("submit", (event) => {
  event.preventDefault();
  name = field("#name").value.trim();
  field("#name").blur();
  enterAgain();
});
$("#invite").addEventListener("submit", async (event) => {
  event.preventDefault();
  field("#link").select();
  // Only pages from HTTPS or from this machine have a clipboard. On others the link stays selected.
  if (!navigator.clipboard) return;
  await navigator.clipboard.writeText(field("#link").value);
  field("#link").blur();
  $("#copy").textContent = "Copied";
  setTimeout(() => ($("#copy").textContent = "Copy"), 1500);
});
setInterval(() => ($("#rtt").textContent = client.rtt === null ? "" : `${Math.round(client.rtt)} ms`), 1000);

// A server that starts with an edited page may have other types, too. Then this page replaces itself.
const FILES = ["./", "./game.css", "./game.js", "./motion.js", "./scene.js"];
const readPage = () => Promise.all(FILES.map(async (file) => (await fetch(file)).text())).then(String, () => null);
const loaded = readPage();
client.on("reconnect", async () => {
  const served = await readPage();
  if (served !== null && served !== (await loaded)) location.reload();
});
