// csharp.js: writes a call for the client of `gen csharp`, with the names that it gives to services, types and fields. No DOM.
//
// A value without a simple expression, such as a union, is read from JSON by the nearest named type around it.
import { fits, isNull, shapeOf, withoutNull } from "./schema.js";
import { text } from "./text.js";

/**
 * @import { Call, Project } from "./api.js"
 * @import { Shape } from "./schema.js"
 */

/** @type {Record<string, string>} */
const INTEGERS = { uint8: "byte", int8: "sbyte", uint16: "ushort", int16: "short", uint32: "uint", int32: "int", uint64: "ulong" };

/** @type {(call: Call, project: Project) => string} */
export function csharp({ mode, route, body = "null" }, { types }) {
  const known = types.routes?.[route];
  const [shape, value] = [shapeOf(known?.in, types.$defs ?? {}), JSON.parse(body)];
  const payload = isNull(shape) ? "" : known && fits(shape, value) ? expression(shape, value) : undefined;
  const isEntering = mode === "stay" || mode === "sync";
  if (payload === undefined || (isEntering && !known?.room)) return statement(mode, "client.", mode === "request" ? "Request" : "", `${text(route)}, ${parsed(body)}`);
  const dot = route.lastIndexOf(".");
  return statement(mode, `client.${pascal(route.slice(0, dot))}.`, pascal(route.slice(dot + 1)), payload);
}

/** @type {(mode: string, receiver: string, method: string, args: string) => string} */
function statement(mode, receiver, method, args) {
  if (mode === "request") return `var response = await ${receiver}${method}Async(${args});`;
  if (mode === "notify") return `${receiver}${method || "Notify"}(${args});`;
  return `var ${mode === "stay" ? "stay" : "room"} = ${receiver}${pascal(mode)}${method}(${args});`;
}

/**
 * @param {Shape} shape
 * @param {any} value A value that fits the shape.
 * @returns {string | undefined}
 */
function expression(shape, value) {
  const present = withoutNull(shape);
  if (present.kind === "any") return parsed(JSON.stringify(value));
  if (value === null) return "null";
  const name = present.name && pascal(present.name);
  const fromJson = name && `${name}.FromJson(${parsed(JSON.stringify(value))})`;
  switch (present.kind) {
    case "string":
      return text(value);
    case "boolean":
      return String(value);
    case "number":
      return `${value}${present.schema.format === "float" ? "f" : ""}`;
    case "list": {
      const type = typeName(present.item());
      return type && joined(`new ${type}[] { `, value.map((/** @type {unknown} */ item) => expression(present.item(), item)), " }");
    }
    case "tuple":
      return present.items.length > 1 ? joined("(", present.items.map((item, index) => expression(item, value[index])), ")") : undefined;
    case "map":
      return joined("new() { ", Object.entries(value).map(([key, item]) => joined(`[${text(key)}] = `, [expression(present.item(), item)], "")), " }");
    case "object": {
      if (present.fields.length === 0) return parsed("{}");
      const given = present.fields.filter((field) => Object.hasOwn(value, field.name) && field.shape().kind !== "constant");
      const property = (/** @type {string} */ key) => `${pascal(key)}${pascal(key) === name ? "Value" : ""} = `;
      const fields = given.map((field) => joined(property(field.name), [expression(field.shape(), value[field.name])], ""));
      return joined(name ? `new ${name} { ` : "new() { ", fields, " }") ?? fromJson;
    }
    default:
      if (!isEnum(present)) return fromJson;
      return typeof value === "string" ? name && `${name}.${pascal(value)}` : String(value);
  }
}

/** @type {(shape: Shape) => boolean} */
const isEnum = (shape) => shape.kind === "constant" || (shape.kind === "union" && shape.variants.every(isEnum));

/**
 * The type of the items of an array, if it is a simple one.
 * @param {Shape} shape
 * @returns {string | undefined}
 */
function typeName(shape) {
  const { type, format } = shape.schema;
  switch (shape.kind) {
    case "string":
      return "string";
    case "boolean":
      return "bool";
    case "number":
      return type === "integer" ? (Object.hasOwn(INTEGERS, format) ? INTEGERS[format] : "long") : format === "float" ? "float" : "double";
    case "list":
      return joined("", [typeName(shape.item())], "[]");
    case "object":
    case "union":
      return shape.name && pascal(shape.name);
    default:
      return undefined;
  }
}

/** @type {(open: string, items: (string | undefined)[], close: string) => string | undefined} */
const joined = (open, items, close) => (items.includes(undefined) ? undefined : `${items.length ? open : open.trimEnd()}${items.join(", ")}${close}`);

/** @type {(json: string) => string} */
const parsed = (json) => `JsonValue.Parse(${text(json)})`;

/** @type {(name: string) => string} `is_away`, `isAway` and `IS-AWAY` give `IsAway`. */
function pascal(name) {
  const words = name.split(/[^\p{L}0-9]/u).map((word) => (/\p{Ll}/u.test(word) ? word : word.toLowerCase()));
  return words.map((word) => word.charAt(0).toUpperCase() + word.slice(1)).join("").replace(/^\d/, "_$&");
}
