// schema.js: reads JSON Schemas as shapes, one level at a time, since types can contain themselves. No DOM.

/**
 * @import { Schema } from "./api.js"
 * @typedef {{ schema: Record<string, any>, name?: string, docs?: string } & (
 *   { kind: "any" | "boolean" | "number" | "string" } | { kind: "constant", value: unknown } | { kind: "list", item: () => Shape } |
 *   { kind: "map", item: () => Shape, hasNumberKeys: boolean } | { kind: "tuple", items: Shape[] } | { kind: "object", fields: Field[] } |
 *   { kind: "union", variants: Shape[], present?: Shape })} Shape
 * @typedef {{ name: string, isRequired: boolean, shape: () => Shape }} Field
 */

/** Depth from which an example avoids variants that may nest further, and at which it ends. */
const [DEPTH_SOFT, DEPTH_MAX] = [4, 16];

/** @type {Record<string, string>} */
const TEXTS = {
  uuid: "00000000-0000-4000-8000-000000000000",
  date: "2030-01-01",
  "date-time": "2030-01-01T12:00:00Z",
  email: "ann@example.com",
  uri: "https://example.com/",
  ip: "127.0.0.1",
  ipv4: "127.0.0.1",
  ipv6: "::1",
};

/**
 * Keywords of both schemas, with the fields of both.
 * @type {(one: Record<string, any>, other: Record<string, any>) => Record<string, any>}
 */
function merge(one, other) {
  const properties = (one.properties || other.properties) && { ...other.properties, ...one.properties };
  return { ...one, ...other, properties, required: [...(one.required ?? []), ...(other.required ?? [])] };
}

/**
 * @param {Schema | undefined} written
 * @param {Record<string, Schema>} defs
 * @returns {Shape}
 */
export function shapeOf(written, defs, depth = 0) {
  const schema = typeof written === "object" && depth < DEPTH_MAX ? written : {};
  const { $ref, allOf, oneOf, anyOf, ...rest } = schema;
  const again = (/** @type {Schema} */ next) => shapeOf(next, defs, depth + 1);
  if (schema.nullable === true) {
    const { description, examples } = schema;
    return again({ description, examples, default: schema.default, anyOf: [{ ...schema, nullable: false }, { type: "null" }] });
  }
  if ($ref) {
    const name = decodeURIComponent($ref.split("/").at(-1));
    return { ...again(merge(Object(defs[name]), { ...schema, $ref: Object(defs[name]).$ref })), name };
  }
  if (allOf) return again(allOf.map((/** @type {Schema} */ part) => again(part).schema).reduce(merge, { ...schema, allOf: undefined }));
  const common = { schema, docs: schema.description };
  const types = Array.isArray(schema.type) ? schema.type.map((type) => ({ type })) : undefined;
  const alternatives = oneOf ?? anyOf ?? schema.enum?.map((/** @type {unknown} */ value) => ({ const: value })) ?? types;
  if (alternatives && !("const" in schema)) {
    const shared = { ...rest, enum: undefined, description: undefined, default: undefined };
    const shapes = /** @type {Schema[]} */ (alternatives).map((variant) => again(merge(shared, Object(variant))));
    const variants = shapes.flatMap((shape) => (shape.kind === "union" ? shape.variants : [shape]));
    const others = shapes.filter((shape) => !isNull(shape));
    return { ...common, kind: "union", variants, present: others.length === 1 ? others[0] : undefined };
  }
  return { ...common, ...single(schema, (inner) => shapeOf(inner, defs)) };
}

/**
 * The shape of a schema without alternatives.
 * @param {Record<string, any>} schema
 * @param {(schema: Schema | undefined) => Shape} read
 * @returns {Shape}
 */
function single(schema, read) {
  const { type, properties, required = [], additionalProperties, patternProperties, prefixItems, items } = schema;
  if ("const" in schema || type === "null") return { schema, kind: "constant", value: schema.const ?? null };
  if (type === "boolean" || type === "string") return { schema, kind: type };
  if (type === "integer" || type === "number") return { schema, kind: "number" };
  if (type === "array") return prefixItems ? { schema, kind: "tuple", items: prefixItems.map(read) } : { schema, kind: "list", item: () => read(items) };
  const [pattern, values] = Object.entries(patternProperties ?? {})[0] ?? ["", additionalProperties];
  if (!properties && values) return { schema, kind: "map", item: () => read(values), hasNumberKeys: pattern.includes("\\d") };
  if (!properties && type !== "object") return { schema, kind: "any" };
  const fields = Object.entries(properties ?? {}).map(([name, field]) => ({ name, isRequired: required.includes(name), shape: () => read(field) }));
  // The document sorts properties by name, and has the required ones in the order of their declaration.
  const rank = (/** @type {Field} */ { name, isRequired }) => (isRequired ? required.indexOf(name) : required.length);
  return { schema, kind: "object", fields: fields.sort((one, other) => rank(one) - rank(other)) };
}

/** @type {(shape: Shape) => boolean} */
export const isNull = (shape) => shape.kind === "constant" && shape.value === null;

/**
 * The shape of an optional field while it is present.
 * @param {Shape} shape
 * @returns {Shape}
 */
export function withoutNull(shape) {
  if (shape.kind !== "union") return shape;
  if (shape.present) return { ...shape.present, docs: shape.docs ?? shape.present.docs };
  return { ...shape, variants: shape.variants.filter((variant) => !isNull(variant)) };
}

/**
 * A value that fits a shape, without optional fields.
 * @param {Shape} shape
 * @param {string} [text] The value for texts without a format.
 * @returns {unknown}
 */
export function example(shape, text = "text", depth = 0) {
  const { schema } = shape;
  const given = schema.examples?.[0] ?? schema.default;
  if (given !== undefined && given !== null) return given;
  if (depth > DEPTH_MAX) return null;
  const inner = (/** @type {Shape} */ child, name = text) => example(child, name, depth + 1);
  switch (shape.kind) {
    case "constant":
      return shape.value;
    case "boolean":
      return false;
    case "number":
      return Math.min(Math.max(1, schema.minimum ?? 1, (schema.exclusiveMinimum ?? 0) + 1), schema.maximum ?? Infinity);
    case "string":
      return Object.hasOwn(TEXTS, schema.format) ? TEXTS[schema.format] : text.padEnd(schema.minLength ?? 0, "x").slice(0, schema.maxLength);
    case "list":
      return Array.from({ length: schema.minItems ?? 0 }, () => inner(shape.item()));
    case "tuple":
      return shape.items.map((item) => inner(item));
    case "object":
      return Object.fromEntries(shape.fields.filter((field) => field.isRequired).map((field) => [field.name, inner(field.shape(), textFor(field.name))]));
    case "union":
      return shape.variants.length ? inner((depth >= DEPTH_SOFT && shape.variants.find(({ kind }) => kind !== "object")) || shape.variants[0]) : null;
    default:
      return {};
  }
}

/** @type {(field: string) => string} */
export const textFor = (field) => (/^(name|user|uid|nick|nickname|user_?name)$/i.test(field) ? "{client}" : field);

/**
 * Whether a value has the structure of a shape, so that a form can show all of it. Limits are left to the server.
 * @param {Shape} shape
 * @param {any} value
 * @returns {boolean}
 */
export function fits(shape, value) {
  const isObject = typeof value === "object" && value !== null && !Array.isArray(value);
  switch (shape.kind) {
    case "any":
      return true;
    case "constant":
      return value === shape.value;
    case "list":
      return Array.isArray(value) && value.every((item) => fits(shape.item(), item));
    case "tuple":
      return Array.isArray(value) && value.length === shape.items.length && shape.items.every((item, index) => fits(item, value[index]));
    case "map":
      return isObject && Object.values(value).every((item) => fits(shape.item(), item));
    case "object":
      if (!isObject || !Object.keys(value).every((key) => shape.fields.some(({ name }) => name === key))) return false;
      return shape.fields.every((field) => (Object.hasOwn(value, field.name) ? fits(field.shape(), value[field.name]) : !field.isRequired));
    case "union":
      return shape.variants.some((variant) => fits(variant, value));
    default:
      return typeof value === shape.kind;
  }
}

/**
 * A short name of a shape: that of its type or its tag, or else its structure.
 * @param {Shape} shape
 * @returns {string}
 */
export function label(shape) {
  if (shape.kind === "constant") return typeof shape.value === "string" ? shape.value : JSON.stringify(shape.value);
  const tag = shape.kind === "object" && shape.fields.map((field) => field.shape()).find(({ kind }) => kind === "constant");
  if (tag || shape.name) return tag ? label(tag) : String(shape.name);
  switch (shape.kind) {
    case "list":
      return `${label(shape.item())}[]`;
    case "map":
      return `map of ${label(shape.item())}`;
    case "tuple":
      return `[${shape.items.map(label).join(", ")}]`;
    case "union":
      return shape.variants.map(label).join(" | ");
    case "object":
      return shape.fields.length === 1 ? shape.fields[0].name : `{${shape.fields.map(({ name }) => name).join(", ")}}`;
    default:
      return shape.kind;
  }
}
