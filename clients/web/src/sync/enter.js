// The functions that enter a room and wait for it.
import { DunlinError } from "../../dunlin.js";
import { Synced } from "./handle.js";
import { remember, textsOf } from "./recent.js";
import { runtime } from "./runtime.js";

/** @import { Client, Entrance, SyncOptions, SyncStatus } from "./handle.js" */

/** How long `whenLive` waits, which is more than a cluster needs to replace a node, and its retry pause. */
const LIVE_WAIT_MAX_MS = 15_000;
const LIVE_RETRY_MS = 200;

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
export function follow(client, service, room, entrance) {
  return new Synced(client, service, { room }, entrance);
}

/**
 * Makes a request once the handle is live, and retries it if the session wasn't in the room.
 * @template T
 * @param {{ status: SyncStatus, moduleUserChanges?: number, moduleIdentity?: Client["moduleIdentity"] }} handle
 * @param {() => Promise<T>} request
 */
export async function whenLive(handle, request) {
  const deadline = runtime.performance.now() + LIVE_WAIT_MAX_MS;
  const userChanges = handle.moduleUserChanges;
  const holdCount = handle.moduleIdentity?.holdCount;

  while (handle.status.state !== "ended" && runtime.performance.now() < deadline) {
    if (handle.moduleUserChanges !== userChanges) {
      throw new DunlinError("dropped", "the user has changed", { details: { reason: "other_user" } });
    }

    // A room that admits guests can be live before the login.
    const isHeld = handle.moduleIdentity?.isHeld(holdCount);
    try {
      if (handle.status.state === "live" && !isHeld) return await request();
    } catch (error) {
      if (!(error instanceof DunlinError) || error.details?.reason !== "not_in_room") throw error;
    }
    await new Promise((resolve) => setTimeout(resolve, LIVE_RETRY_MS));
  }
  throw new DunlinError("not_connected", "cannot send the request: the room is not live");
}
