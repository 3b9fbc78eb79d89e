// The module `dunlin/testing`, which index.d.ts documents. Read next: room.js.

import { createRequire } from "node:module";

// As in dunlin.js, this keeps our own files out of Vitest's module cache.
const require = createRequire(import.meta.url);
const { importFresh } = require("./modules.js");
const { TestRoom } = require("./room.js");

/** A variable, so that tools don't look for this package in projects that lack it. */
const VITEST = "vitest";

/**
 * @param {import("./modules.js").Load} load
 * @param {string} service
 * @param {import("./room.js").Settings} [settings]
 */
export async function open(load, service, settings = {}) {
  const vitest = process.env.VITEST ? await import(/* @vite-ignore */ VITEST) : undefined;
  return TestRoom.open(load, service, settings, (next) => importFresh(next, vitest?.vi.resetModules));
}
