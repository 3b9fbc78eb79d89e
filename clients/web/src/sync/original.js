// Finds the object behind a reactive store's proxy. See shared/proxies.js.

/**
 * Returns the client or handle behind a proxy, and anything else as it is. Modules keep their
 * state by an object's identity, and their own reads must not become dependencies of the caller's effect.
 * @template T
 * @param {T} object
 * @returns {T}
 */
export function moduleOriginalOf(object) {
  // An object that only inherits from a handle may override its members.
  const isKnown = Object.prototype.hasOwnProperty.call(object ?? {}, "moduleOriginal");
  return isKnown ? Object(object).moduleOriginal() : object;
}
