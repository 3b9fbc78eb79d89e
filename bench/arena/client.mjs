// A player's connection to dunlin. The room is in bench/src/game/arena.rs.
import { connect } from "../../clients/web/dunlin.js";
import { sync } from "../../clients/web/sync.js";

/** @type {import("./player.mjs").Join} */
export async function join(url, key, player) {
  const client = connect(url, { reconnect: true, resume: true });
  let id = "";
  /** @param {string} session */
  const entered = (session) => {
    id ||= session;
    player.hasFailed ||= session !== id;
  };
  const arena = sync(client, "Arena.join", key, { entered });
  arena.subscribe((state) => player.handlePatch(state?.players[id]));
  await new Promise((resolve, reject) => {
    arena.watchStatus(({ state, reason, error }) => {
      if (state === "live") resolve(undefined);
      if (state !== "ended") return;
      player.hasFailed = true;
      reject(error ?? new Error(`cannot enter the room: ${reason}`));
    });
  });
  return (input) => client.notify("Arena.steer", input);
}
