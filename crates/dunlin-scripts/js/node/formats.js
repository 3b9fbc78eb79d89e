// Tells ES modules from CommonJS, and loads TypeScript in both forms if the project has no loader for it.

import fs from "node:fs";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { compileFunction } from "node:vm";
import { Compiler } from "../compile/compiler.js";

const { default: loadTypeScript } = await import(new URL("../../vendor/typescript.min.js", import.meta.url).href);

const COMMON_JS_NAMES = /\b(require|module|exports|__dirname|__filename)\b/;

/** The places of errors whose stacks lack them. @type {WeakMap<object, { url: string, line?: number }>} */
export const origins = new WeakMap();

/** @param {Error} error @param {string} url @param {number} [line] */
export function withOrigin(error, url, line) {
  origins.set(error, { url, line });
  return error;
}

/** @param {string} url */
export const isTypeScript = (url) => url.startsWith("file:") && /\.[cm]?ts$/.test(new URL(url).pathname);

/** Whether a file's extension or package declares it an ES module. @param {string} file */
export function isModule(file) {
  if (/\.[cm][jt]s$/.test(file)) return /\.m[jt]s$/.test(file);

  for (let folder = path.dirname(file); ; folder = path.dirname(folder)) {
    const manifest = path.join(folder, "package.json");
    if (fs.existsSync(manifest)) return typeIn(manifest) === "module";
    if (folder === path.dirname(folder)) return false;
  }
}

/** Node reports an invalid file itself. @param {string} manifest */
function typeIn(manifest) {
  try {
    return JSON.parse(textOf(manifest)).type;
  } catch {
    return undefined;
  }
}

/** Node has no decoder that selects the encoding by the byte order mark. @param {string | URL} file */
function textOf(file) {
  const bytes = fs.readFileSync(file);
  return new TextDecoder(bytes[0] === 0xff ? "utf-16le" : "utf-8").decode(bytes);
}

/**
 * Compiles TypeScript as for QuickJS. Node's own stripping rejects enums.
 * @type {import("node:module").LoadHookSync}
 */
export function load(url, context, next) {
  if (!isTypeScript(url)) return next(url, context);

  const source = codeOf(url);
  return { format: isCommonJs(fileURLToPath(url), source) ? "commonjs" : "module", source, shortCircuit: true };
}

/** @param {string} file @param {string} code */
function isCommonJs(file, code) {
  if (file.endsWith(".cts")) return true;
  if (!COMMON_JS_NAMES.test(code) || isModule(file)) return false;

  try {
    compileFunction(code, ["exports", "require", "module", "__filename", "__dirname"]);
    return true;
  } catch {
    return false;
  }
}

/** The compiler takes megabytes of the rooms' heap, and is rarely needed again. @type {WeakRef<Compiler> | undefined} */
let lastCompiler;
/** The search for an error's place reads all files again, while rooms wait. @type {Map<string, { text: string, code: string }>} */
const compiled = new Map();

/** Returns a file's JavaScript, in which each line keeps its number. @param {string} url @returns {string} */
export function codeOf(url) {
  const text = textOf(new URL(url));
  if (!isTypeScript(url)) return text;

  const known = compiled.get(url);
  const code = known?.text === text ? known.code : compile(url, text);
  compiled.set(url, { text, code });
  return code;
}

/** @param {string} url @param {string} text */
function compile(url, text) {
  const file = fileURLToPath(url);
  const compiler = lastCompiler?.deref() ?? new Compiler(loadTypeScript(), { readFile, realpath });
  lastCompiler = new WeakRef(compiler);

  try {
    return compiler.compile(file, text, formatOf(file));
  } catch (/** @type {any} */ { message, line }) {
    throw withOrigin(line ? new SyntaxError(message) : new Error(message), url, line);
  }
}

/** @param {string} file @returns {import("../compile/compiler.js").Format} */
function formatOf(file) {
  if (file.endsWith(".cts")) return "commonjs";
  return isModule(file) ? "node-module" : "either";
}

/** @param {string} file */
function readFile(file) {
  try {
    return textOf(file);
  } catch {
    return undefined;
  }
}

/** @param {string} file */
function realpath(file) {
  try {
    return fs.realpathSync(file);
  } catch {
    return file;
  }
}
