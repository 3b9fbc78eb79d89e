// The releases that the option `defaults` can name, and the old behaviors that each one ends.
//
// Invariants: no other module of the client's core names or compares a release. A release ends all that the
// previous ones have ended. A released entry never changes.

/** @typedef {NonNullable<import("../../dunlin.js").Options["defaults"]>} Release */
/** @typedef {import("../../dunlin.js").Legacy} Legacy */

/** Oldest first. @type {Release[]} */
export const RELEASES = ["0.1.4", "0.1.5", "0.1.6"];

export const NEWEST_DEFAULTS = RELEASES[RELEASES.length - 1];

/**
 * Resolves the option `defaults` into the old behaviors that it leaves on. dunlin.d.ts describes each one.
 * @param {Release | undefined} defaults
 * @returns {Legacy}
 */
export function resolveLegacy(defaults) {
  if (defaults && !RELEASES.includes(defaults)) throw new TypeError("unknown release in options.defaults");

  const until = (/** @type {Release} */ release) => isBefore(defaults, release);
  return {
    staysDisconnected: until("0.1.4"),
    startsNewSessions: until("0.1.4"),
    emitsGapAlias: until("0.1.4"),
    listsAcceptOtherFields: until("0.1.4"),

    ignoresUserChanges: until("0.1.5"),
    renewsSilently: until("0.1.5"),
    listsNeedSubscription: until("0.1.5"),
    listsIgnoreNewSessions: until("0.1.5"),
    listsKeepDeniedRows: until("0.1.5"),
    hooksKeepPreviousState: until("0.1.5"),
    hooksWaitForNextSession: until("0.1.5"),

    listsKeepDeniedQueries: until("0.1.6"),
    listsIgnoreNewQueries: until("0.1.6"),
    listsReadOnlyStatusFields: until("0.1.6"),
    pushesOutliveSession: until("0.1.6"),
    guessesUser: until("0.1.6"),
    eachFollowsPositions: until("0.1.6"),
    bodiesAreLossy: until("0.1.6"),
  };
}

/**
 * The release to report to the modules of 0.1.5. They test for exactly their own release, so with a newer one
 * they would show a previous user's data.
 * @param {Release | undefined} defaults
 */
export function releaseForOlderModules(defaults) {
  return isBefore(defaults, "0.1.5") ? defaults : "0.1.5";
}

/**
 * @param {Release | undefined} defaults
 * @param {Release} release
 */
function isBefore(defaults, release) {
  return !defaults || RELEASES.indexOf(defaults) < RELEASES.indexOf(release);
}
