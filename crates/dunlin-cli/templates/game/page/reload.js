// reload.js: replaces a page whose version of the API is no longer served. With the option `store` the new page continues the session.
//
// During a deployment old and new servers answer in turn, and an old node does not know the version of a new page either. So the page reloads only
// when its script has another version several times in a row.

/** Consecutive downloads that must have another version. One old server among this many behind a round-robin balancer delays the reload. */
const DOWNLOADS = 8;
const PAUSE_MIN_MS = 1000;
const PAUSE_MAX_MS = 15_000;
const DOWNLOAD_TIMEOUT_MS = 10_000;
/** The wait after a reload that has fetched the old page again. It doubles with each such reload. */
const RETRY_MS = 4000;

/** @param {number} ms */
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/**
 * @param {import("./dunlin.js").Client<any>} client
 * @param {string} version The option `api` of the client.
 * @param {string} script The URL of the file that has this version in double quotes.
 */
export function reloadWhenOutdated(client, version, script) {
  const key = `reloads of ${version}`;
  const reloads = Number(sessionStorage.getItem(key));
  let isWatching = false;

  async function isReplaced() {
    for (let count = 0; count < DOWNLOADS; count += 1) {
      // This also replaces the copy in the browser's cache, which a reload may use.
      const response = await fetch(script, { cache: "reload", signal: AbortSignal.timeout(DOWNLOAD_TIMEOUT_MS) });
      if (!response.ok || (await response.text()).includes(`"${version}"`)) return false;
    }
    return true;
  }

  // Unlike the event `$outdated`, the property also shows that the client has changed to a node that serves it.
  client.on("state", async () => {
    if (isWatching || !client.isOutdated) return;
    isWatching = true;
    if (reloads > 0) await sleep(RETRY_MS * 2 ** Math.min(reloads - 1, 10));
    for (let pause = PAUSE_MIN_MS; client.isOutdated; pause = Math.min(1.5 * pause, PAUSE_MAX_MS)) {
      if (await isReplaced().catch(() => false)) {
        sessionStorage.setItem(key, String(reloads + 1));
        return location.reload();
      }
      await sleep(pause);
    }
    isWatching = false;
  });
}
