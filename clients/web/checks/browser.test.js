// browser.test.js: `useChannel` in Chromium with a real node: server rendering, hydration, strict mode and
// `Activity`. The page is page.js.
import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { test } from "node:test";
import * as React from "react";
import { renderToString } from "react-dom/server";
import { launch } from "../../../interop/browser/chromium.mjs";
import { serve, skip } from "./node.js";
import { page as pageOf } from "./page.js";

const SECRET = "a secret of the test with more than 32 bytes";
const SETTINGS = [
  ...['clients.origins=["*"]', "clients.jwt.keys=secret", 'clients.jwt.algorithms=["HS256"]'],
  ...["channels.chat.history=20000", "channels.chat.linger=100ms", "channels.short.allow=anyone", "channels.short.history=2"],
];

const read = (/** @type {string} */ path) => readFileSync(new URL(path, import.meta.url), "utf8");
const numbers = (/** @type {number} */ first, /** @type {number} */ last) => Array.from({ length: last - first + 1 }, (_, index) => first + index);

/** React has no ES modules, so this one runs its development build, whose strict mode repeats effects. */
const REACT = `const process = { env: {} }, modules = {}, require = (name) => modules[name];
${["scheduler", "react", "react-dom", "react-dom/client"].map((name) => {
  const source = read(`node_modules/${name.split("/")[0]}/cjs/${name.replace("/", "-")}.development.js`);
  return `((exports, module) => { ${source} })(modules["${name}"] = {}, {});`;
}).join("\n")}
export const { hydrateRoot } = modules["react-dom/client"];
export const { ${Object.keys(React).filter((name) => /^[a-z]\w*$/i.test(name) && name !== "default")} } = modules.react;`;

/** @param {string} uid */
function tokenOf(uid) {
  const signed = [{ alg: "HS256" }, { sub: uid, exp: 4e9 }].map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  return `${signed}.${createHmac("sha256", SECRET).update(signed).digest("base64url")}`;
}

/**
 * The server has no client. `show` renders with other props, as `router.refresh()` of Next.js does.
 * @param {string} url
 * @param {object} props
 */
function html(url, props) {
  const imports = { react: "/react", "@dunlin/client/react": "/client/react.js" };
  return `<!doctype html><link rel="icon" href="data:,"><script type="importmap">${JSON.stringify({ imports })}</script>
    <main>${renderToString(pageOf(props))}</main><script type="module">
    import { hydrateRoot } from "react";
    import { connect } from "/client/dunlin.js";
    import { page, seen } from "/page.js";
    const client = connect("${url}", { user: { token: "${tokenOf("ann")}" }, store: sessionStorage });
    const props = { ...${JSON.stringify(props)}, client };
    const root = hydrateRoot(document.querySelector("main"), page(props));
    Object.assign(window, { seen, show: (changes) => root.render(page(Object.assign(props, changes))) });
  </script>`;
}

test("useChannel in Chromium", { skip, timeout: 120_000 }, async (t) => {
  const [{ url, command }, browser] = await Promise.all([serve(t, SETTINGS, { secret: SECRET }), launch()]);
  const server = createServer((request, response) => {
    const { pathname, searchParams } = new URL(String(request.url), "http://page.test");
    response.setHeader("content-type", pathname === "/" ? "text/html" : "text/javascript");
    if (pathname === "/") response.end(html(url, JSON.parse(String(searchParams.get("props")))));
    else response.end(pathname === "/react" ? REACT : read(pathname.replace("/client/", "node_modules/@dunlin/client/").replace(/^\//, "")));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => Promise.all([browser.close(), server.close()]));
  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());

  /** @type {string[]} */
  const complaints = [];
  const tab = await browser.newPage();
  tab.setDefaultTimeout(20_000);
  tab.on("console", (message) => ["error", "warning"].includes(message.type()) && complaints.push(message.text()));
  tab.on("pageerror", (error) => complaints.push(error.message));

  const open = (/** @type {object} */ props) => tab.goto(`http://127.0.0.1:${port}/?${new URLSearchParams({ props: JSON.stringify(props) })}`);
  const show = (/** @type {object} */ changes) => tab.evaluate(`show(${JSON.stringify(changes)})`);
  const seen = (/** @type {string} */ name) => tab.evaluate(`seen.${name}`);
  const position = async (/** @type {string} */ channel) => (await command("position", { channel })).position;
  /** @type {(lines: unknown[], state?: string) => Promise<unknown>} */
  const shows = (lines, state = "live") =>
    tab.waitForFunction(`document.querySelector("p[title=${state}]")?.textContent === ${JSON.stringify(lines.join())}`)
      .catch(async () => assert.fail(`instead of ${lines.slice(0, 9)}: ${(await tab.innerHTML("main")).slice(0, 200)} ${complaints}`));
  /**
   * Publishes numbers, and resolves with the last position.
   * @type {(channel: string, first: number, last?: number) => Promise<string>}
   */
  const publish = async (channel, first, last = first) => {
    const commands = numbers(first, Math.min(last, first + 999)).map((body) => ({ publish: { channel, event: "onLine", body } }));
    const { results } = await command("batch", { commands });
    return first + 999 < last ? publish(channel, first + 1000, last) : results.at(-1).position;
  };
  /** Resolves when the node has seen the last subscription end. */
  const emptied = async (/** @type {string} */ channel) => {
    for (const began = Date.now(); (await command("members", { channel })).user_count > 0; ) assert.ok(Date.now() - began < 20_000, "still present");
  };
  /** @type {(name: string, run: () => Promise<unknown>) => Promise<void>} */
  const claim = (name, run) => t.test(name, async () => {
    await run();
    assert.deepEqual(complaints.splice(0), []);
  });

  await claim("the rows of the server and the items have each line once, in each render, when `since` changes", async () => {
    const name = "chat:rows";
    const first = { rows: [1], options: { since: await publish(name, 1) } };
    await publish(name, 2);
    await open({ name, ...first });
    await shows([1, 2]);
    const since = await publish(name, 3);
    await publish(name, 4, 130);
    await shows(numbers(1, 130));
    await show({ rows: [1, 2, 3], options: { since } });
    await publish(name, 131);
    await shows(numbers(1, 131));
    assert.deepEqual([await seen("calls"), await seen("hook.items.length"), await seen("pages")], [numbers(2, 131), 128, [1]]);
    // The Back button of a router can bring earlier rows.
    await show(first);
    await tab.waitForFunction("seen.hook.items.length === 130");
    assert.deepEqual((await seen("calls")).slice(130), ["reset", ...numbers(2, 131)]);
    for (const text of await seen("texts")) assert.equal(text, numbers(1, text.split(",").length).join());
  });

  for (const start of ["nothing", "since", "last"]) {
    await claim(`with ${start}, it continues after \`Activity\` has hidden it, and with other \`data\``, async () => {
      const name = `chat:${start}`;
      const options = { since: { since: await position(name) }, last: { last: 2 } }[start];
      await open({ name, options });
      await shows([]);
      await publish(name, 1, 2);
      await shows([1, 2]);
      await show({ isHidden: true });
      await emptied(name);
      await publish(name, 3);
      await show({ isHidden: false });
      await shows([1, 2, 3]);
      await show({ options: { ...options, data: "other" } });
      await publish(name, 4);
      await shows([1, 2, 3, 4]);
      assert.deepEqual([await seen("calls"), (await seen("texts")).lastIndexOf("")], [[1, 2, 3, 4], 0]);
    });
  }

  await claim("it reports what the history or `keep` has dropped", async () => {
    const name = "short:pond";
    const since = await publish(name, 1);
    await publish(name, 2, 6);
    await open({ name, options: { since, last: 5, keep: 3 } });
    await shows(["cut", 5, 6]);
    assert.deepEqual(await seen("calls"), ["reset", 5, 6]);
    await show({ rows: [6], options: { since: await position(name), last: 5, keep: 3 } });
    await publish(name, 7, 9);
    await shows([6, 7, 8, 9]);
    await publish(name, 10, 20);
    await shows([6, "cut", 18, 19, 20]);
  });

  await claim("erased items vanish, also while it is hidden, and `events` selects items", async () => {
    const name = "chat:erased";
    const positions = [await publish(name, 1), await publish(name, 2), await publish(name, 3)];
    await command("publish", { channel: name, event: "onOther", body: "other" });
    await open({ name, options: { last: 9, events: ["onLine"] } });
    await shows([1, 2, 3]);
    await command("pass", { channel: name, event: "onLine", body: "passing" });
    await command("erase", { channel: name, position: positions[1] });
    await shows([1, 3]);
    await show({ isHidden: true });
    await emptied(name);
    await command("erase", { channel: name, position: positions[0] });
    await show({ isHidden: false });
    await shows([3]);
    assert.deepEqual(await seen("calls"), [1, 2, 3, "erased", "erased"]);
  });

  await claim("`retry` continues after a removal, and a page that was left is not present for the grace period", async () => {
    const name = "chat:removed";
    await open({ name });
    await shows([]);
    await command("leave", { channel: name, user: "ann" });
    await shows([], "ended");
    await publish(name, 1);
    await tab.evaluate("seen.hook.retry()");
    await shows([1]);
    await tab.goto("about:blank");
    await emptied(name);
  });

  await claim("15,000 pieces survive a reload, in a few renders", async () => {
    const name = "chat:answer";
    await publish(name, 1, 14_000);
    await open({ name, options: { last: 20_000 } });
    await publish(name, 14_001, 15_000);
    await shows(numbers(1, 15_000));
    await tab.reload();
    await shows(numbers(1, 15_000));
    assert.ok((await seen("texts.length")) < 40);
  });

  await claim("without a name it waits, and an invalid one reaches an error boundary", async () => {
    await open({});
    await shows([], "joining");
    await show({ name: "chat:later" });
    await shows([]);
    await show({ name: "pond" });
    assert.match(await tab.innerText("p[title=failed]"), /invalid channel name/);
    // React logs the errors that a boundary catches.
    complaints.length = 0;
  });
});
