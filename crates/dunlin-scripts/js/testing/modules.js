// Evaluates a project's modules again, as a new server would. Packages are evaluated only once.

import Module from "node:module";
import { sep } from "node:path";
import { fileURLToPath } from "node:url";

/** @typedef {() => Promise<Record<string, any>>} Load */

/** Node caches modules by their URL, so each import adds this parameter with a new value. */
const PARAMETER = "dunlin-move";

const OWN_FOLDER = fileURLToPath(new URL("..", import.meta.url));
const API = fileURLToPath(new URL("dunlin.js", import.meta.url));
const { cache } = Module.createRequire(import.meta.url);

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
    forgetCommonJs();
    if (!resetModules) return importWithNewUrls(load);
    resetModules();
    return load();
  });
  lastImport = exports.catch(() => {});
  return exports;
}

/** This applies only if the rooms themselves are CommonJS. An ES project keeps such files, as it does packages. */
function forgetCommonJs() {
  const files = Object.keys(cache).filter((file) => !file.split(sep).includes("node_modules") && !file.startsWith(OWN_FOLDER));
  const requiresApi = files.some((file) => cache[file]?.children?.some((child) => child.filename === API));
  if (!requiresApi) return;

  for (const file of files) delete cache[file];
}

/** @param {Load} load */
async function importWithNewUrls(load) {
  if (importCount === 0) Module.registerHooks({ resolve });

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
