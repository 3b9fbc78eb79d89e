// What this file takes from its platform.

/** The globals, or minigame.js's polyfills. @type {typeof globalThis} */
export const runtime = Reflect.get(globalThis, "dunlinRuntime") ?? globalThis;
