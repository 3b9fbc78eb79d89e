// Finds the defaults of the project under test, so that its payloads and options mean the same as on its server.

import { existsSync, readFileSync } from "node:fs";

const SETTINGS_FILE = "dunlin.toml";
/** Oldest first. */
const RELEASES = ["0.1.4", "0.1.5", "0.1.6"];

/**
 * Returns the old behaviors of src/compat.rs that the tests imitate.
 * @param {string} [given] The setting `defaults` of `open`.
 * @returns {import("../embedder.js").Embedder["legacy"]}
 */
export function resolveLegacy(given) {
  const release = given ?? releaseOfProject();
  if (release !== undefined && !RELEASES.includes(release)) {
    throw new TypeError(`dunlin/testing doesn't know the defaults ${release}: it has ${RELEASES.join(", ")}`);
  }

  const predates = (/** @type {string} */ later) => release === undefined || RELEASES.indexOf(release) < RELEASES.indexOf(later);
  return { payloadsAreLossy: predates("0.1.6"), foreignNamesAreWarnings: predates("0.1.6") };
}

/** Returns `undefined` for settings that name no release. */
function releaseOfProject() {
  if (!existsSync(SETTINGS_FILE)) return RELEASES.at(-1);
  return readFileSync(SETTINGS_FILE, "utf8").match(/^[^#\n]*\bdefaults\s*=\s*["']([^"']*)/m)?.[1];
}
