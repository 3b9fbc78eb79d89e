// The tables of rooms that keep failing, and of the Node processes that run rooms.

import { percent, short } from "./figures.js";
import { button, fill, roomLink } from "./tables.js";
import { make, name } from "./update.js";

/**
 * @typedef {{service: string, key: string, condition: string, strikes: number, cause: string}} FailingRoom
 * @typedef {{name: string, status: {failing_rooms: FailingRoom[]} | null}} Node
 */

const PROCESS = "dunlin_script_process";
const MEBIBYTE = 1 << 20;

/** Every host reports all strikes, so this keeps one report of each room. @param {Node[]} nodes */
export function failingRoomsOf(nodes) {
  const reports = nodes.flatMap(({ name: node, status }) => (status?.failing_rooms ?? []).map((room) => ({ node, ...room })));
  const byId = new Map(reports.map((room) => [[room.service, room.key, room.condition].join("\n"), room]));
  return [...byId].map(([id, room]) => ({ id, ...room })).sort((one, other) => one.id.localeCompare(other.id));
}

/** @param {HTMLTableElement} table @param {{nodes: Node[]}} state */
export function failingRooms(table, { nodes }) {
  const rows = failingRoomsOf(nodes).map(({ id, node, service, key, condition, strikes, cause }) => {
    const actions = make("span", { class: "row" });
    if (condition === "parked") actions.append(button("Release", "release", { node, service, key }), button("Delete", "end", { node, service, key }));

    const cells = [
      condition === "parked" ? make("span", { class: "strong name", title: key }, key) : roomLink(service, key),
      name(service),
      make("span", { class: "state", "data-state": condition === "struck" ? "draining" : "failed" }, condition),
      String(strikes),
      make("span", { class: "cause" }, cause),
      actions,
    ];
    return { attributes: { "data-key": id, "data-room": key, "data-condition": condition }, cells };
  });

  table.closest(".card")?.toggleAttribute("hidden", rows.length === 0);
  fill(table, ["key", "service", "condition", ["strikes", "dunlin_room_strikes_total"], "cause", ""], rows, "no failing rooms");
}

/**
 * @param {HTMLTableElement} table
 * @param {import("./figures.js").Figures} now
 * @param {import("./figures.js").Figures | undefined} before
 */
export function processes(table, now, before) {
  const nodes = now.of(`${PROCESS}_up`).map((/** @type {{labels: {node: string}}} */ { labels }) => labels.node);
  const rows = nodes.sort().map((/** @type {string} */ node) => {
    const figure = (/** @type {string} */ suffix) => now.sum(`${PROCESS}_${suffix}`, { node }) ?? 0;
    const isUp = figure("up") > 0;

    const cells = [
      make("span", { class: "strong name", title: node }, node),
      make("span", { class: "state", "data-state": isUp ? "up" : "failed" }, isUp ? "running" : "restarting"),
      `${Math.round(figure("resident_bytes") / MEBIBYTE)} MiB`,
      percent(figure("heap_bytes") / (figure("heap_limit_bytes") || 1)),
      short(figure("failures_total")),
      short(figure("replacements_total")),
      short(now.sum("dunlin_script_errors_total", { node }) ?? 0),
      short(now.rate(before, "dunlin_script_errors_total", { node })),
    ];
    return { attributes: { "data-key": node, "data-node": node }, cells };
  });

  table.closest(".card")?.toggleAttribute("hidden", rows.length === 0);
  const heads = [
    "node",
    "state",
    ["memory", `${PROCESS}_resident_bytes`],
    ["heap used", `${PROCESS}_heap_bytes`],
    ["failures", `${PROCESS}_failures_total`],
    ["replacements", `${PROCESS}_replacements_total`],
    ["errors", "dunlin_script_errors_total"],
    ["errors /s", "dunlin_script_errors_total"],
  ];
  fill(table, heads, rows, "no rooms run on Node");
}
