// Checks a project's room classes, and describes them for src/program.rs. Both engines use this file.
//
// It runs once per program, so on QuickJS, no room's runtime loads it or what only it imports.

import { Room } from "./api.js";
import { toJson } from "./embedder.js";
import { TABLES } from "./foreign.js";
import { closures, countingClosures, privateData } from "./hidden.js";
import { queueHooksOf } from "./queues.js";
import { rejectLostFields } from "./runner.js";
import { checkClass, unusedMembers } from "./unused.js";

/** @typedef {import("./runner.js").Runner} Runner */

/** Returns a `Described` of src/program.rs for each service. @param {Runner} runner */
export function describe(runner) {
  return toJson([...runner.classes.keys()].sort().map((service) => describeClass(runner, service)));
}

/** @param {Runner} runner @param {string} service */
function describeClass(runner, service) {
  runner.construct(service);
  const { room } = runner;
  checkClass(room);
  if (!runner.isEphemeral) rejectLostFields(privateData(room, Room));
  const warnings = checkClosures(runner);
  runner.checkSavable();

  const { options = {}, onAuth, migrate, name } = room.constructor;
  const tables = Object.fromEntries(TABLES.map((table) => [table, Object.keys(room[table]).sort()]));
  const hooks = { hasAuth: !!onAuth, hasMigrate: !!migrate, hasInput: !!room.onInput, hasTick: !!room.onTick };
  const hasPresenceHooks = Boolean(room.onDrop || room.onReconnect);
  const features = { hasPresenceHooks, hasDispose: !!room.onDispose, hasPartVersions: runner.hasPartVersions };
  const description = { name: service, options, ...tables, ...hooks, ...queueHooksOf(room), ...features };
  const known = runner.codec.knownNames?.() ?? [];
  return { service, className: String(name), description, known, warnings, ...unusedMembers(room, Room) };
}

/**
 * Throws for a closure that counts. Returns warnings for the others, which may only cache or forward.
 * @param {Runner} runner
 */
function checkClosures({ room, codec, isEphemeral }) {
  if (isEphemeral) return [];

  const isConstant = (/** @type {Function} */ value) => codec.isConstant?.(value) ?? false;
  const [counter] = countingClosures(room, Room, isConstant);
  if (counter !== undefined) {
    const ways = "put that variable in `state`. If the room needn't survive, set `ephemeral: true`";
    throw new TypeError(`\`${counter}\` is a closure that counts in a variable, which would be lost when the room moves: ${ways}`);
  }

  const names = closures(room, Room, isConstant);
  return names.map((name) => `\`${name}\` is a closure, whose variables start over after a move: put them in \`state\``);
}
