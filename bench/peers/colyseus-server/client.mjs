// A player's connection to Colyseus, for the load in bench/arena.
import { Client } from "@colyseus/sdk";

/** @type {import("../../arena/player.mjs").Join} */
export async function join(url, key, player) {
  const room = await new Client(url).joinOrCreate("Arena", { key });
  room.onStateChange((state) => player.handlePatch(state.players.get(room.sessionId)));
  room.onLeave(() => (player.hasFailed = true));
  return (input) => room.send("steer", input);
}
