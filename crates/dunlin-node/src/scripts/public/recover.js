// recover.js: `dunlin dev` adds this script to each page. A page whose own script has failed can't reload itself, so
// this one does that after the next edit.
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
  async function handleError({ target }) {
    if (isWatching || !(target === window || target instanceof HTMLScriptElement)) return;
    isWatching = true;
    // A request fails while the node restarts.
    while (!(await isEdited().catch(() => false))) await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
    location.reload();
  }

  // The error of a script that can't be loaded doesn't bubble.
  addEventListener("error", handleError, { capture: true });
})();
