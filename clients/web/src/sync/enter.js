// The functions that enter a room.
import { Synced } from "./handle.js";
import { remember, textsOf } from "./recent.js";

/** @import { Client, Entrance, SyncOptions } from "./handle.js" */

/**
 * Enters a room as `client.stay` does, and follows its state.
 * @param {Client} client
 * @param {string} route
 * @param {unknown} [body]
 * @param {SyncOptions} [options]
 */
export function sync(client, route, body, options = {}) {
  const service = route.slice(0, route.lastIndexOf("."));
  // The call enters its room even if the handle is closed before the response.
  if (options.room === undefined) remember(client, service, JSON.stringify(textsOf(body)));
  return new Synced(client, service, options, (hooks) => [
    // `stay` recognizes its room only if the call or the response contains the key.
    client.on("$room.left", hooks.left),
    client.on("$room.ended", (event) => event?.reason === "closed" && hooks.left(event)),
    client.stay(route, body, (answer) => hooks.entered(body, answer), {
      ...hooks,
      again: options.again,
      room: options.room,
      entering() {
        hooks.entering(true);
        // The room then sends its state without waiting for `$sync`, ahead of the next round's events.
        if (client.state === "connected" && client.takesMemberCalls) client.notify("$member.follow", {});
      },
    }),
  ]);
}

/**
 * Follows the state of a room that another module enters.
 * @param {Client} client
 * @param {string} service
 * @param {string} room
 * @param {Entrance} entrance
 */
export function moduleFollow(client, service, room, entrance) {
  return new Synced(client, service, { room }, entrance);
}
