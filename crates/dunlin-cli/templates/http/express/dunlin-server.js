// Connects an Express app to dunlin: verifies calls, sends replies, pushes and publishes. Copy it into any project,
// and run `npm install @exodus/bytes standardwebhooks`.
import { readFileSync } from "node:fs";
import { legacyHookDecode as decode } from "@exodus/bytes/encoding-lite.js";
import express from "express";
import { Webhook } from "standardwebhooks";

/**
 * A client's call. Only `body` comes from the client; the node sets the rest.
 * @typedef {{ route: string, session: string, uid: string | null, attributes: Record<string, any>, claims?: Record<string, any>, body: any }} Call
 */

/**
 * Tells the node what to do after a call. `body` is the response that the client receives.
 * @typedef {{ uid?: string, claims?: object, logout?: boolean, set?: object, leave?: string[], join?: string[],
 *   push?: object[], body?: unknown, kick?: string }} Reply
 */

/**
 * The reply that authorizes a channel subscription.
 * @typedef {{ info?: object, hidden?: boolean, may_send?: boolean }} Grant
 */

/** Reads an environment variable, or falls back to a UTF-8 or UTF-16 file in this directory. @param {string} variable @param {string} file */
function setting(variable, file) {
  const value = process.env[variable] || decode(readFileSync(new URL(file, import.meta.url)));
  return value.trim();
}

// One secret per line; there are two during a rotation. Comments, quotes and `DUNLIN_SECRET=` are ignored.
const secrets = setting("DUNLIN_SECRET", "dunlin.secret").matchAll(/^[^#\n]*whsec_([A-Za-z0-9+/]+)/gm);
export const hooks = Array.from(secrets, ([, secret]) => new Webhook(Buffer.from(secret, "base64"), { format: "raw" }));
if (!hooks.length) throw new Error("no secret in DUNLIN_SECRET or dunlin.secret; `dunlin secret` creates one");

/** Returns the request's call, or null if the signature is invalid. @param {express.Request} request @returns {Call | null} */
function verify({ body, headers }) {
  for (const hook of hooks) {
    try {
      return /** @type {Call} */ (hook.verify(body ?? "", /** @type {Record<string, string>} */ (headers)));
    } catch {
      // Try the next secret.
    }
  }
  return null;
}

/** An error for the client. */
export class Refusal extends Error {
  /** @param {number} status from 400 to 499 @param {string} message */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/**
 * Creates the Express handlers for a route that the node calls.
 * @param {(call: Call) => Reply | Grant | void | Promise<Reply | Grant | void>} handle may throw a `Refusal`
 * @returns {express.RequestHandler[]}
 */
export function method(handle) {
  return [
    express.text({ type: "application/json" }),
    async (request, response) => {
      try {
        const call = verify(request);
        if (!call) throw new Refusal(401, "invalid signature");
        const reply = await handle(call);
        // `{}` would admit the client of a login or subscription whose handler forgot to return.
        if (reply === undefined || reply === null) response.status(204).end();
        else response.json(reply);
      } catch (error) {
        if (!(error instanceof Refusal)) throw error;
        response.status(error.status).json({ message: error.message });
      }
    },
  ];
}

/** Calls any server API method that the key permits. @param {string} name @param {object} parameters @returns {Promise<any>} */
export async function command(name, parameters) {
  const response = await fetch(`${process.env.DUNLIN_API || "http://127.0.0.1:7080"}/v1/${name}`, {
    method: "POST",
    headers: { authorization: `Bearer ${setting("DUNLIN_KEY", "dunlin.key")}`, "content-type": "application/json" },
    body: JSON.stringify(parameters),
    signal: AbortSignal.timeout(15_000),
  });
  if (!response.ok) throw new Error(`${name} failed: ${await response.text()}`);
  return response.json();
}

/**
 * Pushes an event to clients, even outside of a call.
 * @param {string} event @param {unknown} body @param {{ user: string } | { group: string } | { session: string }} to
 * @returns {Promise<number>} the number of recipients
 */
export const push = async (event, body, to) => (await command("push", { event, body, ...to })).queued;

/**
 * Adds an item to a channel. An `id` makes retries safe, and `erase` can find the item by `id` or `author`.
 * @param {string} channel @param {string} event @param {unknown} body @param {{ id?: string, author?: string }} [options]
 * @returns {Promise<string>} its position
 */
export const publish = async (channel, event, body, options) => (await command("publish", { channel, event, body, ...options })).position;

/** Sends an ephemeral event, which is not kept in the history. @param {string} channel @param {string} event @param {unknown} body @returns {Promise<unknown>} */
export const pass = (channel, event, body) => command("pass", { channel, event, body });

/** Returns the latest position. Call this before you read your data, and pass it to the client as `since`. @param {string} channel @returns {Promise<string>} */
export const position = async (channel) => (await command("position", { channel })).position;

/** Removes a user from a channel and returns the number of subscriptions that ended. @param {string} channel @param {string} user @returns {Promise<number>} */
export const leave = async (channel, user) => (await command("leave", { channel, user })).count;

/**
 * Erases items.
 * @param {{ channel: string } & ({ id: string } | { position: string } | { user: string } | { all: true }) | { user: string, all_channels: true }} items
 * @returns {Promise<number>} the number of erased items
 */
export const erase = async (items) => (await command("erase", items)).count;
