// snippets.js: writes a call as code for the typed clients of `gen`, or as a command. No DOM.
import { csharp } from "./csharp.js";
import { text, word } from "./text.js";

/** @import { Call, Project } from "./api.js" */

/**
 * @param {string} language
 * @param {Call} call
 * @param {Project} project
 */
export function snippet(language, call, project) {
  /** @type {Record<string, typeof shell>} */
  const writers = { typescript, csharp, shell };
  return writers[language](call, project);
}

/** @type {(call: Call, project: Project) => string} */
function typescript({ mode, route, body = "null", room }) {
  const value = JSON.parse(body);
  const call = `${text(route)}${value === null && ["request", "notify"].includes(mode) ? "" : `, ${literal(value)}`}`;
  switch (mode) {
    case "notify":
      return `client.notify(${call});`;
    case "stay":
      return `client.stay(${call}, (response) => console.log(response));`;
    case "sync":
      return `const live = sync(client, ${call}${room === undefined ? "" : `, ${literal({ room })}`});`;
    default:
      return `const response = await client.request(${call});`;
  }
}

/** @type {(value: unknown) => string} */
function literal(value) {
  if (typeof value === "string") return text(value);
  if (typeof value !== "object" || value === null) return JSON.stringify(value);
  if (Array.isArray(value)) return `[${value.map(literal).join(", ")}]`;
  // Without brackets, `__proto__` would set the prototype.
  const name = (/** @type {string} */ key) => (/^[a-z]\w*$/i.test(key) ? key : key === "__proto__" ? `[${text(key)}]` : text(key));
  const fields = Object.entries(value).map(([key, item]) => `${name(key)}: ${literal(item)}`);
  return fields.length ? `{ ${fields.join(", ")} }` : "{}";
}

/** @type {(call: Call, project: Project) => string} */
function shell({ mode, route, body = "null", room, user = null }, { url }) {
  const handshake = user === null ? "" : ` --user ${word(JSON.stringify(user))}`;
  const flags = mode === "sync" && room !== undefined ? [`--room=${room}`] : [];
  const values = [route, body.replace(/\n */g, " ")];
  const endOfFlags = values.some((value) => value.startsWith("-")) ? ["--"] : [];
  const words = [mode === "stay" ? "request" : mode, ...flags, ...endOfFlags, ...values];
  return `dunlin client ${word(url)}${handshake} ${words.map(word).join(" ")}`;
}
