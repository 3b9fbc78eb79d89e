// client.js: the constructor of the tests' clients, and the releases that tests of an old behavior run with.
import { NEWEST_DEFAULTS, connect as connectAsGiven } from "../dunlin.js";
import { RELEASES } from "../src/dunlin/compat.js";

/** @typedef {import("../dunlin.js").Options} Options */

/** Each value of the option `defaults`, oldest first. */
export const ALL_DEFAULTS = [undefined, ...RELEASES];

/**
 * Same as `connect`, with the newest defaults unless the options have `defaults`, even as `undefined`.
 * @param {string | URL} url
 * @param {Options} [options]
 */
export function connect(url, options) {
  return connectAsGiven(url, { defaults: NEWEST_DEFAULTS, ...options });
}

/**
 * Whether `defaults` is this release or a later one.
 * @param {Options["defaults"]} defaults
 * @param {Options["defaults"]} release
 */
export function isAtLeast(defaults, release) {
  return ALL_DEFAULTS.indexOf(defaults) >= ALL_DEFAULTS.indexOf(release);
}
