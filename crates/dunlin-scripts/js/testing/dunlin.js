// The module `dunlin` as tests import it. The server resolves that name to its own copy of api.js.

import { createRequire } from "node:module";

/** The server's copy, if this file runs there because a bundle contains it. */
const served = Reflect.get(globalThis, Symbol.for("dunlin"));

// Vitest would evaluate an imported file again for each move, and create another `Room` class.
export const { ApiError, channels, login, onError, onShutdown, Room, rooms, synced, users } = served ?? createRequire(import.meta.url)("../api.js");

const PREFIX = "SCRIPT_";
const variables = Object.entries(process.env).filter(([name]) => name.startsWith(PREFIX));

export const env = served?.env ?? Object.freeze(Object.fromEntries(variables.map(([name, value]) => [name.slice(PREFIX.length), value])));
