// Leaves a room, and waits for its hook. It's a function, so that applications' mocks of the client keep
// their type.

/** @import { RequestOptions } from "./calls.js" */
/** @import { Client } from "./client.js" */

/**
 * dunlin.d.ts describes it.
 * @param {Client} client
 * @param {string} service
 * @param {RequestOptions & { room?: string | number }} [options]
 */
export async function leaveRoom(client, service, { room, timeout, signal } = {}) {
  const seat = { service, room: room?.toString() };

  // The request goes first, so that whatever the handles' listeners call runs after the hook.
  const response = client.request("$member.release", seat, { timeout, signal });
  client.moduleEndStays(seat);
  await response;
}
