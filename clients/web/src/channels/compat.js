// Gives the optional modules a client's old behaviors, which dunlin.js resolves in its own compat.js.
//
// Users copy files one by one, so this also connects files of different releases.

/** @import { Client } from "./channel.js" */
/** @typedef {import("../../channels.js").ModuleLegacy} ModuleLegacy */

/**
 * @param {Client} client
 * @returns {ModuleLegacy}
 */
export function legacyOf(client) {
  if (client.moduleLegacy) return client.moduleLegacy;

  // Up to 0.1.5, dunlin.js reports only the release, and accepts no newer one.
  const defaults = client.moduleOptions?.defaults;
  const isBefore015 = defaults !== "0.1.5";
  return {
    listsAcceptOtherFields: !defaults,
    listsNeedSubscription: isBefore015,
    listsIgnoreNewSessions: isBefore015,
    listsKeepDeniedRows: isBefore015,
    hooksKeepPreviousState: isBefore015,
    hooksWaitForNextSession: isBefore015,
    listsKeepDeniedQueries: true,
    listsIgnoreNewQueries: true,
    listsReadOnlyStatusFields: true,
  };
}

/** The rows.js and react.js of 0.1.5 import this. @param {Client} client */
export function hasDefaults015(client) {
  return client.moduleOptions?.defaults === "0.1.5";
}
