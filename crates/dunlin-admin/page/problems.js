// Finds what is wrong in a state, each with its cause and the operator's next step. Pure.
// The steps are short forms of those in packaging/prometheus/alerts.yaml and docs/operating/alerts.md.

import { failingRoomsOf } from "./failures.js";
import { span } from "./figures.js";
import { conditionOf, conditionOfLogins, conditionOfRooms, expiry, namespaceOf } from "./tables.js";

/** @import { Figures } from "./figures.js" */
/**
 * @typedef {object} Problem
 * @property {string} title
 * @property {string} cause
 * @property {string} step
 * @property {"voters" | "error" | "warning"} level The top line counts errors, and has its own words for voters.
 */

/** The threshold of the alert DunlinQueueStalled. */
export const QUEUE_AGE_MAX_S = 30;

const CHECK_DATABASE = "Check the database, and the node's URL and network path to it.";
const CHECK_LINKS = "Check that the nodes reach each other's `cluster.advertise` address, and that their certificates are valid.";
const READ_LOG = "Look up the cause in the node's log.";

/** The next step for each kind of fault. @type {Record<string, string>} */
const STEPS = {
  links: CHECK_LINKS,
  room_store: CHECK_DATABASE,
  history_store: CHECK_DATABASE,
  registry: "Check that the registry runs, and the node's network path to it.",
  room_process: "Look for `the Node process failed` in the node's log. If the process can't restart, restore the script's files.",
  room_version: "Stop the rollout, and deploy a release that can read the cluster's rooms.",
  no_leader: "Start the missing voters. If they are lost for good, create a new group with `dunlin restore`.",
  missing: "Restart it. If its disk is lost, run `dunlin members replace`.",
  "disk full": "Free some disk space. The voter needs no restart.",
  stopped: "Restart it. If it stops again, replace its disk, or run `dunlin members replace`.",
  snapshots: "Check its disk, which needs space for a second copy of the registry.",
  unreachable: "Check whether its process runs, and restart it if it doesn't respond.",
  silent: "Give it an admin port that this node can reach, with the same token.",
  slow_report: "Check its load, and this node's network path to its admin port.",
  not_ready: "If this lasts, the node's log shows what it is waiting for.",
  full: "Add a node. Don't restart a full one, because the others would have to take its rooms.",
  opening: "Look for `a room could not be opened` in the node's log, and fix the room's code.",
  no_host: "Start a node that runs this service.",
  channels: "Fix the cause in the namespace's rules or store. “Failing channels” lists them all.",
  logins: CHECK_LINKS,
  parked: "Deploy a fix first, and then release the room. Or delete it, with its saved state.",
  struck: "Deploy a fix. The third strike parks a room.",
  unsavable: "Deploy a release that can save this value. Until then, a crash takes the room back to its last good save.",
  slow: "Spread its work over several ticks, or end the room. Only once slow rooms block all room threads does that time count as used, and do their neighbors move.",
  queue: "Look for a transaction that keeps a channel locked, and for errors in the nodes' logs.",
  circuit: "Check the web application's log, and the node's network path to it.",
  certificate: "Renew the certificate, and replace its file.",
};

/** @param {Problem["level"]} level @param {string} kind @param {string} title @param {string} cause @returns {Problem} */
const problem = (level, kind, title, cause) => ({ level, title, cause, step: STEPS[kind] ?? READ_LOG });

/**
 * Returns the problems, with warnings last.
 * @param {any} state
 * @param {Figures} now
 * @param {Figures | undefined} before
 */
export function problemsOf(state, now, before) {
  const all = [
    ...ofVoters(state),
    ...state.nodes.flatMap(ofNode),
    ...ofFailingRooms(state),
    ...ofServices(state, now, before),
    ...ofDependencies(now),
  ];
  // Each node that runs a service reports the same problem.
  const distinct = [...new Map(all.map((found) => [found.title, found])).values()];
  return distinct.sort((one, other) => Number(one.level === "warning") - Number(other.level === "warning"));
}

/** @param {any} state @returns {Generator<Problem>} */
function* ofVoters({ quorum, voters, nodes }) {
  if (quorum === "none") yield problem("voters", "no_leader", "no leader", "a majority of the voters is down or disconnected, or is holding an election");
  if (quorum === "unknown" && nodes.some((/** @type {{roles: string[]}} */ { roles }) => roles.includes("voter"))) {
    yield { level: "error", title: "quorum unknown", cause: "no voter's admin port has responded", step: "Run `dunlin members`, or open a voter's page." };
  }
  for (const { id, name, state, cause } of voters) {
    if (["up", "unknown"].includes(state)) continue;
    yield problem("voters", state, `voter ${name ?? id}: ${state}`, cause ?? "its node is down, frozen or cannot be reached");
  }
}

/** @param {any} node @returns {Problem[]} */
function ofNode(node) {
  const problems = [];
  for (const { kind, reason, is_own: isOwn } of node.faults) {
    problems.push(problem("error", kind, `${node.name}: ${isOwn ? "unfit" : "fault"} (${kind.replace("_", " ")})`, reason));
  }

  const { fault, state, words, title } = conditionOf(node);
  const isSevere = ["missing", "failed", "full"].includes(state);
  if (fault) problems.push(problem(isSevere ? "error" : "warning", fault, `${node.name}: ${words.replace(/^up, /, "")}`, title));

  for (const { use, path, expires_at: end } of node.status?.certificates ?? []) {
    const { left, condition } = expiry(end);
    if (condition === "up") continue;
    const cause = `${path} ${left > 0 ? `expires in ${span(left)}` : "has expired"}`;
    problems.push(problem(condition === "down" ? "error" : "warning", "certificate", `${node.name}: certificate for ${use}`, cause));
  }
  return problems;
}

/** One problem for each service and condition. @param {any} state @returns {Generator<Problem>} */
function* ofFailingRooms({ nodes }) {
  const rooms = failingRoomsOf(nodes);
  for (const first of rooms) {
    const same = rooms.filter(({ service, condition }) => service === first.service && condition === first.condition);
    if (same[0] !== first) continue;

    const { service, condition, key, cause } = first;
    const title = `${service}: ${same.length} ${condition} ${same.length === 1 ? "room" : "rooms"}`;
    yield problem(condition === "struck" ? "warning" : "error", condition, title, `${key}: ${cause}`);
  }
}

/** @param {any} state @param {Figures} now @param {Figures | undefined} before @returns {Generator<Problem>} */
function* ofServices(state, now, before) {
  for (const { labels } of now.of("dunlin_rooms")) {
    const { fault, words, title } = conditionOfRooms(labels, state, now, before);
    if (fault) yield problem("error", fault, `${namespaceOf(labels.service) ?? labels.service}: ${words}`, title ?? "");
  }
  for (const { labels: { node } } of now.of("dunlin_directory_entries")) {
    const { fault, words, title } = conditionOfLogins(node, now, before);
    if (fault) yield problem("error", fault, `${node}: logins ${words}`, title ?? "");
  }
}

/** The registry, the database and web applications. @param {Figures} now @returns {Generator<Problem>} */
function* ofDependencies(now) {
  for (const { labels, value } of now.of("dunlin_registry_up")) {
    if (!value) yield problem("error", "registry", `${labels.node}: registry down`, "the node cannot renew its record");
  }
  for (const { labels, value } of now.of("dunlin_channel_store_up")) {
    if (!value) yield problem("error", "history_store", `${labels.node}: database down`, "the node cannot poll the channel store");
  }
  for (const { labels, value } of now.of("dunlin_script_process_up")) {
    if (!value) yield problem("error", "room_process", `${labels.node}: Node.js restarting`, "the rooms' process has exited or frozen");
  }
  for (const { value } of now.of("dunlin_channel_queue_oldest_seconds")) {
    if (value > QUEUE_AGE_MAX_S) yield problem("error", "queue", "SQL queue stalled", `its oldest item has waited for ${span(value)}`);
  }
  for (const { labels, value } of now.of("dunlin_http_service_circuit_open")) {
    if (value) yield problem("error", "circuit", `${labels.service}: circuit open`, "the web application keeps failing, so its calls are rejected");
  }
}
