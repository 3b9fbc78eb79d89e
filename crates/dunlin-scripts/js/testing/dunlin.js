// The module `dunlin` as tests import it. The server resolves that name to its own copy of api.js.

import { createRequire } from "node:module";

// Vitest would evaluate an imported file again for each move, and create another `Room` class.
const require = createRequire(import.meta.url);

export const { ApiError, Room } = require("../api.js");

const PREFIX = "SCRIPT_";
const variables = Object.entries(process.env).filter(([name]) => name.startsWith(PREFIX));

export const env = Object.freeze(Object.fromEntries(variables.map(([name, value]) => [name.slice(PREFIX.length), value])));
