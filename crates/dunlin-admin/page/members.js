// The dialog that leads from a room to its host and members, and from a user to their rooms.

import { read } from "./feed.js";
import { fill, roomLink, userLink } from "./tables.js";
import { make, name } from "./update.js";

/**
 * @typedef {{session: string, uid: string | null, gate: string | null, is_connected: boolean, is_spectator: boolean}} Member
 * @typedef {{service: string, key: string, is_connected: boolean}} UserRoom
 * @typedef {{rows: unknown[][], empty: string, note?: string}} View
 */

const $ = (/** @type {string} */ id) => /** @type {HTMLElement} */ (document.getElementById(id));
const dialog = /** @type {HTMLDialogElement} */ ($("seats"));

/** Counts the requests, so that a late response is not shown under another title. */
let requests = 0;

/** @param {{service: string, key: string}} room */
export function showRoom({ service, key }) {
  show(`Room ${key} of ${service}`, ["user", "state", "gate", "session"], async () => {
    /** @type {Record<string, {count: number, members: Member[]}>} */
    const rosters = await read(`api/rooms/members?${new URLSearchParams({ service, key })}`);
    const [found] = Object.entries(rosters);
    if (!found) return { rows: [], empty: "the room is not open on any node with an admin port" };

    const [host, { count, members }] = found;
    const rows = members.map(({ session, uid, gate, is_connected: isConnected, is_spectator: isSpectator }) => [
      uid === null ? "not logged in" : userLink(uid),
      stateOf(isConnected, isSpectator ? ", spectator" : ""),
      name(gate ?? host),
      session,
    ]);
    const limit = members.length < count ? ` These are the first ${members.length} of ${count} sessions.` : "";
    return { rows, empty: "the room is empty", note: `Host: ${host}.${limit}` };
  });
}

/** @param {string} uid */
export function showUser(uid) {
  show(`Rooms of ${uid}`, ["key", "service", "state"], async () => {
    /** @type {UserRoom[]} */
    const rooms = await read(`api/rooms/of-user?${new URLSearchParams({ uid })}`);
    const rows = rooms.map(({ service, key, is_connected: isConnected }) => [roomLink(service, key), name(service), stateOf(isConnected)]);
    return { rows, empty: "this user has no seat in any room" };
  });
}

/** @param {boolean} isConnected */
function stateOf(isConnected, suffix = "") {
  return make("span", { class: "state", "data-state": isConnected ? "up" : "draining" }, (isConnected ? "connected" : "away") + suffix);
}

/** @param {string} title @param {string[]} heads @param {() => Promise<View>} load */
async function show(title, heads, load) {
  const request = ++requests;
  const draw = (/** @type {View} */ { rows, empty, note = "" }) => {
    fill($("members"), heads, rows.map((cells) => ({ cells })), empty);
    $("members-note").textContent = note;
  };
  $("seats-name").textContent = title;
  $("seats-refresh").onclick = () => show(title, heads, load);
  draw({ rows: [], empty: "reading" });
  if (!dialog.open) dialog.showModal();

  const view = await load().then(
    (found) => ({ ...found, note: `${found.note ?? ""} As of ${new Date().toLocaleTimeString()}.` }),
    (error) => ({ rows: [], empty: "cannot read the list", note: error.message }),
  );
  if (request === requests) draw(view);
}
