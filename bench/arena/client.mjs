// A player's connection to dunlin. The rooms are in bench/src/game/arena.rs.
import { randomBytes } from "node:crypto";

import { connect } from "../../clients/web/dunlin.js";
import { sync } from "../../clients/web/sync.js";

/**
 * @param {string} service
 * @returns {import("./player.mjs").Join}
 */
export function joinRoom(service) {
  const route = `${service}.steer`;
  return async (url, key, player, options) => {
    const client = await enter(`${service}.join`, url, key, player, options);
    return (input) => client.notify(route, input);
  };
}

/** Joins the room of rooms-on-node.ts that imports zod. @type {import("./chat.mjs").JoinChat} */
export async function joinChat(url, key, hear) {
  const client = await connect(url).ready();
  client.on("said", hear);

  const begin = performance.now();
  await client.request("Chat.join", { room: key, name: "ann" });
  return { joinMs: performance.now() - begin, say: (line) => client.notify("Chat.say", line) };
}

/** Joins the room of rooms.ts that has `onInput`. @type {import("./player.mjs").Join} */
export async function joinPredicted(url, key, player, options) {
  const client = await enter("Predicted.join", url, key, player, options);
  return (input) => client.notify("Predicted.inputs", { first: input.number, inputs: [input] });
}

/**
 * @param {string} route
 * @param {string} url
 * @param {string} key
 * @param {import("./player.mjs").Player} player
 * @param {import("./player.mjs").Options} [options]
 */
async function enter(route, url, key, player, options) {
  const client = connect(url, options);
  player.leave = () => client.close();
  let id = "";
  /** @param {string} session */
  const entered = (session) => {
    id ||= session;
    player.hasFailed ||= session !== id;
  };
  const arena = sync(client, route, key, { entered, inPlace: options?.inPlace });
  arena.subscribe((state) => player.handlePatch(state?.players[id]));
  await untilLive(arena, player);
  return client;
}

/**
 * Joins a service that keeps its players by user. A new session is fine there, but a lost seat is not.
 * @param {string} service
 * @returns {import("./player.mjs").Join}
 */
export function joinAsUser(service) {
  return async (url, key, player, options) => {
    const name = randomBytes(8).toString("hex");
    const client = connect(url, { user: { name }, ...options });
    let hasEntered = false;
    /** @param {boolean} hadSeat */
    const entered = (hadSeat) => {
      player.hasFailed ||= hasEntered && !hadSeat;
      hasEntered = true;
    };
    const arena = sync(client, `${service}.join`, key, { entered, inPlace: options?.inPlace });
    arena.subscribe((state) => player.handlePatch(state?.players[name]));
    await untilLive(arena, player);
    return (input) => {
      if (arena.status.state === "live") client.notify(`${service}.steer`, input);
    };
  };
}

/**
 * Waits for the first state, and keeps reporting the handle's status to the player.
 * @param {ReturnType<typeof sync>} arena
 * @param {import("./player.mjs").Player} player
 */
function untilLive(arena, player) {
  return new Promise((resolve, reject) => {
    arena.watchStatus(({ state, reason, error, undoneMs = 0 }) => {
      player.undoneMs = Math.max(player.undoneMs, undoneMs);
      if (state === "live") resolve(undefined);
      if (state !== "ended") return;
      player.hasFailed = true;
      reject(error ?? new Error(`cannot enter the room: ${reason}`));
    });
  });
}
