// The live list of a class's rooms.
import { sync } from "../../sync.js";
import { clientFor } from "./guest.js";

/**
 * @param {string} service
 * @param {import("../../room.js").WatchRoomsOptions} [options]
 */
export function watchRooms(service, options = {}) {
  const { client, isOwn } = clientFor(options);
  const { data, filter, vacant } = options;
  const lobby = sync(client, `${service}:lobby.watch`, { ...data, filter, vacant }, { tied: true, startsOver: true });

  if (isOwn) lobby.watchStatus(({ state }) => state === "ended" && client.close());
  return lobby;
}
