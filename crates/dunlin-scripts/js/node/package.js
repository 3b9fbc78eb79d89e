// Makes the server's API the only one, however a project reaches the package `dunlin`. The project's own copy of
// that package is for types and tests, and knows no rooms.

import Module from "node:module";
import * as api from "../api.js";
import { logins } from "../web.js";

const IMPORTED = new URL("../api.js", import.meta.url).href;
/**
 * The API's name in the cache of `require`. Node takes it for an addon, so it never reads the file, not even to find
 * re-exports, and it uses the real `require` where a loader's CommonJS otherwise gets an imitation.
 */
const REQUIRED = "dunlin:/api.node";

/** Resolves the name `dunlin`. @param {Iterable<string>} conditions */
export function resolveApi(conditions = []) {
  const isRequired = [...conditions].includes("require");
  return isRequired ? { url: REQUIRED, shortCircuit: true } : { url: IMPORTED, format: "module", shortCircuit: true };
}

/** @param {NodeJS.Dict<NodeJS.Module>} cache That of `require`. */
export function shareApi(cache) {
  for (const [file, loaded] of Object.entries(cache)) {
    if (!file.endsWith("/js/api.js") || !loaded?.exports.Room || !loaded.exports.ApiError) continue;

    adoptClasses(loaded.exports);
    if (loaded.exports.onError) adoptHooks(Module.createRequire(file)("./hooks.js"));
    if (loaded.exports.login) adoptLogins(Module.createRequire(file)("./web.js").logins);
  }

  // A bundle contains ../testing/dunlin.js, which looks here first.
  Object.defineProperty(globalThis, Symbol.for("dunlin"), { value: api });
  // This hides the entry from code that clears the cache.
  Object.defineProperty(cache, REQUIRED, { value: Object.assign(new Module(REQUIRED), { exports: api, loaded: true }) });

  // That imitation skips the hooks, and so does `require.resolve` in older releases.
  const resolveFilename = Reflect.get(Module, "_resolveFilename");
  Reflect.set(Module, "_resolveFilename", (/** @type {unknown[]} */ ...values) =>
    values[0] === "dunlin" ? REQUIRED : resolveFilename.apply(Module, values),
  );
}

/** Turns the classes that a preload has imported before our start into forms of the server's. @param {typeof api} copy */
function adoptClasses({ ApiError, Room }) {
  for (const name of Object.getOwnPropertyNames(Room.prototype)) {
    if (name !== "constructor") Reflect.deleteProperty(Room.prototype, name);
  }
  Object.setPrototypeOf(Room.prototype, api.Room.prototype);

  Object.setPrototypeOf(ApiError.prototype, api.ApiError.prototype);
  Object.defineProperty(ApiError, Symbol.hasInstance, {
    /** @this {Function} @param {unknown} error */
    value(error) {
      return Function.prototype[Symbol.hasInstance].call(this === ApiError ? api.ApiError : this, error);
    },
  });
}

/** Takes the hooks that a preload has registered with its copy, and those that it will. @param {typeof import("../hooks.js")} copy */
function adoptHooks({ errorHooks, shutdownHooks }) {
  for (const hook of errorHooks) api.onError(hook);
  for (const hook of shutdownHooks) api.onShutdown(hook);

  Object.assign(errorHooks, { add: api.onError });
  Object.assign(shutdownHooks, { add: api.onShutdown });
}

/** Otherwise, a `login` from a preload's copy would leave the server open. @param {typeof logins} copy */
function adoptLogins(copy) {
  logins.isUsed ||= copy.isUsed;
  Object.defineProperties(copy, {
    isUsed: {
      set(isUsed) {
        logins.isUsed = isUsed;
      },
    },
    isSealed: { get: () => logins.isSealed },
  });
}
