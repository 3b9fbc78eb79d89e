// Recognizes the rooms that a client has entered by their keys.
import { isPlain } from "./values.js";

/** @import { Client } from "./handle.js" */

/** How many of its previous rooms a client recognizes late snapshots from. */
const RECENT_ROOMS_MAX = 16;

/**
 * The latest entering calls without `many`, newest first. Their rooms may still send snapshots.
 * @type {WeakMap<Client, { service: string, text: string }[]>}
 */
export const recentOf = new WeakMap();

/**
 * @param {Client} client
 * @param {string} service
 * @param {string} text JSON that may contain the key of a room that the client enters.
 */
export function remember(client, service, text) {
  // Each room takes two items: its call and its response.
  recentOf.set(client, [{ service, text }, ...(recentOf.get(client) ?? [])].slice(0, 2 * RECENT_ROOMS_MAX));
}

/**
 * @param {string | null} json
 * @param {string | null} key
 */
export function namesKey(json, key) {
  return json !== null && key !== null && json.includes(JSON.stringify(key));
}

/** The strings in an entering call that can be its key. @param {unknown} body */
export function textsOf(body) {
  return (isPlain(body) ? Object.values(Object(body)) : [body]).filter((field) => typeof field === "string");
}
