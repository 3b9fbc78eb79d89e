// Turns a browser page's events into the connection's.
import { runtime } from "./runtime.js";

/** @import { Parts } from "./parts.js" */

/**
 * Checks the connection when the network returns or the page becomes visible, and handles navigation away
 * from the page and back.
 * @param {Parts} parts
 */
export function watchPage(parts) {
  const { client, driver, gatherer, login, page, retry } = parts;
  const { document, navigator } = runtime;
  /** @type {(target: any, name: string, fn: (event: PageTransitionEvent) => void) => void} */
  const listen = (target, name, fn) => target?.addEventListener?.(name, fn, { signal: page.signal });

  listen(runtime, "online", () => client.check());
  listen(document, "visibilitychange", () => {
    if (document.visibilityState === "visible" && navigator?.onLine !== false) client.check();
    gatherer?.handleVisibility();
    if (document.visibilityState === "visible") login.check();
  });
  // The user may have signed in or out in another window.
  listen(runtime, "focus", () => login.check());
  if (retry === null) return;

  listen(runtime, "pagehide", ({ persisted }) => leavePage(parts, persisted));
  listen(runtime, "pageshow", ({ persisted }) => {
    if (persisted) driver.handle({ type: "show" });
  });
}

/**
 * @param {Parts} parts
 * @param {boolean} isCached Whether the browser keeps the page for the Back button.
 */
function leavePage({ client, connection, driver, listeners, options, session }, isCached) {
  if (session && !isCached && !options.store) {
    // A page that is unloaded can't resume its session without a store.
    if (client.state === "connected") listeners.emit("$unload");
    return client.close();
  }

  if (session && client.state === "connected") listeners.emit("$pagehide");
  if (!connection.isCached) session?.leavePage();
  // A cached page can't respond, and must not receive the kick that the next page's login causes.
  if (isCached) driver.handle({ type: "cache" });
}
