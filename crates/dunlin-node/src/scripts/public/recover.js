// recover.js: `dunlin dev` adds this script to each page. A page whose own script has failed can't reload itself, so
// this one shows the error, and reloads after the next edit.
(() => {
  const VERSION = "DUNLIN_PAGE_VERSION";
  const PAUSE_MS = 500;
  const TIMEOUT_MS = 5000;
  const { src } = /** @type {HTMLScriptElement} */ (document.currentScript);
  let isWatching = false;

  async function isEdited() {
    const response = await fetch(src, { cache: "no-store", signal: AbortSignal.timeout(TIMEOUT_MS) });
    return response.ok && !(await response.text()).includes(`"${VERSION}"`);
  }

  /** @param {Event} event */
  function describe(event) {
    if (event instanceof ErrorEvent) return event.filename ? `${event.filename}:${event.lineno}: ${event.message}` : event.message;
    return `Cannot load ${/** @type {HTMLScriptElement} */ (event.target).src || "a script"}, or a module that it imports`;
  }

  /** @param {string} error */
  function show(error) {
    const banner = document.createElement("dunlin-error");
    banner.role = "alert";
    banner.textContent = `${error}\nThis page reloads when you save a fix. Click to dismiss.`;
    banner.style.cssText = `position: fixed; inset: auto 0 0; z-index: 2147483647; padding: 12px 16px; background: #7f1d1d;
      color: #fff; font: 14px/1.5 monospace; white-space: pre-wrap; overflow-wrap: anywhere; cursor: pointer`;
    banner.addEventListener("click", () => banner.remove());
    // A script in the head can fail before there is a body.
    document.documentElement.append(banner);
  }

  /** @param {Event} event */
  async function handleError(event) {
    const { target } = event;
    if (isWatching || !(target === window || target instanceof HTMLScriptElement)) return;
    isWatching = true;
    show(describe(event));
    // A request fails while the node restarts.
    while (!(await isEdited().catch(() => false))) await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
    location.reload();
  }

  // The error of a script that can't be loaded doesn't bubble.
  addEventListener("error", handleError, { capture: true });
})();
