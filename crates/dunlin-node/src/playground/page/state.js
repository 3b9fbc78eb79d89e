// state.js: the area State, with the synchronized value of each client side by side.
import { hasChildren } from "./api.js";
import { byId, empty, make, muted, tag, update } from "./dom.js";

/**
 * @typedef {{ service: string, key: string, is_live: boolean, value: Record<string, any>, bytes_per_second: Record<string, number> }} Replica
 * @typedef {{ client: number, rooms: Replica[] }} Column
 */

/** A list of up to this length stays on one line. */
const SHORT_LEN_MAX = 40;
const [LINES_MAX, LINE_LEN_MAX] = [100, 2000];

/** Clients get a change at slightly different times, so a part counts as different only after this many views in a row. */
const VIEWS_MIN = 4;

/** @type {Map<string, number>} For each part of a room, the number of views in a row in which it was different. */
let differences = new Map();
/** @type {Set<string>} The parts that have been different. They come first, and stay there. */
let different = new Set();

/** @type {(room: Replica, part: string) => string} */
const idOf = ({ service, key }, part) => JSON.stringify([service, key, part]);

/** @param {import("./api.js").View} view */
export function showState({ content, clients }) {
  const current = clients.filter(({ state, is_network_lost, is_stalled }) => state.status === "connected" && !is_network_lost && !is_stalled);
  const columns = /** @type {Column[]} */ (content).map(({ client, rooms }) => {
    // The state of a client that receives nothing is frozen, so it says nothing about the others'.
    const isCurrent = current.some(({ id }) => id === client);
    return { client, rooms: rooms.map((room) => ({ ...room, is_live: room.is_live && isCurrent })) };
  });
  countDifferences(columns.flatMap(({ rooms }) => rooms));
  const sides = columns.map(({ client, rooms }) => {
    const name = clients.find(({ id }) => id === client)?.name ?? "";
    return make("section", { class: "side", "data-key": client, "data-name": name }, ...rooms.flatMap((room) => replica(name, room)));
  });
  const none = empty("p", "No state", "Send a call that enters a room with synchronized parts as “sync”. The value that each client has appears here.");
  update(byId("replicas"), [sides.length ? make("div", { class: "sides" }, ...sides) : none]);
}

/** @param {Replica[]} rooms */
function countDifferences(rooms) {
  /** @type {Map<string, Set<string>>} */
  const values = new Map();
  for (const room of rooms.filter(({ is_live }) => is_live)) {
    for (const [part, value] of Object.entries(room.value)) {
      values.set(idOf(room, part), (values.get(idOf(room, part)) ?? new Set()).add(JSON.stringify(value)));
    }
  }
  differences = new Map([...values].map(([id, texts]) => [id, texts.size > 1 ? (differences.get(id) ?? 0) + 1 : 0]));
  different = new Set([...differences].filter(([id, views]) => views >= VIEWS_MIN || different.has(id)).map(([id]) => id));
}

/**
 * @param {string} name
 * @param {Replica} room
 */
function replica(name, room) {
  const isPrivate = (/** @type {string} */ part) => Number(different.has(idOf(room, part)));
  const names = Object.keys(room.value).sort((one, other) => isPrivate(other) - isPrivate(one));
  const parts = names.flatMap((part) => {
    const differs = room.is_live && (differences.get(idOf(room, part)) ?? 0) >= VIEWS_MIN;
    const rows = lines(room.value[part]);
    const attributes = { "data-part": part, "data-differs": differs ? "" : null, class: rows.length > 4 ? "long" : null, tabindex: 0 };
    return [
      make("h4", {}, part, differs ? tag("other", "differs") : "", muted(rate(room.bytes_per_second[part] ?? 0))),
      make("pre", attributes, ...rows),
    ];
  });
  return [make("h3", {}, name, make("code", {}, `${room.service} ${room.key}`), room.is_live ? "" : tag("warn", "out of date")), ...parts];
}

/** @type {(bytes: number) => string} */
const rate = (bytes) => (bytes < 1000 ? `${bytes} B/s` : `${(bytes / 1000).toFixed(1)} kB/s`);

/**
 * A part with a line for each of its fields or items.
 * @param {unknown} value
 */
function lines(value) {
  const line = (/** @type {string} */ key, /** @type {unknown} */ item) => make("span", {}, key && muted(`${key} `), inline(item).slice(0, LINE_LEN_MAX));
  const entries = hasChildren(value) ? Object.entries(value) : [];
  if (entries.length === 0 || (Array.isArray(value) && inline(value).length <= SHORT_LEN_MAX)) return [line("", value)];
  const more = entries.length > LINES_MAX ? [muted(`${entries.length - LINES_MAX} more`)] : [];
  return [...entries.slice(0, LINES_MAX).map(([key, item]) => line(key, item)), ...more];
}

/**
 * Like JSON, but shorter: keys have no quotes, and fractions are rounded to about four digits.
 * @param {unknown} value
 * @returns {string}
 */
function inline(value) {
  if (typeof value === "number") return String(Math.abs(value) < 1000 ? Number(value.toPrecision(4)) : Math.round(value));
  if (!hasChildren(value)) return JSON.stringify(value);
  if (Array.isArray(value)) return `[${value.map(inline).join(", ")}]`;
  return `{${Object.entries(value).map(([key, item]) => `${key}: ${inline(item)}`).join(", ")}}`;
}
