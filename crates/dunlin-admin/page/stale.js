// Marks the whole page as outdated while its node sends no states, and offers the pages of the other nodes.

import { span } from "./figures.js";
import { make, update } from "./update.js";

/** @typedef {{name: string, labels: {admin?: string}}} Node */

const $ = (/** @type {string} */ id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** A large cluster would fill the banner. */
const LINKS_MAX = 5;

/** When the last state arrived, and its nodes. @type {{at: Date, nodes: Node[]} | undefined} */
let last;
/** @type {ReturnType<typeof setInterval> | undefined} */
let clock;

/** @param {{nodes: Node[]}} state */
export function markFresh({ nodes }) {
  last = { at: new Date(), nodes };
  clearStale();
  $("updated").textContent = last.at.toLocaleTimeString();
}

export function clearStale() {
  clearInterval(clock);
  document.body.toggleAttribute("data-stale", false);
  $("stale").hidden = true;
}

/** @param {string} cause */
export function markStale(cause) {
  $("quorum").dataset.quorum = "none";
  $("quorum").textContent = cause;
  if (!last) return;

  const { at, nodes } = last;
  const showAge = () => ($("stale-age").textContent = span((Date.now() - at.getTime()) / 1000));
  showAge();
  clearInterval(clock);
  clock = setInterval(showAge, 1000);

  update($("stale-links"), otherPages(nodes));
  document.body.toggleAttribute("data-stale", true);
  $("stale").hidden = false;
}

/** @param {Node[]} nodes */
function otherPages(nodes) {
  const links = [];
  for (const { name, labels: { admin = "" } } of nodes) {
    const isOther = /^https?:\/\//.test(admin) && admin !== location.origin;
    if (isOther) links.push(make("a", { href: `${admin.replace(/\/$/, "")}/admin/` }, name));
  }
  return links.slice(0, LINKS_MAX);
}
