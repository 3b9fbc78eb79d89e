// check.mjs: opens the demo in a real browser, breaks its cluster with the buttons, and checks what a visitor sees.
//
// Usage: node check.mjs URL [FOLDER]. One line is printed per claim, screenshots go into FOLDER, and the
// exit code is 0 when every claim holds. The browser is $CHROMIUM or /usr/bin/chromium.
import { join } from "node:path";
import { launch } from "./chromium.mjs";
import { assert, claim, commandLine, newPage, verdict, WAIT_MS } from "./claims.mjs";

const DESKTOP = { width: 1280, height: 800 };
const PHONE = { width: 390, height: 844 };
const NARROW = { width: 320, height: 700 };
const COUNTERS = ["lost", "duplicated", "reordered", "leaked"];
/** After this time the demo restores a link that was cut. */
const CUT_MS = 8_000;

const [url, folder] = commandLine();
const complaints = [];
/** While a node is away on purpose, a browser complains of connections to it. */
let isBroken = false;

async function openPage(browser, options, query = "") {
  const page = await newPage(browser, options, url, complaints, () => isBroken);
  const complain = (text) => {
    if (!isBroken) complaints.push(text);
  };
  page.on("requestfailed", (request) => complain(`failed: ${request.url()}`));
  page.on("response", (answer) => {
    if (answer.status() >= 400) complain(`${answer.status()}: ${answer.url()}`);
  });
  const address = new URL(url);
  for (const [name, value] of new URLSearchParams(query)) address.searchParams.set(name, value);
  await page.goto(address.href);
  await waitFor(page, () => window.__state?.me);
  return page;
}

const state = (page) => page.evaluate(() => window.__state);
const waitFor = (page, fn, argument) => page.waitForFunction(fn, argument, { timeout: WAIT_MS });
const tadpoles = (page) => page.evaluate(() => window.__pond().tadpoles);
const action = (page, name, node) =>
  page.locator(`[data-action="${name}"]${node ? `[data-node="${node}"]` : ""}`);

async function shoot(page, name) {
  if (folder) await page.screenshot({ path: join(folder, `${name}.png`) });
}

async function waitWhole(page) {
  await waitFor(page, () => {
    const { leader, nodes, links, under_way } = window.__state ?? {};
    const isUp = ({ phase }) => phase === "up";
    return leader && nodes.every(isUp) && links.every(isUp) && under_way.length === 0;
  });
}

async function assertZeros(page) {
  for (const name of COUNTERS) {
    const shown = await page.locator(`[data-counter="${name}"] dd`).innerText();
    assert(shown === "0", `${name} shows ${shown}`);
  }
}

async function waitMoved(page) {
  const before = await tadpoles(page);
  await waitFor(
    page,
    (earlier) => {
      const now = window.__pond().tadpoles;
      // A pond that was opened again has other tadpoles.
      for (const [key, { x, y }] of Object.entries(now)) earlier[key] ??= { x, y };
      const moved = Object.keys(now).filter((key) => Math.hypot(now[key].x - earlier[key].x, now[key].y - earlier[key].y) > 0.01);
      return moved.length >= 10;
    },
    before,
  );
}

async function checkPond(a, b) {
  await claim("three nodes are drawn, one of them with the crown", async () => {
    await waitWhole(a);
    assert((await a.locator(".node[data-node]").count()) === 3, "not three nodes");
    const crowned = a.locator('.node[data-role="leader"]');
    assert((await crowned.count()) === 1, "not one leader");
    const { leader, term } = await state(a);
    assert((await crowned.getAttribute("data-node")) === leader, "the crown is not the leader's");
    assert((await a.locator("[data-testid=leader]").innerText()) === `${leader} leads · term ${term}`, "other words");
    return `${leader}, term ${term}`;
  });
  await claim("tadpoles of all three nodes swim by themselves", async () => {
    await waitFor(a, () => Object.keys(window.__pond().tadpoles).length >= 30);
    const nodes = new Set(Object.values(await tadpoles(a)).map(({ node }) => node));
    assert(nodes.size === 3, `only of ${[...nodes]}`);
    await waitMoved(a);
    return `${Object.keys(await tadpoles(a)).length} tadpoles`;
  });
  await claim("a second tab lands on another node and sees the same pond", async () => {
    const [one, other] = [(await state(a)).me, (await state(b)).me];
    assert(one !== other, `both are at ${one}`);
    const { key } = await a.evaluate(() => window.__pond().mine);
    await waitFor(b, (of) => window.__pond().tadpoles[of], key);
    return `${one} and ${other}`;
  });
  await claim("a tadpole follows its pointer, and the other tab sees it", async () => {
    const box = await a.locator("[data-testid=water]").boundingBox();
    await a.mouse.move(box.x + box.width * 0.8, box.y + box.height * 0.25);
    const { key } = await a.evaluate(() => window.__pond().mine);
    await waitFor(
      b,
      (of) => {
        const seen = window.__pond().tadpoles[of];
        return seen && Math.hypot(seen.x - 0.8, seen.y - 0.25) < 0.02;
      },
      key,
    );
  });
  await claim("a page draws the tadpoles of the others, and its own only once", async () => {
    const { mine, tadpoles: others } = await a.evaluate(() => window.__pond());
    assert(mine.key !== undefined && !others[mine.key], "its own is among the others");
  });
  await claim("links show a round trip", async () => {
    await waitFor(a, () => [...document.querySelectorAll(".link text")].every((text) => /^[\d.]+ ms$/.test(text.textContent)));
  });
  await claim("the source of the pond is shown with line numbers", async () => {
    await a.getByRole("tab", { name: "Source" }).click();
    await a.locator("#source-lines li").first().waitFor();
    const source = await a.locator("#source-lines").innerText();
    assert(/\basync fn swim\b/.test(source) && source.includes("#[synced]"), "no handler or no part in it");
    await shoot(a, "source");
    await a.getByRole("tab", { name: "Pond" }).click();
  });
}

async function checkLooks(browser) {
  for (const colorScheme of ["light", "dark"]) {
    for (const [name, viewport] of [["desktop", DESKTOP], ["phone", PHONE], ["narrow", NARROW]]) {
      await claim(`${name}, ${colorScheme}: nothing overflows, and nothing moves where that is asked for`, async () => {
        const page = await openPage(browser, { viewport, colorScheme }, "static=1&tab=1");
        await waitFor(page, () => Object.keys(window.__pond().tadpoles).length >= 20 && window.__state.counters.answered > 0);
        const { width, moving } = await page.evaluate(() => ({
          width: document.documentElement.scrollWidth,
          moving: document.getAnimations().length,
        }));
        const last = await page.locator("[data-testid=drain-n3]").boundingBox();
        await shoot(page, `${name}-${colorScheme}`);
        if (folder && name !== "desktop") {
          await page.screenshot({ path: join(folder, `${name}-${colorScheme}-whole.png`), fullPage: true });
        }
        await page.context().close();
        assert(width <= viewport.width, `the page is ${width} wide`);
        assert(last.y + last.height <= viewport.height, "the buttons are below the first screen");
        assert(moving === 0, `${moving} animations run`);
      });
    }
  }
  await claim("reduced motion is honoured, and tadpoles still get where they go", async () => {
    const page = await openPage(browser, { viewport: DESKTOP, reducedMotion: "reduce" });
    await waitFor(page, () => Object.keys(window.__pond().tadpoles).length >= 20);
    await waitMoved(page);
    const moving = await page.evaluate(() => document.getAnimations().length);
    await page.context().close();
    assert(moving === 0, `${moving} animations run`);
  });
}

async function checkReturn(a, b) {
  const mine = (page) => page.evaluate(() => window.__pond().mine);
  const isSame = async (before) => {
    assert((await mine(a)).key === before.key, "it is another tadpole");
    const text = await a.locator("#you-text").innerText();
    assert(text.endsWith("same session"), text);
  };
  await claim("a page that is loaded again keeps its tadpole, where it was", async () => {
    const before = await mine(a);
    await a.reload();
    await waitFor(a, () => window.__state?.me && window.__pond().mine.key);
    const { x, y } = await mine(a);
    assert(Math.hypot(x - before.x, y - before.y) < 0.2, `it is at ${x}, ${y}`);
    await isSame(before);
  });
  await claim("my gate restarts, and my tadpole continues on another node", async () => {
    const [before, { me }] = [await mine(a), await state(a)];
    await a.locator("[data-testid=restart]").click();
    await waitFor(a, (old) => window.__state.me && window.__state.me !== old, me);
    await isSame(before);
    await waitFor(b, ([key, old]) => window.__pond().tadpoles[key]?.node !== old, [before.key, me]);
    await shoot(a, "restarted");
    await waitWhole(a);
    await assertZeros(a);
    return `${me}, then ${(await state(a)).me}`;
  });
}

async function checkKill(a) {
  const before = await state(a);
  await claim("killing the leader: another one leads in a later term, and the page swims on", async () => {
    await action(a, "kill-leader").click();
    await waitFor(
      a,
      ({ leader, term }) => {
        const now = window.__state;
        return now.leader && now.leader !== leader && now.term > term && now.me && now.me !== leader;
      },
      before,
    );
    await waitFor(a, (old) => document.querySelector(`[data-node="${old}"][data-phase="down"]`), before.leader);
    await shoot(a, "killed");
    assert(await action(a, "kill-leader").isDisabled(), "it can be pressed again");
    await waitMoved(a);
    const { leader, term } = await state(a);
    return `${before.leader} in term ${before.term}, then ${leader} in term ${term}`;
  });
  await claim("requests go on, the node comes back, and its tadpoles with it", async () => {
    await waitFor(a, (answered) => window.__state.counters.answered > answered + 100, before.counters.answered);
    await waitWhole(a);
    await waitFor(a, (old) => Object.values(window.__pond().tadpoles).some(({ node }) => node === old), before.leader);
    assert(await a.locator("[data-testid=notice]").isHidden(), "the pond is shown as out of reach");
    await assertZeros(a);
    return `${(await state(a)).counters.answered} answered`;
  });
}

async function checkCut(a) {
  await claim("a link that is cut is red, and is restored by the same button", async () => {
    const { now_ms } = await state(a);
    // The page presses both times: on a busy machine, commands from here can take longer than the cut lasts.
    await waitFor(a, () => {
      const button = document.querySelector('[data-action="cut-link"]');
      if (!window.__hasCut) button.click();
      window.__hasCut = true;
      const isCut = button.textContent === "Restore it" && document.querySelector('.link[data-phase="cut"]');
      if (isCut) button.click();
      return Boolean(isCut);
    });
    await waitWhole(a);
    const events = (await state(a)).events.filter(({ at_ms }) => at_ms >= now_ms);
    const [cut, restored] = ["cut", "restored"].map((verb) => events.find(({ text }) => text.startsWith(`${verb} the link`)).at_ms);
    assert(restored - cut < CUT_MS, `the link returned by itself, after ${restored - cut} ms`);
    await assertZeros(a);
  });
  await claim("a click on another link leaves the cut one alone, and draws no outline", async () => {
    await a.locator('[data-link="n1-n2"] .link-label').click();
    const outline = await a.locator('[data-link="n1-n2"]').evaluate((link) => getComputedStyle(link).outlineStyle);
    await waitFor(a, () => {
      const isCut = document.querySelector('[data-link="n1-n2"][data-phase="cut"]');
      if (isCut) document.querySelector('[data-link="n2-n3"]').dispatchEvent(new MouseEvent("click"));
      return Boolean(isCut);
    });
    await a.locator("#events .refused", { hasText: "between n1 and n2 before you cut another" }).waitFor();
    await waitWhole(a);
    const { events } = await state(a);
    const [cut, restored] = ["cut", "restored"].map((verb) => Math.max(...events.filter(({ text }) => text.startsWith(`${verb} the link`)).map(({ at_ms }) => at_ms)));
    assert(restored - cut >= CUT_MS - 1, `the link was restored after ${restored - cut} ms`);
    assert(outline === "none", `the outline is ${outline}`);
  });
  await claim("a link that is cut returns by itself", async () => {
    await action(a, "cut-link").click();
    await a.locator('.link[data-phase="cut"]').waitFor();
    await shoot(a, "cut");
    await waitWhole(a);
    await assertZeros(a);
  });
}

async function checkMove(a) {
  await claim("the node of the pond drains: the room moves, and every tadpole keeps its seat", async () => {
    const { host, mine } = await a.evaluate(() => window.__pond());
    const before = Object.keys(await tadpoles(a));
    await action(a, "drain", host).last().click();
    await waitFor(a, (old) => ![old, null].includes(window.__pond().host) && window.__state.me && window.__state.me !== old, host);
    await waitFor(a, (old) => document.querySelector(`.node[data-node="${old}"][data-phase="down"]`), host);
    const after = await a.evaluate(() => window.__pond());
    await shoot(a, "moved");
    assert(after.mine.key === mine.key, "this page has another tadpole");
    const gone = before.filter((key) => !after.tadpoles[key]);
    assert(gone.length === 0, `${gone.length} of ${before.length} tadpoles are gone`);
    await waitWhole(a);
    await assertZeros(a);
    return `${host}, then ${after.host}`;
  });
}

async function checkDrain(a) {
  await claim("a node that is drained goes and comes back, and what runs is finished", async () => {
    const { me } = await state(a);
    const node = ["n1", "n2", "n3"].find((name) => name !== me);
    await action(a, "drain", node).click();
    await a.locator(`.node[data-node="${node}"][data-phase="down"]`).waitFor();
    await shoot(a, "drained");
    await a.locator("[data-testid=events]").getByText(`${node} has stopped; nothing was cut short`).waitFor();
    await waitWhole(a);
    await assertZeros(a);
    return node;
  });
}

async function checkWords(browser) {
  const page = await openPage(browser, { viewport: NARROW });
  await claim("only the four zeros must stay 0, and the page explains them and its terms", async () => {
    const counters = await page.locator(".judge [data-counter] dt").allInnerTexts();
    assert(String(counters) === String(COUNTERS), `the card has ${counters}`);
    const terms = await page.locator(".terms dt").allInnerTexts();
    const missing = [...COUNTERS, "gate", "drain", "term"].filter((term) => !terms.includes(term));
    assert(missing.length === 0, `${missing} are not explained`);
  });
  await claim("on a phone, the log wraps its lines and scrolls to the oldest", async () => {
    const isCut = await page.locator("#events span").evaluateAll((lines) => lines.some((line) => line.scrollWidth > line.clientWidth));
    assert(!isCut, "a line is cut off");
    await page.locator("#events").hover();
    await page.mouse.wheel(0, 1000);
    await waitFor(page, () => document.getElementById("events").scrollTop > 0);
  });
  await claim("the hint suggests a reload only while the page's node is up", async () => {
    const { name } = (await state(page)).nodes.find(({ port }) => port === Number(new URL(url).port));
    await action(page, "drain", name).last().dispatchEvent("click");
    await waitFor(page, () => document.getElementById("reload-hint").hidden);
    await waitWhole(page);
    await waitFor(page, () => !document.getElementById("reload-hint").hidden);
  });
  await page.context().close();
}

async function checkSlow(a) {
  await claim("the slow client is ended by its node, and this page is not", async () => {
    const { me } = await state(a);
    await action(a, "slow-client").click();
    await a.locator("[data-testid=events]").getByText(/disconnected the slow client/).waitFor();
    assert((await state(a)).me === me, "this page was ended too");
    await assertZeros(a);
    return a.locator("[data-testid=events]").getByText(/disconnected the slow client/).innerText();
  });
}

const browser = await launch();
try {
  const a = await openPage(browser, { viewport: DESKTOP, colorScheme: "light" }, "tab=0");
  const b = await openPage(browser, { viewport: DESKTOP, colorScheme: "dark" }, "tab=1");
  await checkPond(a, b);
  // First, because the pages and bots of other checks leave the pond a while later.
  isBroken = true;
  await checkMove(a);
  isBroken = false;
  await checkLooks(browser);
  await claim("the console stayed silent and every resource came from the gate", () => {
    assert(complaints.length === 0, complaints.slice(0, 3).join(" | "));
  });
  isBroken = true;
  await checkReturn(a, b);
  await checkKill(a);
  await checkCut(a);
  await checkDrain(a);
  await checkWords(browser);
  await checkSlow(a);
  await claim("after all that nothing is lost, doubled, out of order or left behind", async () => {
    await assertZeros(b);
    assert(complaints.length === 0, complaints.slice(0, 3).join(" | "));
  });
} catch (error) {
  await claim("the check runs to its end", () => Promise.reject(error));
} finally {
  await browser.close();
}
verdict();
