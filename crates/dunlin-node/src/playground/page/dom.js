// dom.js: small elements and formats that all areas use. Text is always added as text, never as HTML.
import { make as makeUntyped, update } from "./update.js";

/** @import { Outcome } from "./api.js" */

export { update };

/** @type {<K extends keyof HTMLElementTagNameMap>(name: K, attributes?: Record<string, unknown>, ...children: (Node | string)[]) => HTMLElementTagNameMap[K]} */
export const make = makeUntyped;

/**
 * An element of index.html.
 * @template {HTMLElement} [T=HTMLElement]
 * @param {string} id
 * @param {new () => T} [type]
 */
export function byId(id, type) {
  const element = document.getElementById(id);
  if (!element || (type && !(element instanceof type))) throw new Error(`the page has no ${type?.name ?? "element"} #${id}`);
  return /** @type {T} */ (element);
}

/**
 * Listens for clicks on the buttons within an element. `update` keeps old buttons, so they cannot have listeners of their own.
 * @param {HTMLElement} parent
 * @param {(button: HTMLButtonElement) => void} listener
 */
export function onButton(parent, listener) {
  parent.addEventListener("click", ({ target }) => {
    const button = target instanceof Element && target.closest("button");
    if (button && button.ariaDisabled !== "true") listener(button);
  });
}

/**
 * Parses the JSON in a field. If it is invalid, the field shows why, and the result is `undefined`.
 * @param {HTMLInputElement | HTMLTextAreaElement} field
 * @returns {unknown}
 */
export function readJson(field) {
  try {
    return JSON.parse(field.value.trim() || "null");
  } catch (error) {
    field.setCustomValidity(String(error).replace("SyntaxError", "Invalid JSON"));
    field.reportValidity();
    field.addEventListener("input", () => field.setCustomValidity(""), { once: true });
    return undefined;
  }
}

/** @type {(tone: string, text: string) => HTMLElement} */
export const tag = (tone, text) => make("span", { class: "tag", "data-tone": tone }, text);

/** @type {(tone: string) => HTMLElement} */
export const dot = (tone) => make("span", { class: "dot", "data-tone": tone });

/** @type {(text: string) => HTMLElement} */
export const muted = (text) => make("span", { class: "muted" }, text);

/** @type {(name: "li" | "p", title: string, advice: string) => HTMLElement} */
export const empty = (name, title, advice) => make(name, { class: "empty", "data-key": "empty" }, make("b", {}, title), advice);

/** @type {(count: number, noun: string) => string} */
export const counted = (count, noun) => `${count} ${noun}${count === 1 ? "" : "s"}`;

/** @type {(ms: number) => string} */
export const duration = (ms) => (ms >= 1000 ? `${(ms / 1000).toFixed(1)} s` : ms < 1 ? "<1 ms" : `${Math.round(ms)} ms`);

/**
 * The time since the start of the playground, such as `1:07.25`.
 * @param {number} ms
 * @param {0 | 2} decimals
 */
export function clock(ms, decimals) {
  const seconds = String(Math.floor(ms / 1000) % 60).padStart(2, "0");
  const fraction = decimals ? `.${String(ms % 1000).padStart(3, "0").slice(0, decimals)}` : "";
  return make("time", {}, `${Math.floor(ms / 60_000)}:${seconds}${fraction}`);
}

/**
 * Waits for the outcomes of a call, shows them with errors first, and returns them.
 * @param {HTMLElement} list
 * @param {Outcome[] | Promise<Outcome[]>} pending
 * @param {string} [done] The text for a success without a response.
 */
export async function showOutcomes(list, pending, done = "") {
  Object.assign(list, { ariaBusy: "true" }).replaceChildren();
  const outcomes = await pending;
  const sorted = outcomes.toSorted((one, other) => Number(other.is_error) - Number(one.is_error));
  const lines = sorted.map(({ client, is_error, text, took_ms }) => {
    const tone = is_error ? "bad" : "good";
    const time = took_ms === undefined ? "" : muted(duration(took_ms));
    return make("li", { "data-tone": tone }, client && tag(tone, client), make("code", {}, text || done), time);
  });
  Object.assign(list, { ariaBusy: null }).replaceChildren(...lines);
  return outcomes;
}
