// The chat page: joins a room, and shows the lines and the users of its channel. It reports each line that has failed.
import { subscribe } from "./channels.js";
import { connect } from "./dunlin.js";
import { reloadWhenOutdated } from "./reload.js";

/** The version of the API that this file uses: `dunlin gen id --from api.json`. The nodes have it in `clients.api_versions`. */
const API = "df17fa1e";
/** Lines of the history that a newcomer gets, and lines that the page keeps. */
const [LAST, LINES_MAX] = [50, 500];

const [join, say, connection, lines, users, count, title] = ["join", "say", "connection", "lines", "users", "count", "room"].map((id) => document.getElementById(id));
// The session survives a lost connection and a deployment. A reloaded page logs in again.
const client = connect(`ws://${location.hostname}:3250/`, { api: API, reconnect: { maxDelay: 3000 } });
reloadWhenOutdated(client, API, import.meta.url);

/** The user's name, and the channel of the current room. */
let [me, channel] = [null, null];
/** Stops repeating `Chat.join`. */
let endStay = () => {};

client.on("onWhisper", ({ from, text }) => showLine(from, text, { label: `${from} whispers`, kind: "whisper" }));
client.on("state", showState);
// Errors without a connection are failed attempts to connect, which the client repeats.
client.on("error", (error) => client.state === "connected" && show(element("li", error.message, "failure")));

join.addEventListener("submit", (event) => {
  event.preventDefault();
  enter(Object.fromEntries(new FormData(join)));
});

const signOut = document.getElementById("sign-out");
signOut.addEventListener("click", () => {
  // This ends the session, and discards the calls that are still queued.
  client.close();
  sessionStorage.removeItem("chat");
  location.reload();
});

say.addEventListener("submit", (event) => {
  event.preventDefault();
  const text = say.elements.text.value;
  say.reset();
  lines.parentElement.scrollTop = 0;
  const [, to, rest] = text.match(/^@(\S+)\s+(.+)/) ?? [];
  // Unlike a notification, a request reports a failure.
  const sent = to
    ? client.request("Chat.whisper", { to, text: rest }).then(() => showLine(me, rest, { label: `to ${to}`, kind: "whisper" }))
    : client.request("Chat.say", text);
  sent.catch((error) => show(element("li", `"${text}" ${isDefinite(error) ? "was not sent" : "may be lost"}: ${error.message}`, "failure")));
});

/** Whether a request was rejected. After other errors, such as a timeout, it may have run. @param {{ code: number | string }} error */
function isDefinite({ code }) {
  return (code >= 400 && code < 500) || ["not_connected", "overflow", "too_long"].includes(code);
}

// A reloaded page returns to its room.
const stored = JSON.parse(sessionStorage.getItem("chat"));
if (stored) enter(stored);

/** Logs in and joins a room, and again whenever the client has a new session. @param {{ name: string, room: string }} wanted */
function enter(wanted) {
  endStay();
  endStay = client.stay("Chat.join", wanted, ({ room }) => {
    const name = `chat:${room}`;
    if (channel?.name !== name) showRoom(wanted.name, room);
    // The application rejects a new session's subscription until this call has succeeded.
    else if (channel.status.state === "ended") read(name, channel.position);
  });
}

/** @param {string} name of the user @param {string} room */
function showRoom(name, room) {
  me = name;
  signOut.hidden = false;
  sessionStorage.setItem("chat", JSON.stringify({ name, room }));
  // The session is logged in now, so only the room can change.
  Object.assign(join.elements.name, { value: name, readOnly: true });
  join.elements.room.value = title.textContent = room;
  lines.dataset.empty = "No lines yet. Say hello.";
  lines.replaceChildren();
  read(`chat:${room}`);
  say.firstElementChild.disabled = false;
  say.elements.text.focus();
}

/** Follows a channel. The handle fetches missed lines by itself. @param {string} name @param {string} [since] position of the last shown line */
function read(name, since) {
  channel?.close();
  channel = subscribe(client, name, { last: LAST, since });
  // A client may have sent any JSON as its text.
  channel.on("onLine", ({ from, text }, { position }) => typeof text === "string" && showLine(from, text, { position }));
  channel.on("reset", () => show(element("li", "Lines may be missing here.", "note")));
  channel.onErased(({ positions, all }) => {
    for (const row of lines.querySelectorAll("[data-position]")) if (all || positions.includes(row.dataset.position)) row.remove();
  });
  channel.watchStatus(showState);
  channel.presence().subscribe((presence) => {
    count.textContent = presence?.count ?? "";
    users.replaceChildren(...Object.entries(presence?.members ?? {}).map(([uid, info]) => userRow(uid, info.name)));
  });
}

function showState() {
  const { state = "live" } = channel?.status ?? {};
  let shown = { live: ["live", "connected"], joining: ["joining", "joining"], returning: ["returning", "catching up"], ended: ["ended", "not in the room"] }[state];
  if (client.state === "closed") shown = ["ended", "disconnected"];
  else if (client.state !== "connected") shown = ["returning", client.handshake ? "reconnecting" : "connecting"];
  [connection.dataset.state, connection.textContent] = shown;
  document.body.classList.toggle("stale", shown[0] !== "live");
}

/** @param {string} uid @param {string} name */
function userRow(uid, name) {
  const row = colored(element("li", "", uid === me ? "own" : ""), uid);
  row.dataset.initial = Array.from(name)[0];
  row.append(element("span", name));
  return row;
}

/** @param {string} from @param {string} text @param {{ position?: string, label?: string, kind?: string }} options */
function showLine(from, text, { position, label = from, kind = "" }) {
  // After a `reset` the last lines come again.
  if (position && lines.querySelector(`[data-position="${position}"]`)) return;
  // A position is the number of an item, and its time in microseconds.
  const time = new Date(position ? Number(position.split("-")[1]) / 1000 : Date.now()).toLocaleTimeString([], { timeStyle: "short" });
  const row = colored(element("li", "", `line ${kind} ${from === me ? "own" : ""}`), from);
  if (position) row.dataset.position = position;
  row.append(element("b", label), element("time", time), element("p", text));
  show(row);
}

/** @param {HTMLElement} row */
function show(row) {
  lines.append(row);
  if (lines.childElementCount > LINES_MAX) lines.firstElementChild.remove();
}

/** Gives a row the color of its user. @param {HTMLElement} row @param {string} uid */
function colored(row, uid) {
  row.style.setProperty("--tone", `var(--tone-${Array.from(uid).reduce((sum, letter) => sum + letter.codePointAt(0), 0) % 6})`);
  return row;
}

/** All text goes through `textContent`, so it cannot become HTML. @param {string} tag @param {string} textContent @param {string} [className] */
function element(tag, textContent, className = "") {
  return Object.assign(document.createElement(tag), { textContent, className });
}
