// Evaluates a project's modules again, as a new server would. Packages are evaluated only once.

import Module from "node:module";

/** @typedef {() => Promise<Record<string, any>>} Load */

/** Node caches modules by their URL, so each import adds this parameter with a new value. */
const PARAMETER = "dunlin-move";

let importCount = 0;
let isImporting = false;
/** @type {Promise<unknown>} */
let lastImport = Promise.resolve();

/**
 * @param {Load} load
 * @param {() => void} [resetModules] Clears the cache of a test runner that has its own module loader.
 */
export function importFresh(load, resetModules) {
  // The module cache is global, so concurrent tests take turns.
  const exports = lastImport.then(() => {
    if (!resetModules) return importWithNewUrls(load);
    resetModules();
    return load();
  });
  lastImport = exports.catch(() => {});
  return exports;
}

/** @param {Load} load */
async function importWithNewUrls(load) {
  if (importCount === 0) {
    const registerHooks = Reflect.get(Module, "registerHooks");
    if (!registerHooks) throw new Error(`dunlin/testing needs Node 22.15 or later, but this is ${process.version}`);
    registerHooks({ resolve });
  }

  importCount++;
  isImporting = true;
  try {
    return await load();
  } finally {
    isImporting = false;
  }
}

/**
 * @param {string} specifier
 * @param {{ parentURL?: string, conditions: Iterable<string> }} context
 * @param {(specifier: string, context: object) => { url: string }} next
 */
function resolve(specifier, context, next) {
  const resolved = next(specifier, context);
  const isInProject = resolved.url.startsWith("file:") && !resolved.url.includes("/node_modules/");
  if (!isInProject || [...context.conditions].includes("require")) return resolved;

  // A handler's own `import()` must find the modules that its room was loaded with.
  const inherited = context.parentURL?.startsWith("file:") && new URL(context.parentURL).searchParams.get(PARAMETER);
  if (!inherited && !isImporting) return resolved;

  const url = new URL(resolved.url);
  url.searchParams.set(PARAMETER, inherited || String(importCount));
  return { ...resolved, url: url.href };
}
