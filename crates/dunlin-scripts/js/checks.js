// Checks a project's room classes, and describes them for src/program.rs. Both engines use this file.
//
// It runs once per program, so on QuickJS, no room's runtime loads it or what only it imports.

import { Room } from "./api.js";
import { toJson } from "./embedder.js";
import { TABLES } from "./foreign.js";
import { closures, privateData } from "./hidden.js";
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
  runner.checkSavable();

  const { options = {}, onAuth, migrate, name } = room.constructor;
  const tables = Object.fromEntries(TABLES.map((table) => [table, Object.keys(room[table]).sort()]));
  const hooks = { hasAuth: !!onAuth, hasMigrate: !!migrate, hasInput: !!room.onInput, hasTick: !!room.onTick };
  const hasPresenceHooks = Boolean(room.onDrop || room.onReconnect);
  const features = { hasPresenceHooks, hasDispose: !!room.onDispose, hasPartVersions: runner.hasPartVersions };
  const description = { name: service, options, ...tables, ...hooks, ...queueHooksOf(room), ...features };
  const known = runner.codec.knownNames?.() ?? [];
  return { service, className: String(name), description, known, warnings: warningsOf(runner), ...unusedMembers(room, Room) };
}

/** A function that only caches or forwards looks the same, so a closure is no error. @param {Runner} runner */
function warningsOf({ room, codec, isEphemeral }) {
  if (isEphemeral) return [];

  const names = closures(room, Room, (value) => codec.isConstant?.(value) ?? false);
  return names.map((name) => `\`${name}\` is a closure, whose variables start over after a move: put them in \`state\``);
}
