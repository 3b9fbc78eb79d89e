// Imports the project, and finds the places of its errors in the original sources.

import { spawnSync } from "node:child_process";
import fs from "node:fs";
import module from "node:module";
import path from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";

/**
 * `node:module` since Node 22.15.
 * @typedef {(name: string, context: { parentURL?: string }, next: Function) => any} Hook
 * @typedef {typeof import("node:module") & { registerHooks(hooks: { resolve?: Hook, load?: Hook }): { deregister(): void } }} Modules
 */

const { registerHooks } = /** @type {Modules} */ (module);
const { transform } = await import(new URL("../../vendor/sucrase.min.js", import.meta.url).href);
const API = new URL("../api.js", import.meta.url).href;
const LOADER = /\b(tsx|ts-node|swc-node|oxc-node|jiti|tsimp)\b/;
const STACK_LEN_MAX = 8192;

/** The URLs of the project's own files, including missing ones. @type {Set<string>} */
const urls = new Set();
let entryPath = "";

export const projectFiles = () => [...urls].map((url) => fileURLToPath(url));

/** @param {string} url */
const isOwn = (url) => url.startsWith("file:") && !url.includes("/node_modules/");
/** @param {string} url */
const isTypeScript = (url) => url.startsWith("file:") && /\.m?ts$/.test(url);
/** @param {string} file A path or URL. */
const nameOf = (file) => path.relative(path.dirname(entryPath), file.startsWith("file:") ? fileURLToPath(file) : file);
/** @param {string} text @param {number} offset */
const lineAt = (text, offset) => text.slice(0, Math.max(0, offset)).split("\n").length;

/** Returns the entry's exports. @param {string} entry An absolute path. */
export async function importProject(entry) {
  entryPath = entry;
  const hasLoader = LOADER.test([process.env.NODE_OPTIONS, ...process.execArgv].join(" "));
  registerHooks(hasLoader ? { resolve } : { resolve, load });

  try {
    return await import(pathToFileURL(entry).href);
  } catch (error) {
    // tsx reports a syntax error from within esbuild, with the place in its message.
    const [, file, line, problem] = String(error).match(/^(\/.+):(\d+):\d+: ERROR: (.*)$/m) ?? [];
    if (file) throw Object.assign(new SyntaxError(problem), { place: `${nameOf(file)}:${line}` });

    if (!(error instanceof Error) || framesOf(error).length > 0) throw error;
    throw Object.assign(error, { place: placeOfImportError(error) ?? nameOf(entry) });
  }
}

/** @param {Error} error */
function placeOfImportError(error) {
  // Node starts the stack of a link error with its place.
  const [, file, line] = error.stack?.match(/^((?:file:|\/).*):(\d+)\n/) ?? [];
  if (file) return `${nameOf(file)}:${line}`;
  if (!(error instanceof SyntaxError)) return undefined;

  // It reveals a syntax error's place only when it exits with that error.
  for (const url of [...urls].reverse()) {
    const options = { input: readableCodeOf(url), env: {} };
    const report = String(spawnSync(process.execPath, ["--check", "--input-type=module"], options).stderr);
    if (report.includes(error.message)) return `${nameOf(url)}:${report.match(/:(\d+)\n/)?.[1] ?? 1}`;
  }
  return undefined;
}

/** @type {Hook} */
function resolve(specifier, context, next) {
  if (specifier === "dunlin") return { url: API, format: "module", shortCircuit: true };

  try {
    const resolved = next(specifier, context);
    if (isOwn(resolved.url)) urls.add(resolved.url);
    return resolved;
  } catch (error) {
    const parent = context.parentURL ?? "";
    if (!(error instanceof Error) || !urls.has(parent)) throw error;

    if (specifier.startsWith(".")) {
      urls.add(new URL(specifier, parent).href);
      error.message += "; name the file with its own extension, or add `--import tsx` to `scripts.node`";
    }
    const text = textOf(parent);
    throw Object.assign(error, { place: `${nameOf(parent)}:${lineAt(text, text.indexOf(specifier))}` });
  }
}

/** Strips types as for QuickJS. Node's own stripping rejects enums, and Node 22.15 lacks it. @type {Hook} */
function load(url, context, next) {
  return isTypeScript(url) ? { format: "module", source: codeOf(url), shortCircuit: true } : next(url, context);
}

/** @param {string} url */
function textOf(url) {
  const bytes = fs.readFileSync(new URL(url));
  return new TextDecoder(bytes[0] === 0xff ? "utf-16le" : "utf-8").decode(bytes);
}

/** Returns a file's JavaScript, in which each line keeps its number. @param {string} url @returns {string} */
function codeOf(url) {
  const text = textOf(url);
  if (!isTypeScript(url)) return text;

  /** @param {string} message @param {number} line */
  const syntaxError = (message, line = 1) => Object.assign(new SyntaxError(message), { place: `${nameOf(url)}:${line}` });
  let stripped;
  try {
    stripped = transform(text, { transforms: ["typescript"], disableESTransforms: true });
  } catch (/** @type {any} */ error) {
    throw syntaxError(error.message, error.loc?.line);
  }

  const [namespaceLine] = stripped.namespaceLines;
  if (namespaceLine) throw syntaxError("a `namespace` with values needs `--import tsx` in `scripts.node`", namespaceLine);
  return stripped.code;
}

/** Returns the project's lines in a stack, or else those of packages. @param {any} error */
function framesOf(error) {
  // The message may quote a client, who could fake a frame or make the pattern slow.
  const stack = String(error?.stack).replace(`: ${error?.message}`, "").slice(0, STACK_LEN_MAX);
  const frames = [...stack.matchAll(/^ +at (?:async )?(?:.*? \()?((?:file:|\/).+):(\d+):\d+\)?$/gm)];
  const own = frames.filter(([, file]) => !file.includes("/node_modules/"));
  if (own.length === 0 && typeof error?.place === "string") return [error.place];

  return [...new Set((own.length > 0 ? own : frames).map(([, file, line]) => `${nameOf(file)}:${line}`))];
}

/** The code of the files that `placeOf` has searched. @type {Map<string, string>} */
const searched = new Map();

/**
 * Finds a function by its text.
 * @param {Function} source
 * @param {number} offset Within the function's text.
 */
function placeOf(source, offset) {
  const text = Function.prototype.toString.call(source);
  for (const url of urls) {
    const code = searched.get(url) ?? readableCodeOf(url);
    searched.set(url, code);
    const start = code.indexOf(text);
    if (start < 0) continue;

    const line = lineAt(code, start + offset);
    const column = start + offset - code.lastIndexOf("\n", start + offset);
    /** @type {{ fileName?: string, lineNumber?: number } | undefined} */
    const origin = isTypeScript(url) ? undefined : module.findSourceMap(url)?.findOrigin(line, column);
    return origin?.fileName ? `${nameOf(origin.fileName)}:${origin.lineNumber}` : `${nameOf(url)}:${line}`;
  }
  return placeByName(source.name, text.slice(offset).match(/^\w+/)?.[0] ?? "");
}

/** Finds a member of a class whose text a loader has rewritten. @param {string} name @param {string} member */
function placeByName(name, member) {
  for (const [url, code] of searched) {
    const start = code.indexOf(`class ${name} `);
    if (start >= 0) return `${nameOf(url)}:${lineAt(code, start + code.slice(start).search(`\\b${member}\\b`))}`;
  }
  return name ? `\`${name}\`` : undefined;
}

/** The file may have been edited or removed since it was imported. @param {string} url */
function readableCodeOf(url) {
  try {
    return codeOf(url);
  } catch {
    return "";
  }
}

/** @type {import("../errors.js").Places} */
export const places = { framesOf, placeOf };
