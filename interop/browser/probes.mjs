// probes.mjs: checks that probes which reach the wrong gate cost a browser nothing. templates.mjs runs it.
//
// Browsers delay new WebSockets by up to 5 s after failed ones, so a gate has to accept every probe.
import { assert, claim } from "./claims.mjs";

/** @import { Browser } from "playwright-core" */

const MISSES = 100;
/** The type of the packet in which a gate names itself. */
const GATE = 7;
/** Half of Chromium's shortest full delay. */
const CONNECT_MS_MAX = 500;

/** Runs in the page. Returns the type of each probe's first packet, and the times of three connections after them. @param {number} misses */
async function probe(misses) {
  /** @param {string} query @param {"open" | "message"} type @returns {Promise<any>} the first event of that type */
  const visit = (query, type) => new Promise((resolve, reject) => {
    const socket = new WebSocket(`ws://${location.host}/${query}`);
    socket.binaryType = "arraybuffer";
    socket.addEventListener("close", () => reject(new Error(`the gate has closed /${query}`)));
    socket.addEventListener(type, (event) => {
      socket.close();
      resolve(event);
    });
  });
  const types = [];
  for (let index = 0; index < misses; index += 1) {
    const { data } = await visit(`?dunlin_gate=${"0".repeat(16)}.${String(index).padStart(8, "0")}`, "message");
    types.push(new Uint8Array(data)[0]);
  }
  const times = [];
  // The browser would delay each of them, while a busy machine rarely does.
  for (let index = 0; index < 3; index += 1) {
    const began = performance.now();
    await visit("", "open");
    times.push(Math.round(performance.now() - began));
  }
  return { types, times };
}

/** @param {Browser} browser @param {string} url of a gate of the game's cluster */
export function checkProbes(browser, url) {
  return claim(`${MISSES} probes that miss do not delay the next connection`, async () => {
    const page = await browser.newPage();
    try {
      // A document of the gate's origin that does not play.
      await page.goto(`${url}game.css`);
      const { types, times } = await page.evaluate(probe, MISSES);
      assert(types.every((type) => type === GATE), `the probes got packets of the types ${[...new Set(types)]}`);
      assert(Math.min(...times) < CONNECT_MS_MAX, `the next connections took ${times} ms`);
      return `${times} ms`;
    } finally {
      await page.close();
    }
  });
}
