// routes.js: the area Routes: choose a route, write its body in a form or as JSON, send it as the selected clients, or copy the call.
import { callAs } from "./api.js";
import { selectedClients, selectedName } from "./clients.js";
import { byId, make, onButton, readJson, showOutcomes, tag, update } from "./dom.js";
import { editor } from "./form.js";
import { example, fits, isNull, label, shapeOf } from "./schema.js";
import { snippet } from "./snippets.js";

/** @import { Call, Project, Route } from "./api.js" */

const RECENT_MAX = 20;

/** @type {Record<string, string>} */
const MODES = {
  request: "Send the request",
  notify: "Send a notification, which has no response",
  stay: "Repeat the call in each new session",
  sync: "Like stay, and follow the state of the room",
};

const [form, name, json] = [byId("call", HTMLFormElement), byId("route", HTMLInputElement), byId("json", HTMLTextAreaElement)];
const [mode, rate, recent] = ["mode", "rate", "recent"].map((id) => byId(id, HTMLSelectElement));

/** @type {Project} */
let project;
/** @type {import("./form.js").Editor | undefined} The form, unless the body is written as JSON. */
let fields;
/** The route whose body is shown. */
let shown = "";

/** @type {() => Route | undefined} */
const route = () => (Object.hasOwn(project.types.routes ?? {}, shown) ? project.types.routes?.[shown] : undefined);
const serviceOf = (/** @type {string} */ route) => route.slice(0, Math.max(0, route.lastIndexOf(".")));
const shape = (/** @type {import("./api.js").Schema | undefined} */ schema) => shapeOf(schema, project.types.$defs ?? {});
const bodyText = () => (fields ? JSON.stringify(fields.read()) : json.value.trim() || "null");

/** @type {() => Call[]} The last calls of this project, newest first. */
const recentCalls = () => JSON.parse(localStorage.getItem(`dunlin-dev:${project.name}`) ?? "[]");

/** @param {Project} loaded */
export function offerRoutes(loaded) {
  const body = shown && (fields || readJson(json) !== undefined) ? bodyText() : undefined;
  project = loaded;
  const routes = Object.entries(project.types.routes ?? {});
  const [entering] = routes.findLast(([, { room }]) => room?.target === "enter") ?? routes[0] ?? [];
  const [service] = project.http_services;
  open(shown || (entering ?? recentCalls()[0]?.route ?? (service ? `${service}.` : "")), body);
}

/** Names the clients that a call would use. */
export function showSender() {
  byId("send").textContent = `Send as ${selectedName() ?? "all"}`;
}

/**
 * Shows a route with this body, or else with the last one that was sent, or with an example.
 * @param {string} next
 * @param {string} [body]
 */
function open(next, body) {
  shown = name.value = next;
  const [known, last] = [route(), recentCalls().find((call) => call.route === next)];
  const payload = shape(known?.in);
  const earlier = body ?? last?.body;
  // A form has no place for further fields, so such a body is shown as JSON.
  const isOpen = payload.kind === "object" && payload.schema.additionalProperties === true;
  showBody(earlier !== undefined && (isOpen || fits(payload, JSON.parse(earlier))) ? earlier : JSON.stringify(firstBody(known)), payload.kind !== "any");
  const modes = modesOf(known);
  mode.replaceChildren(...modes.map((value) => make("option", { title: MODES[value] }, value)));
  if (last && modes.includes(last.mode)) mode.value = last.mode;
  rate.value = "0";
  showMode();
  showList();
  byId("route-docs").replaceChildren(...describe(known));
}

/**
 * An example in which all clients name the same room.
 * @param {Route} [known]
 */
function firstBody(known) {
  const { target, field } = known?.room ?? {};
  const payload = shape(known?.in);
  const body = example(payload, target && target !== "member" ? "pond" : "hello");
  const key = payload.kind === "object" ? payload.fields.find(({ name, isRequired }) => name === field && isRequired) : undefined;
  return key ? { ...Object(body), [key.name]: example(key.shape(), "pond") } : body;
}

/**
 * The kinds of call that fit a route, the usual one first.
 * @param {Route} [known]
 */
function modesOf(known) {
  if (!known) return Object.keys(MODES);
  if (known.kind === "notify") return ["notify"];
  if (!known.room) return ["request", "stay"];
  if (!["enter", "join"].includes(known.room.target)) return ["request"];
  const hasParts = Object.keys(project.types.rooms?.[serviceOf(shown)]?.parts ?? {}).length > 0;
  return hasParts ? ["sync", "stay", "request"] : ["stay", "request"];
}

function showMode() {
  rate.hidden = !["request", "notify"].includes(mode.value);
  mode.title = MODES[mode.value];
}

/**
 * @param {string} text Valid JSON.
 * @param {boolean} asForm Whether a form is wanted. It is not used if it would change the value.
 */
function showBody(text, asForm) {
  const [payload, value] = [shape(route()?.in), JSON.parse(text)];
  const isExact = !/(?<!["\d.])\d{16}/.test(text);
  fields = asForm && isExact && fits(payload, value) ? editor(payload, value, "body") : undefined;
  byId("fields").replaceChildren(isNull(payload) && fields ? make("p", { class: "note" }, "This route takes no payload.") : (fields?.element ?? ""));
  json.value = isExact ? JSON.stringify(value, null, 2) : text;
  json.setCustomValidity("");
  json.hidden = Boolean(fields);
  Object.assign(byId("as-form"), { ariaPressed: String(Boolean(fields)), hidden: payload.kind === "any" });
  byId("as-json").ariaPressed = String(!fields);
}

/** The routes of the document, and those that were sent before. */
function showList() {
  const calls = recentCalls();
  const names = new Set([...Object.keys(project.types.routes ?? {}), ...calls.map((call) => call.route).sort()]);
  const services = [...new Set([...names].map(serviceOf))].flatMap((service) => {
    const button = (/** @type {string} */ route) =>
      make("button", { type: "button", class: "small", "aria-pressed": route === shown, "aria-label": route, "data-key": route }, route.replace(`${service}.`, ""));
    return [make("h3", {}, service), make("div", {}, ...[...names].filter((route) => serviceOf(route) === service).map(button))];
  });
  update(byId("route-list"), services);
  const [list, chosen] = [byId("route-list"), byId("route-list").querySelector('[aria-pressed="true"]')];
  // Unlike `scrollIntoView`, this never moves the page.
  const [outer, inner] = [list, chosen ?? list].map((element) => element.getBoundingClientRect());
  list.scrollTop += Math.max(0, inner.bottom - outer.bottom) + Math.min(0, inner.top - outer.top);
  const options = calls.map((call, index) => make("option", { value: index }, `${call.route} ${call.body}`.slice(0, 80)));
  recent.replaceChildren(make("option", { value: "" }, "Recent…"), ...options);
  recent.hidden = calls.length === 0;
}

/** @param {Route} [known] */
function describe(known) {
  if (!known) return [make("p", {}, "No types are known for this route. Write its name above, and its body as JSON.")];
  const response = known.kind === "request" ? ` → ${label(shape(known.out))}` : "";
  const prose = (text = "") => text.split("`").map((piece, index) => (index % 2 ? make("code", {}, piece) : piece));
  return [
    make("p", {}, tag("accent", known.kind), " ", make("code", {}, `${label(shape(known.in))}${response}`)),
    make("p", {}, ...prose(known.docs)),
    ...Object.entries(known.errors ?? {}).map(([code, error]) => make("p", {}, tag("bad", `${code} ${error.name}`), " ", ...prose(error.docs))),
  ];
}

/** @returns {Call | undefined} The call, unless a field is invalid. */
function currentCall() {
  const value = fields ? fields.read() : readJson(json);
  if (!form.reportValidity()) return undefined;
  const { field } = route()?.room ?? {};
  const room = project.types.rooms?.[serviceOf(shown)]?.many ? String(field ? Object(value)[field] : value) : undefined;
  return { mode: mode.value, route: shown, body: bodyText(), room, per_second: rate.hidden ? 0 : Number(rate.value) };
}

form.addEventListener("submit", async (event) => {
  event.preventDefault();
  const call = currentCall();
  if (!call) return;
  const outcomes = await showOutcomes(byId("results"), callAs(selectedClients(), call), "sent");
  // A mistyped name would stay in the list of routes.
  if (!route() && outcomes.every(({ text }) => text.includes('"code":404'))) return;
  const others = recentCalls().filter(({ route, body }) => route !== call.route || body !== call.body);
  localStorage.setItem(`dunlin-dev:${project.name}`, JSON.stringify([call, ...others].slice(0, RECENT_MAX)));
  showList();
});
form.addEventListener("keydown", ({ key, ctrlKey, metaKey }) => key === "Enter" && (ctrlKey || metaKey) && form.requestSubmit());

name.addEventListener("input", () => {
  const wasKnown = Boolean(route());
  shown = name.value.trim();
  // A body that the user has written stays while the name is corrected.
  if (wasKnown || route()) open(shown);
  else showList();
});
mode.addEventListener("change", showMode);
onButton(byId("route-list"), (button) => open(button.dataset.key ?? ""));
recent.addEventListener("change", () => {
  const call = recentCalls()[Number(recent.value)];
  if (recent.value) open(call.route, call.body);
});
byId("as-json").addEventListener("click", () => fields && showBody(bodyText(), false));
byId("as-form").addEventListener("click", () => {
  if (fields || readJson(json) === undefined) return;
  showBody(bodyText(), true);
  if (!fields) showOutcomes(byId("results"), [{ client: "", is_error: true, text: "The form cannot show this body." }]);
});

onButton(byId("copy"), async (button) => {
  const call = currentCall();
  if (!call) return;
  const [client] = selectedClients();
  const body = call.body?.replaceAll("{client}", client?.name ?? "ann");
  const text = snippet(button.dataset.language ?? "", { ...call, body, user: client?.user }, project);
  showOutcomes(byId("results"), [{ client: "", is_error: false, text }]);
  byId("copied").textContent = await navigator.clipboard.writeText(text).then(() => "Copied", () => "Cannot copy");
  setTimeout(() => (byId("copied").textContent = "Copy as"), 2000);
});
