// Keeps a client's key from changing the built-in objects and the classes that all rooms of a process share.
//
// In `votes[poll][name] = 1`, the poll `__proto__` or `constructor` leads to such an object. A field that is
// added there, such as `isAdmin`, seems to exist everywhere, and a method that is overwritten or deleted
// breaks every room.
//
// Freezing would break packages, because `object.toString = ...` fails if the inherited property is
// read-only. So each method becomes an accessor, whose setter gives an heir a property of its own.

/**
 * Call it after the project has loaded its polyfills.
 * @param {object[]} [prototypes] Those of the project's classes whose instances a state can hold.
 */
export function closeIntrinsics(prototypes = []) {
  guardPrototypes([Array.prototype, ...prototypes]);

  for (const owner of [Object.prototype, Array.prototype, Function.prototype, Object, Array]) {
    for (const name of Object.getOwnPropertyNames(owner)) lock(owner, name);
    restoreFastProperties(owner);
  }
  for (const prototype of [Object.prototype, Array.prototype]) Object.preventExtensions(prototype);
}

/** @param {object} owner @param {string} name */
function lock(owner, name) {
  const { value, writable, configurable } = Object.getOwnPropertyDescriptor(owner, name) ?? {};
  if (!configurable) return;
  if (typeof value === "function") Object.preventExtensions(value);

  // Redefining it would make V8 run `map`, `filter` and `slice` over ten times slower.
  if (owner === Array.prototype && name === "constructor") return;
  if (!writable || typeof value !== "function") {
    Object.defineProperty(owner, name, { configurable: false });
    return;
  }

  /** @this {unknown} @param {unknown} replacement */
  function set(replacement) {
    if (this === owner) rejectWrite(name, replacement);
    else Reflect.defineProperty(Object(this), name, { value: replacement, writable: true, enumerable: true, configurable: true });
  }
  // Without this mark, the package get-intrinsic would take the getter for the method.
  const get = Object.assign(() => value, { originalValue: value });
  Object.defineProperty(owner, name, { get, set, configurable: false });
}

/**
 * A function is ignored, because a late polyfill may assign one for a method that exists.
 * @param {string} name
 * @param {unknown} value
 */
function rejectWrite(name, value) {
  if (typeof value === "function") return;

  throw new TypeError(`cannot overwrite the built-in \`${name}\`, which all rooms share; use a Map for keys from clients`);
}

/**
 * Makes `__proto__` return a read-only view of these prototypes. They can't be locked:
 * `Array.prototype.constructor` has to stay writable, and a constructor may write to its own prototype.
 * @param {object[]} prototypes
 */
function guardPrototypes(prototypes) {
  const { get, set, configurable } = Object.getOwnPropertyDescriptor(Object.prototype, "__proto__") ?? {};
  // Node's flags can remove or freeze the accessor.
  if (!get || !set || !configurable) return;

  const views = new Map(prototypes.map((prototype) => [prototype, readOnlyView(prototype)]));
  const originals = new Map(Array.from(views, ([prototype, view]) => [view, prototype]));
  Object.defineProperty(Object.prototype, "__proto__", {
    get() {
      const prototype = get.call(this);
      return views.get(prototype) ?? prototype;
    },
    set(prototype) {
      set.call(this, originals.get(prototype) ?? prototype);
    },
  });
}

/** @param {object} prototype */
function readOnlyView(prototype) {
  /** @type {object} */
  const view = new Proxy(prototype, {
    set: (target, name, value, receiver) => receiver !== view && Reflect.set(target, name, value, receiver),
    deleteProperty: () => false,
  });
  return view;
}

/**
 * V8 turns an object with redefined properties into a hash table, which makes `Array.isArray` several times
 * slower. It undoes that for a prototype in use.
 * @param {object} owner
 */
function restoreFastProperties(owner) {
  const heir = Object.create(owner);
  for (let reads = 0; reads < 20; reads++) void heir.absent;
}
