// The Bun peer of the area `game`. Groups are Bun's topics, and a room is a plain object on the only thread, which never ends.
// packets.mjs says what else this server does less than dunlin.
import { serve } from "bun";

import { HOST, Match, TICK_MS, options } from "../game.mjs";
import { callApplication, parse, push, serveClients } from "./packets.mjs";

/** @typedef {import("bun").ServerWebSocket<{ table?: { calls: number }, match?: Match } | undefined>} Client */

/** @type {Map<string, { calls: number }>} */
const tables = new Map();
/** @type {Map<string, Match>} */
const matches = new Map();

/**
 * @param {string} topic
 * @param {unknown} move
 */
function publish(topic, move) {
  server.publish(topic, push("onMove", JSON.stringify(move)));
}

/**
 * @param {Client} client
 * @param {string} key
 */
function joinTable(client, key) {
  if (!tables.has(key)) tables.set(key, { calls: 0 });
  client.data = { table: tables.get(key) };
}

/**
 * @param {Client} client
 * @param {unknown} move
 */
function callTable(client, move) {
  const table = client.data?.table;
  if (!table) return '{"code":409}';
  table.calls += 1;
  return JSON.stringify(move);
}

/**
 * @param {Client} client
 * @param {string} key
 * @param {boolean} isBusy
 */
function joinMatch(client, key, isBusy) {
  const topic = `match:${key}`;
  if (!matches.has(key)) {
    const match = new Match(key, isBusy);
    matches.set(key, match);
    setInterval(() => publish(topic, match.tick()), TICK_MS);
  }
  client.data = { match: matches.get(key) };
  client.subscribe(topic);
}

/** @type {Record<string, import("./packets.mjs").Handler<Client>>} */
const routes = {
  "Plain.echo": (_, packet, start) => JSON.stringify(parse(packet, start)),
  "Web.echo": (_, packet, start) => callApplication("Web.echo", parse(packet, start)),
  "Hall.join": (client, packet, start) => void client.subscribe(parse(packet, start)),
  "Hall.shout": (_, packet, start) => publish("0", parse(packet, start)),
  "Table.join": (client, packet, start) => joinTable(client, parse(packet, start)),
  "Table.echo": (client, packet, start) => callTable(client, parse(packet, start)),
  "Match.join": (client, packet, start) => joinMatch(client, parse(packet, start), false),
  "Match.input": (client, packet, start) => client.data?.match?.input(parse(packet, start)),
  "Busy.join": (client, packet, start) => joinMatch(client, parse(packet, start), true),
};
const server = serveClients(new Map(Object.entries(routes)));

const authorization = `Bearer ${options["api-key"]}`;

/** @param {Request} request */
async function pushToGroup(request) {
  if (request.headers.get("authorization") !== authorization) return new Response(null, { status: 401 });
  const { group, event, body } = await request.json();
  server.publish(group, push(event, JSON.stringify(body)));
  return Response.json({ queued: server.subscriberCount(group), refused: 0 });
}

serve({ hostname: HOST, port: Number(options["api-port"]), routes: { "/v1/push": { POST: pushToGroup } } });
