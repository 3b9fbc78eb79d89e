// A player's connection to Colyseus, for the load in bench/arena.
import { Client } from "@colyseus/sdk";

/**
 * @param {string} name
 * @returns {import("../../arena/player.mjs").Join}
 */
export function joinRoom(name) {
  return async (url, key, player) => {
    const room = await new Client(url).joinOrCreate(name, { key });
    room.onStateChange((state) => player.handlePatch(state.players.get(room.sessionId)));
    room.onLeave(() => (player.hasFailed = true));
    return (input) => room.send("steer", input);
  };
}

/**
 * Colyseus connects for each room, so the time to join includes its matchmaker's request and the handshake.
 * @type {import("../../arena/chat.mjs").JoinChat}
 */
export async function joinChat(url, key, hear) {
  const begin = performance.now();
  const room = await new Client(url).joinOrCreate("Chat", { key, name: "ann" });
  const joinMs = performance.now() - begin;

  room.onMessage("said", hear);
  return { joinMs, say: (line) => room.send("say", line) };
}

/**
 * Joins a room of shapes.mjs, for the area `shapes`.
 * @param {string} url
 * @param {string} name
 * @param {string} key
 */
export async function joinShape(url, name, key) {
  const room = await new Client(url).joinOrCreate(name, { key });
  let received = 0;
  const { ws } = /** @type {any} */ (room.connection.transport);
  ws.addEventListener("message", (/** @type {MessageEvent} */ { data }) => (received += data.byteLength));

  /** @type {(response: unknown) => void} */
  let resolve = () => {};
  room.onMessage("response", (response) => resolve(response));
  /** @type {(type: string, body?: unknown) => Promise<unknown>} */
  const request = (type, body) => new Promise((respond) => {
    resolve = respond;
    room.send(type, body);
  });

  // The room sends its patch before the response.
  return { request, round: () => request("step"), received: () => received, leave: () => room.leave() };
}
