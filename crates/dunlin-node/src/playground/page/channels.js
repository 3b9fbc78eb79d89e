// channels.js: the area Channels: subscribe, publish and read the history; the users and items that each client has, side by side.
import { act, callAs, failure } from "./api.js";
import { selectedClients } from "./clients.js";
import { byId, empty, make, muted, readJson, showOutcomes, tag, update } from "./dom.js";

/**
 * @typedef {{ is_live: boolean, items: { position: string, event: string, body: string }[] }} Subscription
 * @typedef {import("./state.js").Column & { channels: Record<string, Subscription> }} Column
 */

const form = byId("channel-form", HTMLFormElement);

/** @param {import("./api.js").Project} project */
export function offerChannels({ namespaces, types }) {
  const [namespace] = [...namespaces, ...Object.keys(types.channels ?? {})];
  if (namespace) form.channel.value ||= `${namespace}:pond`;
}

/** @param {import("./api.js").View} view */
export function showChannels({ content, clients, nodes }) {
  byId("publish").hidden = nodes.length === 0;
  const sides = /** @type {Column[]} */ (content).map(({ client, rooms, channels }) => {
    const name = clients.find(({ id }) => id === client)?.name ?? "";
    const blocks = Object.entries(channels).flatMap(([channel, { is_live, items }]) => [
      make("h3", {}, name, make("code", {}, channel), is_live ? "" : tag("warn", "not subscribed")),
      ...presence(rooms.find(({ service, key }) => `${service}:${key}` === `$channel:${channel}`)?.value),
      make("h4", {}, "items", muted(items.length ? "newest first" : "none")),
      make("ol", {}, ...items.toReversed().map(item)),
    ]);
    return make("section", { class: "side", "data-key": client, "data-name": name }, ...blocks);
  });
  const none = empty("p", "No subscriptions", "The users and items that each subscribed client has appear here.");
  update(byId("subscriptions"), [sides.length ? make("div", { class: "sides" }, ...sides) : none]);
}

/** @param {Record<string, any>} [parts] */
function presence(parts) {
  if (!parts?.members) return [];
  const users = Object.entries(parts.members).map(([uid, info]) => Object.assign(tag("good", uid), { title: JSON.stringify(info) }));
  return [make("h4", {}, "presence", muted(String(parts.count))), make("p", { class: "users" }, ...users)];
}

/** @param {Subscription["items"][number]} item */
function item({ position, event, body }) {
  return make("li", { title: position }, make("code", {}, muted(`${position.split("-")[0]} `), make("b", {}, event), ` ${body}`));
}

/**
 * @param {string} action
 * @returns {Promise<import("./api.js").Outcome[]>}
 */
async function run(action) {
  const [channel, event] = [form.channel.value.trim(), form.event.value];
  if (action === "subscribe") return callAs(selectedClients(), { mode: action, route: channel });
  const [namespace, key] = channel.split(/:(.*)/);
  const call = (/** @type {object} */ fields) => ({ mode: "request", route: `$channel:${namespace}.${action}`, body: JSON.stringify({ key, ...fields }) });
  if (action === "history") return callAs(selectedClients().slice(0, 1), call({ limit: 20 }));
  const body = readJson(form.body);
  if (body === undefined) return [];
  if (action === "send" || action === "pass") return callAs(selectedClients(), call({ event, body }));
  return act("publish", { channel, event, body: JSON.stringify(body) }).then(() => [], failure);
}

form.addEventListener("submit", (event) => {
  event.preventDefault();
  const pending = run(event.submitter?.getAttribute("value") ?? "subscribe");
  showOutcomes(byId("channel-results"), pending.then((outcomes) => outcomes.filter(({ text }) => text)));
});
