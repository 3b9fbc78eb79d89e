// The live list of a class's rooms.
import { Synced, moduleEnter } from "../../sync.js";
import { clientFor } from "./guest.js";

/**
 * @param {string} service
 * @param {import("../../room.js").WatchRoomsOptions} [options]
 */
export function watchRooms(service, options = {}) {
  const { client, isOwn } = clientFor(options);
  const { data, filter, vacant } = options;
  const lobby = new Synced(client, `${service}:lobby`, { tied: true }, (hooks) => [
    ...moduleEnter(client, `${service}:lobby.watch`, { ...data, filter, vacant }, { startsOver: true }, hooks),
    // A list has no deadline, so its status says why it waits.
    client.on("state", ({ state, reason }) => state !== "connecting" && hooks.delayed(reason)),
  ]);

  if (isOwn) lobby.watchStatus(({ state }) => state === "ended" && client.close());
  return lobby;
}
