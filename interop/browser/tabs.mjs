// tabs.mjs: checks in a real browser that a session follows its tab: through a reload, the Back button, a copy of the tab and React's strict mode.
//
// Usage: node tabs.mjs URL, with the address of the demo. The pages are this check's own; the gate and dunlin.js are those of the demo.
import { createServer } from "node:http";
import { connect } from "node:net";
import { launch } from "./chromium.mjs";
import { assert, claim, commandLine, verdict, WAIT_MS } from "./claims.mjs";

const [url] = commandLine();
const library = await (await fetch(new URL("dunlin.js", url))).text();

/** `?strict` first creates a client and closes it, and `?two` has two clients. */
const PAGE = `<!doctype html><title>tab</title><a href="/next">next</a><script type="module">
  import { connect } from "/dunlin.js";
  const open = () => connect("ws://" + location.host + "/", { reconnect: { minDelay: 50 }, store: sessionStorage });
  if (location.search === "?strict") open().close();
  window.clients = location.search === "?two" ? [open(), open()] : [open()];
  window.entries = 0;
  window.drops = 0;
  clients[0].stay("Lab.session", {}, () => (entries += 1));
  clients[0].on("drop", () => (drops += 1));
  addEventListener("pageshow", ({ persisted }) => (window.isRestored = persisted));
</script>`;

/** Serves the pages, and passes WebSockets on to the gate with the gate's own origin. */
async function serve() {
  const gate = new URL(url);
  const server = createServer((request, response) => {
    const isLibrary = request.url === "/dunlin.js";
    response.setHeader("content-type", isLibrary ? "text/javascript" : "text/html");
    response.end(isLibrary ? library : PAGE);
  });
  server.on("upgrade", (request, socket) => {
    const upstream = connect(Number(gate.port), gate.hostname);
    const headers = Object.entries({ ...request.headers, host: gate.host, origin: gate.origin });
    upstream.write(`GET / HTTP/1.1\r\n${headers.map(([name, value]) => `${name}: ${value}\r\n`).join("")}\r\n`);
    socket.pipe(upstream).pipe(socket);
    socket.on("error", () => upstream.destroy());
    upstream.on("error", () => socket.destroy());
  });
  await new Promise((resolve) => server.listen(0, "127.0.0.1", () => resolve(null)));
  return `http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (server.address()).port}/`;
}

/**
 * The IDs of a page's sessions, when its clients are connected. They are read as text, because they exceed the integers of JavaScript.
 * @param {import("playwright-core").Page} page
 */
async function sessions(page) {
  await page.waitForFunction("window.clients?.every(({ state }) => state === 'connected') && entries > 0", null, { timeout: WAIT_MS });
  const ask = "async (client) => new TextDecoder().decode(await client.request('Lab.session', {}, { binary: true }))";
  return String(await page.evaluate(`Promise.all(clients.map(${ask}))`));
}

const home = await serve();
const browser = await launch({ ignoreDefaultArgs: ["--disable-back-forward-cache"] });

/** Opens a tab, and returns it with its sessions. */
async function openTab(query = "") {
  const page = await (await browser.newContext()).newPage();
  page.setDefaultTimeout(WAIT_MS);
  await page.goto(home + query);
  return { page, before: await sessions(page) };
}

try {
  for (const [query, what] of [["", "a page"], ["?strict", "a page in strict mode"], ["?two", "a page with two clients"]]) {
    await claim(`${what} keeps its sessions through two reloads`, async () => {
      const { page, before } = await openTab(query);
      assert(new Set(before.split(",")).size === (query === "?two" ? 2 : 1), `its sessions are ${before}`);
      for (let reload = 0; reload < 2; reload += 1) {
        await page.reload();
        assert((await sessions(page)) === before, "it has other sessions");
      }
    });
  }
  await claim("a link and the Back button keep the session, and the restored page repeats its stay", async () => {
    const { page, before } = await openTab();
    await page.click("a");
    await page.waitForURL("**/next");
    assert((await sessions(page)) === before, "the next page has another session");
    // Playwright does not follow a page out of the cache, so the protocol of the browser is used.
    const devtools = await page.context().newCDPSession(page);
    const evaluate = async (/** @type {string} */ expression) =>
      (await devtools.send("Runtime.evaluate", { expression, awaitPromise: true }).catch(() => null))?.result.value;
    await evaluate("history.back()");
    for (const end = Date.now() + WAIT_MS; !(await evaluate("location.pathname === '/' && isRestored && entries === 2")); ) {
      assert(Date.now() < end, `not restored from the cache, or not connected: ${await evaluate("[isRestored, clients[0].state].join()")}`);
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
    const after = await evaluate("clients[0].request('Lab.session', {}, { binary: true }).then((id) => new TextDecoder().decode(id))");
    assert(after === before, "the restored page has another session");
  });
  await claim("a copy of a tab gets its own session, and the first tab stays connected", async () => {
    const { page, before } = await openTab();
    const [copy] = await Promise.all([page.waitForEvent("popup"), page.evaluate("void window.open(location.href)")]);
    const copied = await sessions(copy);
    assert(copied !== before, "the copy has taken the session");
    await copy.reload();
    assert((await sessions(copy)) === copied, "the copy has lost its session in a reload");
    assert((await sessions(page)) === before && (await page.evaluate("drops")) === 0, "the first tab was disconnected");
  });
} finally {
  await browser.close();
}
verdict();
