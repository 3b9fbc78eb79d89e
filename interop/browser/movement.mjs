// movement.mjs: measures the movement in the page of `dunlin new --game`, at a round trip of 150 ms with jitter. templates.mjs runs it.
//
// It counts frames and uses their times, so a slow machine changes no result. A server that skips ticks does slow the ducks down, so the claim
// about speed needs three undisturbed crossings of the pond, and the right speed in most frames of all crossings.
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { assert, claim, newPage } from "./claims.mjs";

/** @import { AddressInfo, Socket } from "node:net" */
/** @import { Browser, Page } from "playwright-core" */
/** @typedef {{ time: number, key: string | null, ducks: Record<string, number> }} Frame the key that is held, and each drawn x: the own one as "you" */

/** Each direction takes 55 to 95 ms. */
const [DELAY_MS, JITTER_MS] = [55, 40];
/** Units of the pond in a millisecond: a step of 12 in each tick of 50 ms. */
const SPEED = 12 / 50;
const PRESSES = 4;
const [STEADY_MIN, CROSSINGS_MAX] = [3, 24];
/** The room computes with f32. */
const ROUNDING = 0.01;

/** Passes bytes on late, and in order. @param {Socket} from @param {Socket} to */
function delay(from, to) {
  let passed = Promise.resolve();
  from.on("error", () => {}).on("close", () => passed.then(() => to.destroy()));
  from.on("data", (bytes) => {
    const due = new Promise((resolve) => setTimeout(resolve, DELAY_MS + Math.random() * JITTER_MS));
    passed = passed.then(() => due).then(() => void to.write(bytes));
  });
}

/** Runs in the page: records its frames in `recorded` instead of painting them, which would be slow without a GPU. */
async function record() {
  const path = "./scene.js";
  const { Scene } = await import(path);
  /** @type {Frame[]} */
  const recorded = [];
  /** @type {string | null} */
  let key = null;
  addEventListener("keydown", ({ code }) => (key = code));
  addEventListener("keyup", () => (key = null));
  Scene.prototype.draw = (/** @type {{ ducks: { id: string, name: string, at: number[] }[], you: string }} */ { ducks, you }) => {
    const places = ducks.map(({ id, name, at }) => [id === you ? "you" : name, at[0]]);
    recorded.push({ time: Number(document.timeline.currentTime), key, ducks: Object.fromEntries(places) });
  };
  Object.assign(globalThis, { recorded });
}

/** Takes the recorded frames. @param {Page} page @returns {Promise<Frame[]>} */
const takeFrames = (page) => page.evaluate(() => Reflect.get(globalThis, "recorded").splice(0));

/** Waits until the page draws a duck beyond an x. @param {Page} page @param {string} duck @param {number} x @param {number} direction */
const passes = (page, duck, x, direction) =>
  page.waitForFunction((it) => (Reflect.get(globalThis, "recorded").at(-1)?.ducks[it.duck] - it.x) * it.direction >= 0, { duck, x, direction });

/** Waits until the frames span a further time. @param {Page} page @param {number} ms */
async function draws(page, ms) {
  const until = (await page.evaluate(() => performance.now())) + ms;
  await page.waitForFunction((time) => Reflect.get(globalThis, "recorded").at(-1)?.time >= time, until);
}

/** Presses a key for a moment, towards the middle of the pond. Returns the frames until the duck has moved. @param {Page} page @param {number} ms */
async function press(page, ms) {
  await draws(page, 0);
  const start = (await takeFrames(page)).at(-1)?.ducks.you ?? NaN;
  const [key, direction] = start < 400 ? ["ArrowRight", 1] : ["ArrowLeft", -1];
  await page.keyboard.down(key);
  await draws(page, ms);
  await page.keyboard.up(key);
  // The room confirms the last input within this time.
  await draws(page, 400);
  const frames = await takeFrames(page);
  const ways = frames.slice(frames.findIndex((frame) => frame.key)).map(({ ducks }) => (ducks.you - start) * direction);
  const back = Math.max(...ways.slice(1).map((way, index) => ways[index] - way));
  assert(back < ROUNDING, `the duck swims back by ${back}`);
  return ways.findIndex((way) => way > ROUNDING) + 1 || Infinity;
}

/** Lets a duck swim through the middle of the pond. Returns its relative speed in each frame of the watcher. @param {Page} swimmer @param {Page} watcher */
async function cross(swimmer, watcher) {
  await draws(watcher, 0);
  const start = (await takeFrames(watcher)).at(-1)?.ducks.swimmer ?? NaN;
  const [key, direction] = start < 400 ? ["ArrowRight", 1] : ["ArrowLeft", -1];
  await swimmer.keyboard.down(key);
  await passes(watcher, "swimmer", 400 + 200 * direction, direction);
  await swimmer.keyboard.up(key);
  const frames = (await takeFrames(watcher)).filter(({ ducks }) => Math.abs(ducks.swimmer - 400) < 190);
  const speeds = frames.slice(1).map(({ time, ducks }, index) => ((ducks.swimmer - frames[index].ducks.swimmer) * direction) / (time - frames[index].time) / SPEED);
  return Math.abs(start - 400) < 190 ? [] : speeds;
}

/** @param {Browser} browser @param {string} host of the game's single node @param {string[]} complaints */
export async function checkMovement(browser, host, complaints) {
  const link = createServer({ noDelay: true }, (near) => {
    const far = connect({ host, port: 3250, noDelay: true });
    delay(near, far);
    delay(far, near);
  });
  await once(link.listen(0, host), "listening");
  const url = `http://${host}:${/** @type {AddressInfo} */ (link.address()).port}/#pond=far`;
  const [swimmer, watcher] = await Promise.all(["swimmer", "watcher"].map(async (name) => {
    /** @type {Page} */
    const page = await newPage(browser, { viewport: { width: 800, height: 500 } }, url, complaints);
    await page.addInitScript((value) => sessionStorage.setItem("name", value), name);
    await page.goto(url);
    await page.evaluate(record);
    return page;
  }));

  await claim("at a round trip of 150 ms the own duck moves within two frames, and never backwards", async () => {
    await draws(swimmer, 100);
    const counts = [];
    for (let index = 0; index < PRESSES; index += 1) counts.push(await press(swimmer, 40 + 37 * index));
    assert(counts.every((count) => count <= 2), `the duck moves in the frames ${counts}`);
    return `in the frames ${counts}`;
  });

  await claim("another player sees that duck at its speed, within 10 % in each frame", async () => {
    const ranges = [];
    let [steady, frames, rightFrames] = [0, 0, 0];
    for (let count = 0; count < CROSSINGS_MAX; count += 1) {
      const speeds = await cross(swimmer, watcher);
      if (speeds.length === 0) continue;
      ranges.push(`${Math.min(...speeds).toFixed(2)} to ${Math.max(...speeds).toFixed(2)} in ${speeds.length} frames`);
      const right = speeds.filter((speed) => Math.abs(speed - 1) <= 0.1).length;
      [frames, rightFrames] = [frames + speeds.length, rightFrames + right];
      if (right === speeds.length) steady += 1;
      if (steady >= STEADY_MIN && rightFrames > frames / 2) return ranges.join("; ");
    }
    throw new Error(`the speeds were ${ranges.join("; ")}`);
  });
  await Promise.all([swimmer.close(), watcher.close()]);
  link.close();
}
