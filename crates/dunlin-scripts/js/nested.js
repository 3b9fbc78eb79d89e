// Finds a renamed field inside the plain objects of a room's initial state. Both engines use this file.
//
// A nested key counts as a field only if the class spells it out in `state = { ... }`. Any other may be an ID or a
// random choice, and differ between two rooms of one release. The stored form lists the fields' paths as `nested`.

/**
 * @typedef {object} Nested
 * @property {Set<string>} names The keys that the class spells out, at any depth.
 * @property {string[]} paths The nested fields of the initial state, such as `settings.volume`.
 */

/** Compilers can turn the field into a call, such as `define(this, "state", { ... })`. */
const INITIALIZER = /\bstate(?:\s*=|",)\s*\{/;
const KEY = /[\w$]+(?=\s*:)/g;

/** @param {any} value @returns {value is Record<string, unknown>} */
const isRecord = (value) => typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype;

/** Returns nothing if the initial state has no nested fields. @param {any} room @returns {Nested | undefined} */
export function nestedFieldsOf({ state, constructor: Class }) {
  if (!isRecord(state) || !Object.values(state).some(isRecord)) return undefined;

  const names = spelledKeys(Class);
  const paths = [];
  // The loop also visits the objects that it adds.
  /** @type {Map<Record<string, unknown>, string>} */
  const prefixes = new Map([[state, ""]]);
  for (const [object, prefix] of prefixes) {
    for (const name of Object.keys(object).filter((key) => names.has(key))) {
      const value = object[name];
      if (prefix !== "") paths.push(prefix + name);
      if (isRecord(value) && !prefixes.has(value)) prefixes.set(value, `${prefix}${name}.`);
    }
  }
  return paths.length > 0 ? { names, paths } : undefined;
}

/** Returns the keys in the initializers of a class and its bases. @param {Function} Class */
function spelledKeys(Class) {
  /** @type {Set<string>} */
  const names = new Set();
  for (let link = Class; link.prototype; link = Object.getPrototypeOf(link)) {
    const initializer = initializerIn(Function.prototype.toString.call(link));
    for (const name of initializer.match(KEY) ?? []) names.add(name);
  }
  return names;
}

/** A brace in a string only changes how much is checked. @param {string} source */
function initializerIn(source) {
  const start = source.search(INITIALIZER);
  if (start < 0) return "";

  const rest = source.slice(start);
  let depth = 0;
  for (const { 0: brace, index } of rest.matchAll(/[{}]/g)) {
    depth += brace === "{" ? 1 : -1;
    if (depth === 0) return rest.slice(0, index);
  }
  return rest;
}

/**
 * Returns the paths of a lost and a gained field in one object of a restored state.
 * @param {object} state
 * @param {object} initial This release's initial state.
 * @param {Nested} nested This release's.
 * @param {() => string[]} readStored Returns the paths that the saving release had. Only runs if a field is missing.
 */
export function findNestedRename(state, initial, { names, paths }, readStored) {
  const missing = paths.map((path) => locate(state, path)).filter(({ parent, name }) => parent && !Object.hasOwn(parent, name));
  if (missing.length === 0) return undefined;

  const stored = readStored();
  // A field may have moved into a constant or a shorthand, where the class no longer spells it out.
  const lost = stored
    .map((path) => locate(state, path))
    .filter((field) => exists(field) && !names.has(field.name) && !exists(locate(initial, field.path)));

  for (const gained of missing.filter(({ path }) => !stored.includes(path))) {
    const sibling = lost.find(({ parent }) => parent === gained.parent);
    if (sibling) return { lost: sibling.path, gained: gained.path };
  }
  return undefined;
}

/** @param {ReturnType<typeof locate>} field */
const exists = ({ parent, name }) => parent !== undefined && Object.hasOwn(parent, name);

/** Finds the object that should have a field, if the state still has it. @param {object} state @param {string} path */
function locate(state, path) {
  const keys = path.split(".");
  const name = /** @type {string} */ (keys.pop());

  /** @type {unknown} */
  let parent = state;
  for (const key of keys) parent = isRecord(parent) ? parent[key] : undefined;
  return { path, name, parent: isRecord(parent) ? parent : undefined };
}
