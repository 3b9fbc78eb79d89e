// The tables of the page. Texts are put in as text, never as HTML.

import { percent, short, span, time } from "./figures.js";
import { make, name, update } from "./update.js";

/** Fills a table. A head is a text, or a text and the metric that its column shows. */
export function fill(table, heads, rows, empty) {
  const head = (text) => {
    const [words, metric = null] = [text].flat();
    return make("th", { scope: "col", title: metric, class: metric ? "number" : null }, words);
  };
  const cell = (content, at) => {
    const isNumber = Array.isArray(heads[at]);
    return make("td", { class: isNumber ? "number" : null }, content ?? "–");
  };
  const lines = rows.map(({ attributes = {}, cells }) => make("tr", attributes, ...cells.map(cell)));
  if (!lines.length) lines.push(make("tr", {}, make("td", { colspan: heads.length, class: "quiet" }, empty)));
  update(table, [make("thead", {}, make("tr", {}, ...heads.map(head))), make("tbody", {}, ...lines)]);
}

/**
 * The namespace of a service of channels.
 * @param {string} service
 * @returns {string | undefined} `undefined` for other services.
 */
export const namespaceOf = (service) => /^\$channel:([^.]*)/.exec(service)?.[1];

export const button = (words, action, about) =>
  make("button", { type: "button", "data-key": action, "data-action": action, "data-about": JSON.stringify(about) }, words);

/** A room's key, as a button that shows its host and members. @param {string} service @param {string} key */
export const roomLink = (service, key) =>
  make("button", { type: "button", class: "link-button name", title: key, "data-show-room": JSON.stringify({ service, key }) }, key);

/** A user ID, as a button that shows the user's rooms. @param {string} uid */
export const userLink = (uid) => make("button", { type: "button", class: "link-button name", title: uid, "data-show-user": uid }, uid);

/** A button that shows the content of a channel. @param {string} channel */
const readButton = (channel) => make("span", { class: "row" }, make("button", { type: "button", "data-read": channel }, "Read"));

export function nodes(table, state, now, before) {
  const heads = [
    "node", "state", "roles", ["used", "dunlin_node_utilization"],
    ["sessions", "dunlin_sessions"], ["in /s", "dunlin_messages_in_total"], ["forwarded /s", "dunlin_forwarded_out_total"],
    ["p99 wait", "dunlin_call_wait_seconds"], ["expired", "dunlin_calls_expired_total"],
    ["too slow", "dunlin_slow_clients_total"], ["committed", "dunlin_raft_committed_index"], ["lag", "dunlin_raft_lag"],
    ["sync", "dunlin_raft_sync_seconds"], "version", "",
  ];
  const names = state.nodes.map(({ name }) => name);
  const isAmbiguous = (name) => names.indexOf(name) !== names.lastIndexOf(name);
  const rows = state.nodes.map((node) => {
    const of = { node: node.name };
    const condition = conditionOf(node);
    const committed = now.sum("dunlin_raft_committed_index", of);
    const lag = now.sum("dunlin_raft_lag", of);
    const cells = [
      make("span", { class: "strong name", title: `${node.name}\n${node.id}\n${node.urls.join(" ")}` }, node.is_leader ? `♛ ${node.name}` : node.name),
      make("span", { class: "state", "data-state": condition.state, title: condition.title }, condition.words),
      node.roles.join(", "),
      utilizationOf(node.status?.utilization),
      short(now.sum("dunlin_sessions", of)),
      short(now.rate(before, "dunlin_messages_in_total", of)),
      short(now.rate(before, "dunlin_forwarded_out_total", of)),
      time(now.quantile(before, "dunlin_call_wait_seconds", 0.99, of), "≤ "),
      short(now.sum("dunlin_calls_expired_total", of)),
      short(now.sum("dunlin_slow_clients_total", of)),
      committed === null ? "–" : String(committed),
      lag === null ? "–" : String(lag),
      time(now.sum("dunlin_raft_sync_seconds", of)),
      node.status?.commit ? `${node.status.version} (${node.status.commit.slice(0, 7)})` : node.status?.version,
      actions(node, isAmbiguous(node.name) ? node.id : node.name),
    ];
    return { attributes: { "data-key": node.id || node.name, "data-node": node.name, "data-role": node.is_leader ? "leader" : "follower", "data-state": node.state, "data-stale": node.report_age_ms > 0 ? "" : null }, cells };
  });
  fill(table, heads, rows, "no nodes");
}

/** @typedef {{total: number, cpu: number, memory: number}} Utilization */

/** @param {Utilization} utilization */
const resourcesOf = ({ cpu, memory }) => `CPU ${percent(cpu)}, memory ${percent(memory)}`;

/** @param {Utilization | undefined} utilization A node without a report has none. */
function utilizationOf(utilization) {
  return utilization && make("span", { title: resourcesOf(utilization) }, percent(utilization.total));
}

/** @param {{kind: string}} fault */
const wordsOf = ({ kind }) => ({ links: "link missing", room_process: "Node.js down" })[kind] ?? "store failing";

/**
 * The condition of a node: its state in the registry, unless the node itself reports a problem or does not respond.
 * `fault` selects the next step in problems.js, which lists voters and reported faults by itself.
 */
export function conditionOf({ state, silence, is_unreached: isUnreached, not_reached_by: notReachedBy = [], faults = [], status, report_age_ms: ageMs }) {
  if (state === "missing") return { state, words: state, title: silence };
  if (isUnreached) return { state: "missing", words: `${state}, unreachable`, title: silence, fault: "unreachable" };
  const reasons = faults.map(({ reason }) => reason).join("\n");
  if (faults.some((fault) => fault.is_own)) return { state: "failed", words: `${state}, unfit`, title: reasons };
  if (state === "up" && notReachedBy.length) {
    const title = notReachedBy.map(({ name, seconds, cause }) => `no link from ${name} for ${span(seconds)}${cause ? `: ${cause}` : ""}`).join("\n");
    return { state: "failed", words: `${state}, link missing`, title, fault: "links" };
  }
  if (silence && !status) return { state, words: `${state}, silent`, title: silence, fault: "silent" };
  const { condition = "running", health = null, snapshot_failure: snapshotFailure = null } = status?.voter ?? {};
  if (condition !== "running") return { state: "failed", words: `${state}, ${condition === "stopped" ? "voter stopped" : condition}`, title: health };
  if (snapshotFailure) return { state: "failed", words: `${state}, no snapshots`, title: snapshotFailure, fault: "snapshots" };
  if (faults.length) return { state: "failed", words: `${state}, ${wordsOf(faults[0])}`, title: reasons };
  if (status?.not_ready && !status.is_stopping) return { state: "joining", words: `${state}, not ready`, title: status.not_ready, fault: "not_ready" };
  if (state === "up" && status?.utilization.is_full) {
    return { state: "full", words: `${state}, full`, title: resourcesOf(status.utilization), fault: "full" };
  }
  // The room has its own entry among the problems.
  const slowRoom = status?.failing_rooms?.find(({ condition }) => condition === "slow");
  if (slowRoom) return { state: "full", words: `${state}, slow room`, title: `${slowRoom.service} ${slowRoom.key}: ${slowRoom.cause}` };
  if (silence) return { state, words: `${state}, slow`, title: `${silence}; its metrics are ${span(ageMs / 1000)} old`, fault: "slow_report" };
  return { state, words: state, title: null };
}

/** `node` is the name, or the id where several nodes share a name. */
function actions({ roles, is_leader: isLeader, state }, node) {
  const row = make("span", { class: "row" });
  if (state === "missing") return row;
  if (roles.includes("voter") && !isLeader) row.append(button("Lead", "lead", { node }));
  if (state === "up") row.append(button("Drain", "drain", { node }));
  return row;
}

export function routes(table, state, now, before) {
  const labels = new Map();
  for (const { labels: of } of now.of("dunlin_calls_total")) labels.set(of.route, null);
  for (const { status } of state.nodes) for (const route of status?.routes ?? []) labels.set(route.name, route);
  // Routes by which nodes reach the clients of each other.
  for (const label of labels.keys()) if (/^\$(http|api|webhooks)\./.test(label)) labels.delete(label);
  // All namespaces of channels have the same routes, most of which are rarely used.
  for (const label of labels.keys()) if (namespaceOf(label) && !now.sum("dunlin_calls_total", { route: label })) labels.delete(label);
  const serving = (label) => {
    const service = label.replace(/\.[^.]*$/, "");
    return state.nodes.filter((node) => node.services.includes(service) || node.status?.routes.some((route) => route.name === label));
  };
  const calls = (label) => now.sum("dunlin_calls_total", { route: label }) ?? 0;
  const busiest = [...labels].sort(([a], [b]) => calls(b) - calls(a) || a.localeCompare(b));
  const rows = busiest.map(([label, route]) => {
    const of = { route: label };
    const errors = now.rate(before, "dunlin_calls_total", { ...of, outcome: "error" });
    const cells = [
      make("span", { class: "strong name", title: [label, route?.docs].filter(Boolean).join("\n") }, label.replace(/^\$channel:([^.]*)\./, "$1: ")),
      route?.kind,
      name(serving(label).map((node) => node.name).join(", ") || "–"),
      short(now.sum("dunlin_calls_running", of)),
      short(now.rate(before, "dunlin_calls_total", of)),
      short(errors),
      time(now.quantile(before, "dunlin_call_seconds", 0.5, of), "≤ "),
      time(now.quantile(before, "dunlin_call_seconds", 0.99, of), "≤ "),
      time(now.quantile(before, "dunlin_call_wait_seconds", 0.99, of), "≤ "),
      short(now.sum("dunlin_calls_total", of)),
    ];
    return { attributes: { "data-key": label, "data-route": label }, cells };
  });
  const heads = [
    "route", "kind", "served by", ["running", "dunlin_calls_running"], ["calls /s", "dunlin_calls_total"],
    ["errors /s", 'dunlin_calls_total{outcome="error"}'], ["p50", "dunlin_call_seconds"], ["p99", "dunlin_call_seconds"],
    ["p99 wait", "dunlin_call_wait_seconds"], ["total", "dunlin_calls_total"],
  ];
  fill(table, heads, rows, "no services");
}

/** Outcomes of calls that the web application, or the way to it, is to blame for. */
const APPLICATION_FAILURES = ["application_error", "timeout", "unavailable", "overloaded"];

/** The services that web applications handle. `$login` authorizes connecting clients. */
export function applications(table, now, before) {
  const calls = "dunlin_http_service_calls_total";
  const services = new Set(now.of("dunlin_http_service_circuit_open").map(({ labels }) => labels.service));
  for (const { labels } of now.of(calls)) services.add(labels.service);
  const rows = [...services].sort().map((service) => {
    const of = { service };
    const failures = APPLICATION_FAILURES.map((outcome) => now.rate(before, calls, { service, outcome }));
    const known = failures.filter((rate) => rate !== null);
    const words = namespaceOf(service) ? `subscriptions to ${namespaceOf(service)}` : service === "$login" ? "logins" : service;
    const isOpen = now.sum("dunlin_http_service_circuit_open", of) > 0;
    const cells = [
      make("span", { class: "strong name", title: service }, words),
      make("span", { class: "state", "data-state": isOpen ? "down" : "up", title: isOpen ? "it keeps failing, so calls are temporarily rejected" : null }, isOpen ? "open" : "closed"),
      short(now.sum("dunlin_http_service_running", of)),
      short(now.sum("dunlin_http_service_waiting", of)),
      short(now.rate(before, calls, of)),
      short(known.length ? known.reduce((sum, rate) => sum + rate, 0) : null),
      time(now.quantile(before, "dunlin_http_service_seconds", 0.5, of), "≤ "),
      time(now.quantile(before, "dunlin_http_service_seconds", 0.99, of), "≤ "),
      short(now.sum(calls, of)),
    ];
    return { attributes: { "data-key": service, "data-service": service }, cells };
  });
  table.closest(".card").hidden = !rows.length;
  const heads = [
    "service", "circuit", ["running", "dunlin_http_service_running"], ["waiting", "dunlin_http_service_waiting"], ["calls /s", calls], ["failures /s", calls],
    ["p50", "dunlin_http_service_seconds"], ["p99", "dunlin_http_service_seconds"], ["total", calls],
  ];
  fill(table, heads, rows, "no web applications");
}

/** Whether only failures were counted since the earlier moment, or since the start of the process if nothing was counted since then. */
function onlyFails(now, before, metric, of, failure) {
  const grown = (result) => now.rate(before, metric, { ...of, result });
  const all = (result) => now.sum(metric, { ...of, result }) ?? 0;
  const count = grown("ok") || grown(failure) ? grown : all;
  return count(failure) > 0 && !count("ok");
}

/**
 * The channels that have failed lately on any node.
 * @param {{name: string, status: {channel_failures: {channel: string, cause: string, age_s: number}[]} | null}[]} nodes
 */
export const channelFailures = (nodes) => nodes.flatMap(({ name: node, status }) => (status?.channel_failures ?? []).map((failure) => ({ node, ...failure })));

/**
 * Those channels with the causes.
 * @param {HTMLTableElement} table
 * @param {{nodes: Parameters<typeof channelFailures>[0]}} state
 */
export function failing(table, { nodes }) {
  const rows = channelFailures(nodes).sort((a, b) => a.channel.localeCompare(b.channel)).map(({ channel, cause, node, age_s: age }) => ({
    attributes: { "data-key": `${channel}\n${node}`, "data-channel": channel },
    cells: [make("span", { class: "strong state", "data-state": "failed" }, name(channel)), cause, name(node), `${span(age)} ago`, readButton(channel)],
  }));
  table.closest(".card").hidden = !rows.length;
  fill(table, ["channel", "cause", "node", "failed", ""], rows, "no failures");
}

/** Whether new rooms of a service can be opened on a node, and whether the channels of a namespace work. */
export function conditionOfRooms({ service, node }, { nodes }, now, before) {
  const rejections = now.growths(before, "dunlin_rooms_rejected_total", { service, node });
  const causes = rejections.filter(({ growth }) => growth > 0).map(({ labels }) => labels.cause);
  if (causes.length) return { state: "full", words: "rejecting", title: `the node is full: ${causes.join(", ")}`, fault: "full" };
  if (onlyFails(now, before, "dunlin_rooms_opened_total", { service, node }, "error")) {
    return { state: "failed", words: "cannot be opened", title: "every new room fails to open; see the node's log", fault: "opening" };
  }
  const having = nodes.filter(({ services }) => services.includes(service));
  if (having.length && !having.some(({ state, is_unreached: isUnreached }) => state === "up" && !isUnreached)) {
    return { state: "failed", words: "no host available", title: "all nodes with this service are shutting down or unreachable", fault: "no_host" };
  }
  const { state = "up", faults = [] } = nodes.find(({ name }) => name === node) ?? {};
  const fault = faults.find((fault) => (fault.kind === "links" ? fault.is_own : fault.services.includes(service)));
  if (fault) return { state: "failed", words: fault.is_own ? "unfit" : wordsOf(fault), title: fault.reason };
  const failure = channelFailures(nodes).find(({ channel }) => channel.split(":")[0] === namespaceOf(service));
  if (failure) return { state: "failed", words: "channels failing", title: `${failure.channel} on ${failure.node}: ${failure.cause}`, fault: "channels" };
  return { state, words: state === "up" ? "ok" : state, title: state === "up" ? null : "new rooms are opened on other nodes" };
}

/**
 * The services with rooms on each node.
 * @param {import("./figures.js").Figures} now
 * @returns {{service: string, node: string}[]}
 */
function places(now) {
  const all = now.of("dunlin_rooms").map(({ labels: { service, node } }) => ({ service, node }));
  return all.sort((a, b) => a.service.localeCompare(b.service) || a.node.localeCompare(b.node));
}

/**
 * The channels of each namespace, by node.
 * @param {HTMLTableElement} table
 * @param {{nodes: object[]}} state
 * @param {import("./figures.js").Figures} now
 * @param {import("./figures.js").Figures | undefined} before
 */
export function namespaces(table, state, now, before) {
  const subscriptions = "dunlin_channel_subscriptions_total";
  const rows = places(now).filter(({ service }) => namespaceOf(service)).map((of) => {
    const [namespace, node] = [namespaceOf(of.service), of.node];
    const condition = conditionOfRooms(of, state, now, before);
    const cells = [
      make("span", { class: "strong name", title: namespace }, namespace),
      make("span", { class: "state", "data-state": condition.state, title: condition.title }, condition.words),
      name(node),
      short(now.sum("dunlin_rooms", of)),
      short(now.sum("dunlin_room_members", of)),
      short(now.rate(before, "dunlin_channel_items_total", { namespace, node })),
      ...["new", "recovered", "reset", "refused"].map((result) => short(now.sum(subscriptions, { namespace, node, result }) ?? 0)),
      time(now.quantile(before, "dunlin_room_turn_seconds", 0.99, of), "≤ "),
    ];
    return { attributes: { "data-key": `${namespace}\n${node}`, "data-namespace": namespace, "data-node": node }, cells };
  });
  table.closest(".card").hidden = !rows.length;
  const heads = [
    "namespace", "state", "node", ["channels", "dunlin_rooms"], ["subscriptions", "dunlin_room_members"], ["items /s", "dunlin_channel_items_total"],
    ...["new", "recovered", "reset", "refused"].map((result) => [result, `${subscriptions}{result="${result}"}`]),
    ["call p99", "dunlin_room_turn_seconds"],
  ];
  fill(table, heads, rows, "no channels");
}

/**
 * Single channels.
 * @param {HTMLTableElement} table
 * @param {{channel: string, node: string, subscriptions: number, age_s: number}[]} found
 */
export function channels(table, found) {
  const rows = found.map(({ channel, node, subscriptions, age_s: age }) => ({
    attributes: { "data-key": `${channel}\n${node}`, "data-channel": channel },
    cells: [make("span", { class: "strong name", title: channel }, channel), name(node), short(subscriptions), span(age), readButton(channel)],
  }));
  fill(table, ["channel", "node", "subscriptions", "age", ""], rows, "no open channel has a matching name");
}

/** The rooms of each service, by node. */
export function rooms(table, state, now, before) {
  const rows = places(now).filter(({ service }) => !namespaceOf(service)).map((of) => {
    const { service, node } = of;
    const condition = conditionOfRooms(of, state, now, before);
    const cells = [
      make("span", { class: "strong name", title: service }, service),
      make("span", { class: "state", "data-state": condition.state, title: condition.title }, condition.words),
      name(node),
      short(now.sum("dunlin_rooms", of)),
      short(now.sum("dunlin_room_members", of)),
      short(now.rate(before, "dunlin_rooms_opened_total", { ...of, result: "ok" })),
      short(now.sum("dunlin_rooms_opened_total", { ...of, result: "error" })),
      short(now.sum("dunlin_rooms_rejected_total", of) ?? 0),
      short(now.rate(before, "dunlin_rooms_ended_total", of)),
      short(now.sum("dunlin_room_moves_total", { ...of, result: "ok" }) ?? 0),
      short(now.sum("dunlin_room_moves_total", { ...of, result: "kept" }) ?? 0),
      short(now.rate(before, "dunlin_room_ticks_skipped_total", of)),
      time(now.quantile(before, "dunlin_room_turn_seconds", 0.99, of), "≤ "),
    ];
    return { attributes: { "data-key": `${service}\n${node}`, "data-service": service, "data-node": node }, cells };
  });
  table.closest(".card").hidden = !rows.length;
  const heads = [
    "service", "state", "node", ["rooms", "dunlin_rooms"], ["members", "dunlin_room_members"], ["opened /s", 'dunlin_rooms_opened_total{result="ok"}'],
    ["failed", 'dunlin_rooms_opened_total{result="error"}'], ["rejected", "dunlin_rooms_rejected_total"],
    ["ended /s", "dunlin_rooms_ended_total"], ["moved", 'dunlin_room_moves_total{result="ok"}'],
    ["not moved", 'dunlin_room_moves_total{result="kept"}'], ["skipped ticks /s", "dunlin_room_ticks_skipped_total"],
    ["call p99", "dunlin_room_turn_seconds"],
  ];
  fill(table, heads, rows, "no rooms");
}

/**
 * Single rooms.
 * @param {HTMLTableElement} table
 * @param {{service: string, key: string, node: string, members: number, members_max: number, age_s: number,
 *   is_finished: boolean}[]} found
 */
export function roomKeys(table, found) {
  const rows = found.map(({ service, key, node, members, members_max: max, age_s: age, is_finished: isFinished }) => ({
    attributes: { "data-key": `${service}\n${key}`, "data-room": key },
    cells: [roomLink(service, key), name(service), name(node || "–"), isFinished ? "finished" : `${members} / ${max}`, span(age)],
  }));
  fill(table, ["key", "service", "host", "members", "age"], rows, "no room has a matching key");
}

/** Whether users can log in at a node. */
export function conditionOfLogins(node, now, before) {
  if (onlyFails(now, before, "dunlin_logins_total", { node }, "unavailable")) {
    return { state: "failed", words: "rejected", title: "this node cannot reach a login owner", fault: "logins" };
  }
  if (onlyFails(now, before, "dunlin_logins_total", { node }, "without_token")) {
    return { state: "draining", words: "not checked", title: "this node cannot reach a login owner, so users can have several sessions", fault: "logins" };
  }
  return { state: "up", words: "ok", title: null };
}

/** The logins at each node, and the nodes that decide on them. */
export function logins(table, state, now, before) {
  const nodes = now.of("dunlin_directory_entries").map(({ labels }) => labels.node).sort();
  const rows = nodes.map((node) => {
    const condition = conditionOfLogins(node, now, before);
    const isOwner = state.nodes.some((other) => other.name === node && other.decides_logins);
    const rate = (result) => short(now.rate(before, "dunlin_logins_total", { node, result }));
    const cells = [
      make("span", { class: "strong name", title: node }, node),
      make("span", { class: "state", "data-state": condition.state, title: condition.title }, condition.words),
      isOwner ? short(now.sum("dunlin_directory_entries", { node })) : "–",
      rate("ok"),
      rate("unavailable"),
      short(now.rate(before, "dunlin_displaced_total", { node })),
    ];
    return { attributes: { "data-key": node, "data-node": node }, cells };
  });
  table.closest(".card").hidden = !rows.length;
  const heads = [
    "node", "state", ["users owned", "dunlin_directory_entries"], ["logins /s", 'dunlin_logins_total{result="ok"}'],
    ["rejected /s", 'dunlin_logins_total{result="unavailable"}'], ["replaced sessions /s", "dunlin_displaced_total"],
  ];
  fill(table, heads, rows, "no logins");
}

export function sessions(table, found) {
  const rows = found.map((session) => ({
    attributes: { "data-key": `${session.node} ${session.id}`, "data-uid": session.uid },
    cells: [
      session.uid === null ? null : userLink(session.uid), name(session.node), session.addr, session.transport, span(session.age_s), session.id,
      button("Kick", "kick", { node: session.node, uid: session.uid ?? "", reason: "disconnected by an operator" }),
    ],
  }));
  fill(table, ["uid", "gate", "address", "transport", "age", "session", ""], rows, "no logged-in user has a matching uid");
}

export function links(table, state, now) {
  const rows = state.nodes.flatMap(({ name: from, status }) =>
    (status?.links ?? []).map((link) => {
      const of = { node: from, to: link.name };
      const isUp = link.is_up;
      return {
        attributes: { "data-key": `${from}\n${link.name}\n${link.node}`, "data-link": `${from}-${link.name}`, "data-state": isUp ? "up" : "down" },
        cells: [
          make("span", {}, name(from), " → ", name(link.name)), make("span", { class: "state", "data-state": isUp ? "up" : "down", title: link.cause ?? null }, isUp ? "up" : link.down_for ? `down for ${span(link.down_for.secs)}` : "down"),
          isUp ? time(now.sum("dunlin_link_round_trip_seconds", of)) : "–", short(now.sum("dunlin_link_calls_in_flight", of)), short(now.sum("dunlin_links_total", of)),
        ],
      };
    }),
  );
  const heads = ["link", "state", ["round trip", "dunlin_link_round_trip_seconds"], ["in flight", "dunlin_link_calls_in_flight"], ["total links", "dunlin_links_total"]];
  fill(table, heads, rows, "no other nodes");
}

export function groups(table, state) {
  const all = state.nodes.flatMap((node) => (node.status?.groups ?? []).map((group) => ({ node: node.name, ...group })));
  all.sort((a, b) => b.members - a.members || a.name.localeCompare(b.name));
  const rows = all.slice(0, 50).map((group) => ({
    attributes: { "data-key": `${group.node}\n${group.name}` },
    cells: [name(group.name), name(group.node), String(group.members)],
  }));
  fill(table, ["group", "node", ["members", "dunlin_group_members"]], rows, "no groups");
}

export function leases(table, state) {
  const rows = state.leases.map((lease) => ({
    attributes: { "data-key": lease.lease },
    cells: [lease.lease, lease.holds ? name(`lock ${lease.holds}`) : null, lease.keys.join(", ")],
  }));
  fill(table, ["lease", "holds", "attached keys"], rows, "no leases");
}

/** A day in seconds. */
const DAY = 86_400;

/** The seconds until a certificate expires, and the state whose colour shows it: "up", "draining" or "down". */
export function expiry(end) {
  const left = end - Date.now() / 1000;
  return { left, condition: left < 7 * DAY ? "down" : left < 30 * DAY ? "draining" : "up" };
}

export function certificates(table, state) {
  const all = state.nodes.flatMap(({ name: node, status }) => (status?.certificates ?? []).map((certificate) => ({ node, ...certificate })));
  all.sort((a, b) => a.expires_at - b.expires_at || a.node.localeCompare(b.node));
  const rows = all.map(({ node, use, path, expires_at: end }) => {
    const { left, condition } = expiry(end);
    const words = left > 0 ? `in ${span(left)}` : "expired";
    return {
      attributes: { "data-key": `${node}\n${use}\n${path}`, "data-state": condition },
      cells: [make("span", { class: "state", "data-state": condition, title: new Date(end * 1000).toISOString() }, words), use, name(node), name(path)],
    };
  });
  table.closest(".card").hidden = !rows.length;
  fill(table, ["expires", "used for", "node", "file"], rows, "no certificates");
}

export function events(list, all) {
  const lines = all.toReversed().map(({ number, at_ms, kind, text }) => {
    const at = new Date(at_ms);
    return make("li", { "data-key": number, "data-kind": kind, "data-number": number }, make("time", { datetime: at.toISOString() }, at.toLocaleTimeString()), text);
  });
  update(list, lines.length ? lines : [make("li", { class: "quiet" }, "no events yet")]);
}
