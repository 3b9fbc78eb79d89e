// form.js: builds the form for a shape. An editor has an element, and reads its value from that element.
import { make, readJson } from "./dom.js";
import { example, fits, isNull, label, textFor, withoutNull } from "./schema.js";

/**
 * @import { Field, Shape } from "./schema.js"
 * @typedef {{ element: HTMLElement, read: () => unknown }} Editor
 */

/** @type {(...children: (Node | string)[]) => HTMLElement} */
const group = (...children) => make("div", { class: "editor" }, ...children);

/**
 * @param {Shape} shape
 * @param {any} value A value that fits the shape.
 * @param {string} path The place of the value in the body, which names its controls.
 * @returns {Editor}
 */
export function editor(shape, value, path) {
  switch (shape.kind) {
    case "constant":
      return { element: make("div", { hidden: "" }), read: () => shape.value };
    case "object":
      return objectEditor(shape.fields, value, path);
    case "union":
      return unionEditor(shape.variants, value, path);
    case "tuple":
      return tupleEditor(shape.items, value, path);
    case "list":
      return shape.schema.minItems === (shape.schema.maxItems ?? -1) ? tupleEditor(value.map(shape.item), value, path) : listEditor(shape, value, path);
    case "map":
      return mapEditor(shape, value, path);
    default:
      return input(shape, value, path);
  }
}

/** @type {(shape: Shape, value: any, path: string) => Editor} */
function input({ kind, schema }, value, path) {
  const element = make("input", { "aria-label": path, spellcheck: false, autocomplete: "off" });
  switch (kind) {
    case "boolean":
      return { element: Object.assign(element, { type: "checkbox", checked: value }), read: () => element.checked };
    case "string":
      return { element: Object.assign(element, { value }), read: () => element.value };
    case "number": {
      // Larger integers would be rounded; the JSON text keeps their digits.
      const [step, limit] = schema.type === "integer" ? [1, Number.MAX_SAFE_INTEGER] : ["any", Number.MAX_VALUE];
      const [min, max] = [Math.max(schema.minimum ?? -limit, -limit), Math.min(schema.maximum ?? limit, limit)];
      return { element: Object.assign(element, { type: "number", required: true, step, min, max, value }), read: () => element.valueAsNumber };
    }
    default:
      return { element: Object.assign(element, { className: "code", value: JSON.stringify(value), title: "JSON" }), read: () => readJson(element) };
  }
}

/** @type {(fields: Field[], value: Record<string, unknown>, path: string) => Editor} */
function objectEditor(fields, value, path) {
  const editors = fields.map((field) => fieldEditor(field, value[field.name], `${path}.${field.name}`));
  const entries = () => editors.map(({ read }, index) => [fields[index].name, read()]);
  return { element: group(...editors.map(({ element }) => element)), read: () => Object.fromEntries(entries()) };
}

/**
 * An optional field has a checkbox, and reads as `undefined` without it.
 * @type {(field: Field, value: unknown, path: string) => Editor}
 */
function fieldEditor({ name, isRequired, shape: read }, value, path) {
  const shape = isRequired ? read() : withoutNull(read());
  const box = make("input", { type: "checkbox", "aria-label": `Include ${path}` });
  const title = make("label", {}, isRequired ? "" : box, name);
  const element = make("div", { class: "field", hidden: isRequired && shape.kind === "constant" ? "" : null });
  /** @type {Editor | undefined} */
  let inner;
  const show = () => {
    inner = box.checked ? (inner ?? editor(shape, fits(shape, value) && value !== undefined ? value : example(shape, textFor(name)), path)) : undefined;
    while (title.nextSibling) title.nextSibling.remove();
    element.append(inner?.element ?? "", inner && shape.docs ? make("p", { class: "note" }, shape.docs) : "");
    if (isRequired && inner) title.htmlFor = inner.element.id = path;
  };
  element.append(title);
  box.checked = isRequired || (value !== undefined && value !== null);
  box.addEventListener("change", show);
  show();
  return { element, read: () => inner?.read() };
}

/** @type {(variants: Shape[], value: unknown, path: string) => Editor} */
function unionEditor(variants, value, path) {
  if (variants.length === 0) return { element: group(), read: () => null };
  const options = variants.map((variant) => make("option", { title: variant.docs ?? null }, isNull(variant) ? "none" : label(variant)));
  const select = make("select", { "aria-label": `Variant of ${path}` }, ...options);
  select.selectedIndex = Math.max(0, variants.findIndex((variant) => fits(variant, value)));
  const open = () => {
    const variant = variants[select.selectedIndex];
    return editor(variant, fits(variant, value) ? value : example(variant), path);
  };
  let inner = open();
  const isEnum = variants.every(({ kind }) => kind === "constant");
  select.addEventListener("change", () => inner.element.replaceWith((inner = open()).element));
  return { element: isEnum ? select : group(select, inner.element), read: () => inner.read() };
}

/** @type {(shapes: Shape[], values: unknown[], path: string) => Editor} */
function tupleEditor(shapes, values, path) {
  const editors = shapes.map((shape, index) => editor(shape, values[index], `${path}.${index}`));
  const elements = editors.map(({ element }) => element);
  const isFlat = elements.length <= 4 && elements.every((element) => !element.matches(".editor"));
  return { element: isFlat ? make("div", { class: "item" }, ...elements) : group(...elements), read: () => editors.map(({ read }) => read()) };
}

/** @type {(shape: Shape & { kind: "list" }, values: unknown[], path: string) => Editor} */
function listEditor({ item }, values, path) {
  return rows(values, path, (index, value = example(item())) => editor(item(), value, `${path}.${index}`));
}

/** @type {(shape: Shape & { kind: "map" }, value: object, path: string) => Editor} */
function mapEditor({ item, hasNumberKeys }, value, path) {
  const { element, read } = rows(Object.entries(value), path, (index, entry = [`${hasNumberKeys ? "" : "key"}${index + 1}`, example(item())]) =>
    tupleEditor([{ kind: "string", schema: {} }, item()], entry, `${path}.${index}`),
  );
  return { element, read: () => Object.fromEntries(read()) };
}

/**
 * Editors that the user can add and remove.
 * @param {any[]} values
 * @param {string} path
 * @param {(index: number, value?: any) => Editor} create
 */
function rows(values, path, create) {
  /** @type {Set<Editor>} */
  const editors = new Set();
  const button = make("button", { type: "button", class: "small", "aria-label": `Add to ${path}` }, "Add");
  const element = group(button);
  let count = 0;
  const add = (/** @type {unknown} */ value) => {
    const remove = make("button", { type: "button", class: "remove", "aria-label": `Remove ${path}.${count}` }, "×");
    const inner = create(count++, value);
    const row = make("div", { class: "item" }, inner.element, remove);
    remove.addEventListener("click", () => {
      editors.delete(inner);
      row.remove();
      button.focus();
    });
    editors.add(inner);
    button.before(row);
  };
  values.forEach(add);
  button.addEventListener("click", () => add(undefined));
  return { element, read: () => /** @type {any[]} */ ([...editors].map(({ read }) => read())) };
}
