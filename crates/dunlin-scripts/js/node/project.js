// Imports the project, and finds the places of its errors in the original sources.

import { spawnSync } from "node:child_process";
import module from "node:module";
import path from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { codeOf, isModule, isTypeScript, load, origins, withOrigin } from "./formats.js";
import { resolveApi, shareApi } from "./package.js";

const LOADER = /\b(tsx|ts-node|swc-node|oxc-node|jiti|tsimp)\b/;
const STACK_LEN_MAX = 8192;

const ADD_TSX = "add `--import tsx` to `scripts.node`";
/** The errors of TypeScript that was written to be compiled to CommonJS. */
const EXPECTS_COMMON_JS = /^Named export '|^The requested module '(?!\.|node:|dunlin')|^(require|__dirname|__filename) is not defined/;

/** The URLs of the project's own files, including missing ones. @type {Set<string>} */
const urls = new Set();
/** The errors of relative imports that found no file. @type {WeakSet<Error>} */
const missingFiles = new WeakSet();
let entryPath = "";
/** Who loads TypeScript. Our hook is added for the first such file, so JavaScript meets none of its side effects. */
let loader = /** @type {"project" | "dunlin" | undefined} */ (undefined);

export const projectFiles = () => [...urls].map((url) => fileURLToPath(url));

/** @param {string} url */
const isOwn = (url) => url.startsWith("file:") && !url.includes("/node_modules/");
/** @param {string} file A path or URL. */
const nameOf = (file) => path.relative(path.dirname(entryPath), file.startsWith("file:") ? fileURLToPath(file) : file);
/** @param {string} text @param {number} offset */
const lineAt = (text, offset) => text.slice(0, Math.max(0, offset)).split("\n").length;

/** Returns the entry's exports. @param {string} entry An absolute path. */
export async function importProject(entry) {
  entryPath = entry;
  const require = module.createRequire(entry);
  // Like `node`, this leaves a CommonJS project to a hook such as ts-node/register.
  const isRequired = /\.c?tsx?$/.test(entry) && isHook(require.extensions[".ts"]) && !isModule(entry);
  if (isRequired || LOADER.test([process.env.NODE_OPTIONS, ...process.execArgv].join(" "))) loader = "project";

  shareApi(require.cache);
  module.registerHooks({ resolve });

  try {
    if (isRequired) return exportsOf(require(entry));

    // Node finds only some names of a CommonJS module.
    const { "module.exports": whole, ...named } = await import(pathToFileURL(entry).href);
    const isCommonJs = entry in require.cache && require.cache[entry]?.exports === (whole ?? named.default);
    return isCommonJs ? exportsOf(named.default) : named;
  } catch (error) {
    throw explainImportError(error);
  }
}

/** Some releases of Node have a function of their own for that extension. @param {Function | undefined} extension */
const isHook = (extension) => extension !== undefined && extension.name !== "loadTS";

/** @param {any} exports Those of a CommonJS module. */
const exportsOf = (exports) => (typeof exports === "function" ? { default: exports } : { ...exports });

/** Finds an error's place, and adds the cure if that is a loader. @param {unknown} error */
function explainImportError(error) {
  // tsx reports a syntax error from within esbuild, with the place in its message.
  const [, file, line, problem] = String(error).match(/^(\/.+):(\d+):\d+: ERROR: (.*)$/m) ?? [];
  if (file) return withOrigin(new SyntaxError(problem), pathToFileURL(file).href, Number(line));
  if (!(error instanceof Error)) return error;

  if (!origins.has(error)) findOrigin(error);
  if (framesOf(error).length === 0) withOrigin(error, pathToFileURL(entryPath).href);
  if (loader === "project") return error;

  const [summary] = error.message.split("\n");
  if (missingFiles.has(error)) error.message = `${summary}; name the file with its own extension, or ${ADD_TSX}`;
  else if (needsLoader(error)) error.message = `${summary}; ${ADD_TSX}`;
  return error;
}

/** The stack of a module that can't be compiled or linked has no line of that module. @param {Error} error */
function findOrigin(error) {
  if (!(error instanceof SyntaxError)) return;

  // Node starts the stack with the place, except for a syntax error in an ES module.
  const [, file, line] = error.stack?.match(/^((?:file:|\/).*):(\d+)\n/) ?? [];
  if (file) {
    withOrigin(error, file.startsWith("/") ? pathToFileURL(file).href : file, Number(line));
    return;
  }
  if (framesOf(error).length > 0) return;

  // It reveals that one only when it exits with the error.
  for (const url of [...urls].reverse()) {
    const options = { input: readableCodeOf(url), env: {} };
    const report = String(spawnSync(process.execPath, ["--check", "--input-type=module"], options).stderr);
    if (report.includes(error.message)) {
      withOrigin(error, url, Number(report.match(/:(\d+)\n/)?.[1] ?? 1));
      return;
    }
  }
}

/** @param {Error} error */
function needsLoader(error) {
  const isJsx = /^Unknown file extension "\.[jt]sx"/.test(error.message);
  return isJsx || (!isModule(entryPath) && EXPECTS_COMMON_JS.test(error.message));
}

/** @type {import("node:module").ResolveHookSync} */
function resolve(specifier, context, next) {
  if (specifier === "dunlin") return resolveApi(context.conditions);

  try {
    const resolved = next(specifier, context);
    if (isOwn(resolved.url)) urls.add(resolved.url);
    if (!loader && isTypeScript(resolved.url)) {
      loader = "dunlin";
      module.registerHooks({ load });
    }
    return resolved;
  } catch (error) {
    const parent = context.parentURL ?? "";
    if (!(error instanceof Error) || !urls.has(parent)) throw error;

    if (specifier.startsWith(".")) {
      urls.add(new URL(specifier, parent).href);
      missingFiles.add(error);
    }
    const text = readableCodeOf(parent);
    throw withOrigin(error, parent, lineAt(text, text.indexOf(specifier)));
  }
}

/** Returns the project's lines in a stack, or else those of packages. @param {any} error */
function framesOf(error) {
  const origin = origins.get(error);
  if (origin) return [origin.line ? `${nameOf(origin.url)}:${origin.line}` : nameOf(origin.url)];

  // The message may quote a client, who could fake a frame or make the pattern slow.
  const stack = String(error?.stack).replace(`: ${error?.message}`, "").slice(0, STACK_LEN_MAX);
  const frames = [...stack.matchAll(/^ +at (?:async )?(?:.*? \()?((?:file:|\/).+):(\d+):\d+\)?$/gm)];
  const own = frames.filter(([, file]) => !file.includes("/node_modules/"));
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
