// `TestProject`: loads a project's room classes, and finds their services in any copy of its modules.

import { classesOf, servicesOf } from "../runner.js";

/** @typedef {import("./modules.js").Load} Load */

export class TestProject {
  /** The classes of the latest load, by service. @type {Map<string, any>} */
  classes = new Map();
  /** All classes that were loaded with each class. @type {WeakMap<Function, Map<string, any>>} */
  #loadedWith = new WeakMap();
  #importFresh;

  /** @param {(load: Load) => ReturnType<Load>} importFresh */
  constructor(importFresh) {
    this.#importFresh = importFresh;
  }

  /** @param {Load} load @param {boolean} isFresh Whether to evaluate the modules again. */
  async load(load, isFresh) {
    const exports = await (isFresh ? this.#importFresh(load) : load());
    // Node finds only some names of a CommonJS module.
    const classes = classesOf(typeof exports.default === "object" ? { ...exports.default, ...exports } : exports);
    for (const Class of classes.values()) this.#loadedWith.set(Class, classes);
    this.classes = classes;
    return classes;
  }

  /** @param {Load} load @param {boolean} isFresh @param {string} service */
  async loadClass(load, isFresh, service) {
    const classes = await this.load(load, isFresh);
    if (classes.has(service)) return classes.get(service);
    throw new TypeError(`the module exports no room \`${service}\`; it has: ${[...classes.keys()].join(", ") || "none"}`);
  }

  /** @param {Function} Class */
  servicesOf(Class) {
    // The test's own imports are another copy of the modules.
    const loaded = this.#loadedWith.has(Class) ? Class : [...this.classes.values()].find(({ name }) => name === Class.name);
    return servicesOf(this.#loadedWith.get(loaded) ?? new Map(), loaded);
  }
}
