// fake-page.js: the pages of a browser tab, as far as the client sees them: their events, and a store.

/**
 * A store like `sessionStorage`.
 * @param {Map<string, string>} [items]
 */
export function storage(items = new Map()) {
  return {
    items,
    getItem: (/** @type {string} */ key) => items.get(key) ?? null,
    setItem: (/** @type {string} */ key, /** @type {string} */ value) => void items.set(key, value),
    removeItem: (/** @type {string} */ key) => void items.delete(key),
  };
}

/**
 * Loads a page: clients that are created next belong to it.
 * @param {Map<string, string>} items Contents of the tab's store.
 */
export function loadPage(items) {
  const events = new EventTarget();
  Object.assign(globalThis, { document: {}, addEventListener: events.addEventListener.bind(events) });
  const fire = (/** @type {string} */ name, /** @type {boolean} */ persisted) =>
    events.dispatchEvent(Object.assign(new Event(name), { persisted }));
  return {
    store: storage(items),
    unload: () => fire("pagehide", false),
    cache: () => fire("pagehide", true),
    restore: () => fire("pageshow", true),
  };
}
