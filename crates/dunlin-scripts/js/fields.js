// Tells the top-level fields that a room has added or deleted from those that a new release adds or renames.
//
// The stored form has two lists in its root: `{"$": "Object", "v": state, "deleted": names, "declared": names}`.
// `declared` names the initial fields, and `deleted` those of them that the state lacks. An empty list is left out.
// A third list, `nested`, has the paths of nested.js.

import { findNestedRename } from "./nested.js";

/** @typedef {{ deleted?: string[], declared?: string[], nested?: string[] }} FieldLists */
/** @typedef {import("./nested.js").Nested} Nested */

/** @param {string} text */
const hasTaggedRoot = (text) => text.startsWith('{"$":');

/**
 * Adds the lists of fields to a packed state.
 * @param {string[]} chunks Its text. The first and the last chunk change.
 * @param {object} state
 * @param {string[]} initialFields
 * @param {Nested} [nested]
 */
export function addFieldLists(chunks, state, initialFields, nested) {
  const deleted = initialFields.filter((field) => !Object.hasOwn(state, field));

  let lists = "";
  if (deleted.length > 0) lists += `,"deleted":${JSON.stringify(deleted)}`;
  if (initialFields.length > 0) lists += `,"declared":${JSON.stringify(initialFields)}`;
  if (nested) lists += `,"nested":${JSON.stringify(nested.paths)}`;
  if (lists === "") return;

  const last = chunks.length - 1;
  if (hasTaggedRoot(chunks[0])) chunks[last] = chunks[last].slice(0, -1);
  else chunks[0] = `{"$":"Object","v":${chunks[0]}`;
  chunks[last] += `${lists}}`;
}

/** @param {string} text The stored form. @returns {FieldLists} */
export const listsInText = (text) => (hasTaggedRoot(text) ? JSON.parse(text) : {});

/** @param {object} json The stored form, parsed. @returns {FieldLists} */
export const listsInJson = (json) => (Object.hasOwn(json, "$") ? json : {});

/**
 * Gives a restored state the initial values of the fields that it has never had. Throws if that may be a rename,
 * which would reset the field in every room.
 * @param {Record<string, unknown>} state
 * @param {Record<string, unknown>} initial
 * @param {() => FieldLists} readLists Only runs if a field is missing.
 * @param {boolean} isMigrated
 */
export function addNewFields(state, initial, readLists, isMigrated) {
  const missing = Object.keys(initial).filter((field) => !Object.hasOwn(state, field));
  if (missing.length === 0) return;

  const { deleted = [], declared = [] } = readLists();
  const gained = missing.filter((field) => !deleted.includes(field));
  const lost = declared.find((field) => Object.hasOwn(state, field) && !Object.hasOwn(initial, field));
  if (gained.length > 0 && lost !== undefined && !isMigrated) throw renameError(lost, gained[0]);

  for (const field of gained) state[field] = initial[field];
}

/**
 * Throws if a plain object in a restored state has both lost and gained a field.
 * @param {object} state
 * @param {object} initial
 * @param {Nested} nested
 * @param {() => FieldLists} readLists
 */
export function rejectNestedRename(state, initial, nested, readLists) {
  const rename = findNestedRename(state, initial, nested, () => readLists().nested ?? []);
  if (rename) throw renameError(rename.lost, rename.gained);
}

/** @param {string} lost @param {string} gained */
function renameError(lost, gained) {
  const advice = "raise `version`, and convert it in `migrate`";
  return new TypeError(`\`state\` has lost the field \`${lost}\` and gained \`${gained}\`, as in a rename: ${advice}`);
}
