// The live list of a class's rooms.
import { Synced } from "../../sync.js";
import { clientFor } from "./guest.js";

/**
 * @param {string} service
 * @param {import("../../room.js").WatchRoomsOptions} [options]
 */
export function watchRooms(service, options = {}) {
  const { data, filter, vacant } = options;
  // The key is the query. With its fields in order, all pages that ask for the same share one room.
  const fields = Object.entries(filter ?? {}).filter(([, wanted]) => wanted !== null);
  const room = JSON.stringify([vacant ?? false, Object.fromEntries(fields.sort(([a], [b]) => (a < b ? -1 : 1)))]);
  const body = { ...data, filter, vacant, room };

  const { client, isOwn } = clientFor(options);
  const lobby = new Synced(client, `${service}:lobby`, { room, tied: true }, (hooks) => [
    // The call has an order of its own, in which a snapshot could overtake its response. So it asks for none.
    client.stay(`${service}:lobby.watch`, body, (response) => hooks.entered(body, response), { ...hooks, room, entering: () => hooks.entering(true) }),
    // A list has no deadline, so its status says why it waits.
    client.on("state", ({ state, reason }) => state !== "connecting" && hooks.delayed(reason)),
  ]);

  if (isOwn) lobby.watchStatus(({ state }) => state === "ended" && client.close());
  return lobby;
}
