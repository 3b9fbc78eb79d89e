// Lets a reactive store, such as Vue's or Valtio's, keep the library's objects behind proxies.
//
// A proxy has no private fields, so each member has to run on the object itself. A store also sees only the writes
// that go through its proxy, so a field that was read through one is assigned through it after a change.
//
// Several generated files contain a copy of this module, so that dunlin.js doesn't have to export it.

/** Assigning it changes nothing, but a store takes it for a new value. */
const TOUCH = Symbol("touch");
/** A store has one proxy for an object. This bounds the memory for a wrapper that creates one for each access. */
const PROXIES_MAX = 8;

/** @typedef {{ value: unknown, proxies: Set<any> }} Read A field's value, and the proxies that have returned it. */

/**
 * Makes an object's methods and fields work through a proxy. Returns the function to call after fields have changed.
 * @param {any} object
 * @param {(value: any) => unknown} [keep] Converts a field's value for a store.
 */
export function moduleAllowProxies(object, keep = (value) => value) {
  /** @type {Map<string, Read>} */
  const reads = new Map();
  const members = bindMethods(object);

  for (const [name, { value }] of descriptorsOf(members)) {
    if (typeof value === "function") continue;

    Object.defineProperty(object, name, {
      configurable: true,
      get() {
        const value = Reflect.get(members, name, object);
        if (this === object) return value;

        const read = reads.get(name) ?? { value, proxies: new Set() };
        reads.set(name, read);
        // Vue warns about a write to a read-only proxy, which wraps the one that tracks reads.
        if (read.proxies.size < PROXIES_MAX) read.proxies.add(this.__v_isReadonly ? this.__v_raw : this);
        return keep(value);
      },
      set(value) {
        if (value !== TOUCH) members[name] = value;
      },
    });
  }
  // Valtio reads its snapshots from the object itself. But it replaces this field's value with a proxy of its own.
  Object.defineProperty(object, "moduleChanges", { value: { count: 0 }, writable: true });

  return () => {
    object.moduleChanges.count += 1;
    for (const [name, read] of Array.from(reads)) {
      if (Object.is(read.value, object[name])) continue;

      reads.delete(name);
      read.proxies.forEach((proxy) => touch(proxy, name));
    }
  };
}

/**
 * Makes an object's methods work through a proxy. Returns a copy with its previous members.
 * @param {any} object
 */
export function bindMethods(object) {
  const members = Object.create(Object.getPrototypeOf(object));
  for (const name of Object.keys(object)) {
    Object.defineProperty(members, name, Object(Object.getOwnPropertyDescriptor(object, name)));
  }

  const define = (/** @type {string} */ name, /** @type {(...values: any[]) => unknown} */ value) =>
    Object.defineProperty(object, name, { value, configurable: true, writable: true });
  define("moduleOriginal", () => object);
  // Without this method, Pinia's `$patch` would merge a new object into the previous one.
  define("toJSON", () => ({ ...object }));
  for (const [name, { value }] of descriptorsOf(members)) {
    if (typeof value === "function") define(name, (...values) => members[name].apply(object, values));
  }
  return members;
}

/**
 * The own and inherited members of an object, without those that all objects have.
 * @param {object} object
 * @returns {[string, PropertyDescriptor][]}
 */
function descriptorsOf(object) {
  const prototype = Object.getPrototypeOf(object);
  if (!prototype) return [];

  const own = Object.entries(Object.getOwnPropertyDescriptors(object));
  return descriptorsOf(prototype).concat(own.filter(([name]) => name !== "constructor"));
}

/** @param {any} proxy @param {string} name */
function touch(proxy, name) {
  try {
    proxy[name] = TOUCH;
  } catch {
    // The proxy is read-only.
  }
}
