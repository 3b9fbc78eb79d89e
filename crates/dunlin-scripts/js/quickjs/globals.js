// A script's globals on QuickJS. ../dunlin.d.ts documents them.

import { toJson } from "../embedder.js";
import { checkOptions, operation } from "./main.js";
import { embedder } from "./natives.js";

/**
 * @param {string} url
 * @param {{ method?: string, headers?: Record<string, string | number>, body?: string | null }} [init]
 */
async function fetch(url, init = {}) {
  checkOptions("fetch", init, ["method", "headers", "body"]);
  const { method = "GET" } = init;
  const body = init.body ?? "";
  if (typeof body !== "string") throw new TypeError("the body of `fetch` must be a string");

  const headers = Object.fromEntries(Object.entries(init.headers ?? {}).map(([name, value]) => [name, String(value)]));
  const response = await operation("Fetch", { url, method: method.toUpperCase(), headers }, body);
  const received = new Map(Object.entries(response.headers));
  return {
    ok: response.status >= 200 && response.status < 300,
    status: response.status,
    headers: { get: (/** @type {string} */ name) => received.get(name.toLowerCase()) ?? null },
    text: async () => response.body,
    json: async () => JSON.parse(response.body),
  };
}

/** @param {unknown} value */
function show(value) {
  if (value instanceof Error) return `${value}\n${value.stack}`.trimEnd();
  try {
    return typeof value === "object" ? toJson(value) : String(value);
  } catch {
    return "[an object without a JSON form]";
  }
}

/** @type {(level: string) => (...values: unknown[]) => void} */
const logger = (level) => (...values) => embedder.log(level, values.map(show).join(" "));

function noTimers() {
  throw new TypeError("a callback can't move with its room: use `this.setTimer(name, ms)` or `onTick`");
}

Object.assign(globalThis, {
  console: Object.fromEntries(["debug", "log", "info", "warn", "error"].map((level) => [level, logger(level)])),
  fetch,
  setTimeout: noTimers,
  setInterval: noTimers,
});

// Without this accessor, `__proto__` is a key like any other, even in `scores[name] = ...`.
Reflect.deleteProperty(Object.prototype, "__proto__");

// The log shows collections as the synchronized state does.
Object.defineProperty(Map.prototype, "toJSON", {
  writable: true,
  value() {
    return Object.fromEntries(this);
  },
});
Object.defineProperty(Set.prototype, "toJSON", {
  writable: true,
  value() {
    return [...this];
  },
});
