// Tells a top-level field that a room has deleted from one that a new release adds. Both are missing from the
// stored state, but only the new one takes its initial value.
//
// The stored form lists the deleted fields in its root: `{"$": "Object", "v": state, "deleted": names}`. A state
// without deleted fields has no such list.

/** @param {string} text */
const hasTaggedRoot = (text) => text.startsWith('{"$":');

/**
 * Returns the stored form with the list of deleted fields.
 * @param {string} text The packed state.
 * @param {object} state
 * @param {string[]} initialFields
 */
export function withDeletedFields(text, state, initialFields) {
  const deleted = initialFields.filter((field) => !Object.hasOwn(state, field));
  if (deleted.length === 0) return text;

  const openRoot = hasTaggedRoot(text) ? text.slice(0, -1) : `{"$":"Object","v":${text}`;
  return `${openRoot},"deleted":${JSON.stringify(deleted)}}`;
}

/**
 * Gives a restored state the initial values of the fields that it has never had.
 * @param {Record<string, unknown>} state
 * @param {Record<string, unknown>} initial
 * @param {string} text The stored form.
 */
export function addNewFields(state, initial, text) {
  const missing = Object.keys(initial).filter((field) => !Object.hasOwn(state, field));
  if (missing.length === 0) return;

  /** @type {{ deleted?: string[] }} */
  const { deleted = [] } = hasTaggedRoot(text) ? JSON.parse(text) : {};
  for (const field of missing) {
    if (!deleted.includes(field)) state[field] = initial[field];
  }
}
