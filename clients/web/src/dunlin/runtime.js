// What the client takes from its platform.

/** The globals, or minigame.js's polyfills. @type {any} */
export const runtime = Reflect.get(globalThis, "dunlinRuntime") ?? globalThis;
if (!runtime.TextDecoder || !runtime.AbortController) throw new TypeError("unsupported runtime: import minigame.js first");

/**
 * Runs `fn` in a new task, after all promise callbacks. Timers are the last resort, because hidden pages
 * throttle them.
 */
export function nextTask(fn) {
  const { setImmediate, MessageChannel } = runtime;
  if (setImmediate) return setImmediate(fn);
  if (!MessageChannel) return setTimeout(fn, 0);
  const { port1, port2 } = new MessageChannel();
  port1.onmessage = () => {
    port1.close();
    fn();
  };
  port2.postMessage(null);
}

/** Whether the platform adds its own cookies to each connection. */
export function hasCookieJar() {
  return Boolean(runtime.document ?? runtime.WorkerGlobalScope) || runtime.navigator?.product === "ReactNative";
}

export function randomId() {
  const half = () => ((Math.random() * 2 ** 32) >>> 0).toString(16).padStart(8, "0");
  return half() + half();
}
