// The buttons that change the cluster: each asks first, says what it will cost, and reports how it ended.

import { act, Locked, read, Silent } from "./feed.js";
import { make } from "./update.js";

/**
 * @typedef {Record<string, string>} About
 * @typedef {{text: string, effects?: string[], objection?: string | null}} Question An objection needs `force`.
 */

const $ = (/** @type {string} */ id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** How long a success is shown. A failure stays until it is dismissed. */
const MESSAGE_MS = 15_000;

/** @type {Record<string, (about: About) => Question | Promise<Question>>} */
const QUESTIONS = {
  drain: async ({ node }) => ({
    text: `Drain ${node}? It finishes its running calls and stops.`,
    ...(await read(`api/drain?${new URLSearchParams({ node })}`)),
  }),
  lead: ({ node }) => ({ text: `Make ${node} the Raft leader?` }),
  kick: ({ uid }) => ({ text: `Disconnect ${uid}?` }),
  release: ({ service, key }) => ({
    text: `Let the room ${key} of ${service} open again from its last save?`,
    effects: ["Deploy a fix first. Otherwise the room fails in the same way, and is parked again."],
  }),
  end: ({ service, key }) => ({ text: `Delete the room ${key} of ${service}, with its saved state?` }),
};

/** Asks, and then runs an action. @param {string} label @param {string} action @param {About} about */
export async function confirmAndRun(label, action, about) {
  say(`${label}: waiting for this node…`, "waiting");
  let question;
  try {
    question = await QUESTIONS[action](about);
  } catch (error) {
    say(`${label} failed: ${causeOf(error)}. Nothing was changed.`, "failed");
    return;
  }

  dismiss();
  if (await confirm(question)) await run(label, action, question.objection ? { ...about, force: true } : about);
}

/** @param {string} label @param {string} action @param {object} about */
export async function run(label, action, about) {
  say(`${label}: waiting for this node…`, "waiting");
  try {
    say(await act(action, about), "done");
  } catch (error) {
    const doubt = error instanceof Silent ? " It may still take effect, so check on another node's page." : "";
    say(`${label} failed: ${causeOf(error)}.${doubt}`, "failed");
  }
}

/** @param {unknown} error */
function causeOf(error) {
  if (error instanceof Locked) return "the token is missing or wrong";
  return /** @type {Error} */ (error).message.replace(/^refused: |\.$/g, "");
}

/** @param {Question} question */
async function confirm({ text, effects = [], objection }) {
  $("sure-text").textContent = text;
  $("sure-objection").textContent = objection ?? "";
  $("sure-effects").replaceChildren(...effects.map((effect) => make("li", {}, effect)));
  $("sure-yes").textContent = objection ? "Force" : "Confirm";
  $("sure-yes").classList.toggle("danger", Boolean(objection));

  const dialog = /** @type {HTMLDialogElement} */ ($("sure"));
  dialog.returnValue = "no";
  dialog.showModal();
  await new Promise((closed) => dialog.addEventListener("close", closed, { once: true }));
  return dialog.returnValue === "yes";
}

/** @type {ReturnType<typeof setTimeout> | undefined} */
let timer;

/** @param {string} text @param {"waiting" | "done" | "failed"} outcome */
function say(text, outcome) {
  clearTimeout(timer);
  $("said").dataset.outcome = outcome;
  $("said").replaceChildren(make("span", {}, text));

  if (outcome === "done") timer = setTimeout(dismiss, MESSAGE_MS);
  if (outcome === "failed") {
    const button = make("button", { type: "button" }, "Dismiss");
    button.addEventListener("click", dismiss);
    $("said").append(button);
  }
}

function dismiss() {
  $("said").replaceChildren();
}
