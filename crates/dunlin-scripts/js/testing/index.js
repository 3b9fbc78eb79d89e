// The module `dunlin/testing`, which index.d.ts documents. Read next: node.js and room.js.

import { createRequire } from "node:module";

// As in dunlin.js, this keeps our own files out of Vitest's module cache.
const require = createRequire(import.meta.url);
const { importFresh } = require("./modules.js");
const { TestNode } = require("./node.js");

/** A variable, so that tools don't look for this package in projects that lack it. */
const VITEST = "vitest";

const SERVER_SETTINGS = ["channels", "moves", "call"];

/**
 * @param {import("./modules.js").Load} load
 * @param {string} service
 * @param {import("./room.js").Settings & { channels?: string[] }} [settings]
 */
export async function open(load, service, { channels, ...settings } = {}) {
  const node = await nodeFor("open", load, { channels, moves: settings.moves });
  return node.open(service, settings);
}

/** @param {import("./modules.js").Load} load @param {import("./node.js").ServerSettings} [settings] */
export async function serve(load, settings = {}) {
  const unknown = Object.keys(settings).find((name) => !SERVER_SETTINGS.includes(name));
  if (unknown) throw new TypeError(`\`serve\` has no setting \`${unknown}\`: it has ${SERVER_SETTINGS.join(", ")}`);

  const node = await nodeFor("serve", load, settings);
  await node.project.load(load, settings.moves !== false);
  return node;
}

/** @param {string} method @param {import("./modules.js").Load} load @param {import("./node.js").ServerSettings} settings */
async function nodeFor(method, load, settings) {
  if (typeof load !== "function") throw new TypeError(`\`${method}\` needs a function, such as \`() => import("./rooms.ts")\``);

  const vitest = process.env.VITEST ? await import(/* @vite-ignore */ VITEST) : undefined;
  return new TestNode(load, settings, (next) => importFresh(next, vitest?.vi.resetModules));
}
