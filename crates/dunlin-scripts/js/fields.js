// Tells the top-level fields that a room has added or deleted from those that a new release adds or renames.
//
// The stored form has two lists in its root: `{"$": "Object", "v": state, "deleted": names, "declared": names}`.
// `declared` names the initial fields, and `deleted` those of them that the state lacks. An empty list is left out.

/** @typedef {{ deleted?: string[], declared?: string[] }} FieldLists */

/** @param {string} text */
const hasTaggedRoot = (text) => text.startsWith('{"$":');

/**
 * Adds the lists of fields to a packed state.
 * @param {string[]} chunks Its text. The first and the last chunk change.
 * @param {object} state
 * @param {string[]} initialFields
 */
export function addFieldLists(chunks, state, initialFields) {
  const deleted = initialFields.filter((field) => !Object.hasOwn(state, field));

  let lists = "";
  if (deleted.length > 0) lists += `,"deleted":${JSON.stringify(deleted)}`;
  if (initialFields.length > 0) lists += `,"declared":${JSON.stringify(initialFields)}`;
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
  if (gained.length > 0 && lost !== undefined && !isMigrated) {
    const advice = "raise `version`, and convert it in `migrate`";
    throw new TypeError(`\`state\` has lost the field \`${lost}\` and gained \`${gained[0]}\`, as in a rename: ${advice}`);
  }

  for (const field of gained) state[field] = initial[field];
}
