// The functions that enter a room.
import { rejectRemovedOptions } from "../shared/removed.js";
import { Synced } from "./handle.js";
import { moduleOriginalOf } from "./original.js";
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
  rejectRemovedOptions(options);
  client = moduleOriginalOf(client);
  const service = route.slice(0, route.lastIndexOf("."));
  return new Synced(client, service, options, (hooks) => moduleEnter(client, route, body, options, hooks));
}

/**
 * Makes a handle's entering call. Returns the functions that stop it.
 * @param {Client} client
 * @param {string} route
 * @param {unknown} body
 * @param {SyncOptions} options
 * @param {import("../../sync.js").EntranceHooks} hooks
 * @returns {(() => void)[]}
 */
export function moduleEnter(client, route, body, options, hooks) {
  // The call enters its room even if the handle is closed before the response.
  if (options.room === undefined) remember(client, route.slice(0, route.lastIndexOf(".")), JSON.stringify(textsOf(body)));

  const stay = client.stay(route, body, (answer) => hooks.entered(body, answer), {
    ...hooks,
    room: options.room,
    moduleSync: { startsOver: options.startsOver ?? false },
    entering: () => hooks.entering(true),
  });
  const isOwn = (/** @type {{ stay?: number }} */ event) => (event.stay ?? stay.moduleId) === stay.moduleId;

  return [
    client.on("$room.opened", (event) => event && isOwn(event) && hooks.opened(event)),
    // `stay` doesn't know the key from a snapshot.
    client.on("$room.left", hooks.left),
    client.on("$room.ended", (event) => event?.reason === "closed" && hooks.left(event)),
    stay,
  ];
}

/**
 * Follows the state of a room that another module enters.
 * @param {Client} client
 * @param {string} service
 * @param {string} room
 * @param {Entrance} entrance
 */
export function moduleFollow(client, service, room, entrance) {
  return new Synced(moduleOriginalOf(client), service, { room }, entrance);
}
