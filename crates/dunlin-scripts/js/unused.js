// Finds the members of a room's class that dunlin would never use: another framework's hooks and settings, and
// misspelled or misplaced ones. Both engines use this file.

import { adviceIn, IN_STATE, SETTINGS, TABLES } from "./foreign.js";

/** PartyKit's main hooks, with their replacements. A class may use these names for methods that it calls itself. */
const PARTYKIT_HOOKS = {
  onBeforeConnect: "static onAuth",
  onStart: "onCreate",
  onConnect: "onJoin",
  onMessage: "messages",
  onClose: "onLeave",
  onAlarm: "timers",
};

/** Further hooks of PartyKit and Colyseus. The same goes for them. */
const OTHER_HOOKS = {
  onBeforePatch: "compute the value in `sync`, or use `onTick`",
  onBeforeShutdown: "rooms move at a shutdown; for the process, import `onShutdown`",
  onUncaughtException: "import `onError`",
  onCacheRoom: "`state` survives a reload",
  onRestoreRoom: "`state` survives a reload",
  onInit: "use `onCreate`",
  requestJoin: "use `static onAuth`",
  onError: 'import it from "dunlin", and call it with your function',
  onShutdown: 'import it from "dunlin", and call it with your function',
  onException: "import `onError`",
  onRequest: "rooms serve no HTTP; use `messages`",
  onBeforeRequest: "rooms serve no HTTP; use `static onAuth`",
  onFetch: "rooms serve no HTTP; use `scripts.public` or an HTTP service",
  onSocket: "use `onJoin`",
  onCron: "use `setDeadline`",
  getConnectionTags: IN_STATE,
};

const STATIC_HOOKS = ["onAuth", "migrate"];
const HOOKS = ["onCreate", "onJoin", "onLeave", "onDrop", "onReconnect", "onMatchStart", "onInput", "onTick"];
const ALL_HOOKS = [...STATIC_HOOKS, ...HOOKS, "onDispose"];

/** Rejects a hook that can't run, such as an `onAuth` that isn't static, and another framework's option. @param {any} room */
export function checkClass(room) {
  for (const name of [...STATIC_HOOKS, ...HOOKS]) {
    const isStatic = STATIC_HOOKS.includes(name);
    if (name in (isStatic ? room : room.constructor)) {
      throw new TypeError(`\`${name}\` ${isStatic ? "must" : "can't"} be static`);
    }
  }

  for (const [name, value] of Object.entries(room.constructor.options ?? {})) {
    const advice = name !== "maxClients" && value !== undefined && adviceIn(SETTINGS, name);
    if (advice) throw new TypeError(`\`options.${name}\` doesn't exist: ${advice}`);
  }
}

/**
 * Returns the members that dunlin never uses, although they look as if it did. Each is a mistake unless the project
 * uses it itself. The fields are those of `Described` in src/program.rs.
 * @param {any} room
 * @param {Function} Base The class `Room`.
 */
export function unusedMembers(room, Base) {
  const own = namesOf(room, Base.prototype);
  const statics = namesOf(room.constructor, Base);

  /** @type {Record<"foreignHooks" | "foreignMembers" | "unknownHooks", Record<string, string>>} */
  const found = { foreignHooks: {}, foreignMembers: {}, unknownHooks: {} };
  for (const name of [...own, ...statics]) {
    const replacement = adviceIn(PARTYKIT_HOOKS, name);
    const problem = problemOf(name, statics.has(name));

    if (replacement) {
      found.foreignHooks[name] = replacement;
    } else if (problem) {
      found.foreignMembers[name] = problem;
    } else if (/^on[A-Z]/.test(name) && !ALL_HOOKS.includes(name)) {
      found.unknownHooks[name] = `nothing seems to call \`${name}\`: the hooks are ${ALL_HOOKS.join(", ")}`;
    }
  }
  return found;
}

/** @param {string} name @param {boolean} isStatic */
function problemOf(name, isStatic) {
  if (isStatic && (TABLES.includes(name) || name === "onDispose")) return `\`${name}\` can't be static`;

  const setting = adviceIn(SETTINGS, name);
  if (setting) return `\`${name}\` has no effect: ${setting}`;

  // Without its `onAuth`, a room admits everyone.
  if (name !== "onAuth" && /^on(auth|auht|atuh)(enticat|ori[sz]|$)/i.test(name)) {
    return `\`${name}\` would never run: use \`onAuth\``;
  }

  const intended = ALL_HOOKS.find((hook) => hook !== name && hook.toLowerCase() === name.toLowerCase());
  const advice = intended ? `use \`${intended}\`` : adviceIn(OTHER_HOOKS, name);
  return advice && `\`${name}\` would never run: ${advice}`;
}

/** Returns the names that an object has or inherits, apart from those of `base`. @param {object | null} object @param {object} base */
function namesOf(object, base) {
  /** @type {Set<string>} */
  const names = new Set();
  for (let link = object; link && link !== base; link = Object.getPrototypeOf(link)) {
    for (const name of Object.getOwnPropertyNames(link)) names.add(name);
  }
  return names;
}
