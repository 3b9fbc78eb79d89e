// Converts a written type to the JSON Schema of its payloads. It reads only syntax, so a type that needs the type
// checker, such as `z.infer<…>`, becomes the empty schema, which allows any value.

import { docsOf, fileOf, nameOf, textOf } from "./syntax.js";

/**
 * @import * as TS from "typescript"
 * @import { Declaration, Modules, TypeScript } from "./modules.js"
 * @typedef {Record<string, any>} Schema
 */

/** Named types are inlined, so a few of them can expand to a huge schema. One schema expands at most this many. */
const EXPANSIONS_MAX = 200;

/** A `Uint8Array` as JSON. */
const BYTES = { type: "object", properties: { $bytes: { type: "string", description: "Base64", examples: ["AQID"] } }, required: ["$bytes"] };

/**
 * Returns an object with the fields of all these schemas. If one of them is no object, it allows further fields.
 * @param {Schema[]} schemas
 * @returns {Schema}
 */
export function withFieldsOf(schemas) {
  const isOpen = schemas.some((schema) => !schema.properties || schema.additionalProperties);
  return {
    type: "object",
    properties: Object.fromEntries(schemas.flatMap((schema) => Object.entries(schema.properties ?? {}))),
    required: [...new Set(schemas.flatMap((schema) => schema.required ?? []))],
    ...(isOpen && { additionalProperties: true }),
  };
}

/**
 * @param {TypeScript} ts
 * @param {Modules} modules
 * @param {TS.TypeNode | undefined} type
 */
export const schemaOf = (ts, modules, type) => new Converter(ts, modules).convert(type);

class Converter {
  #kinds;
  #modules;
  #expansions = 0;
  /** The types that are being expanded, since a type can contain itself. @type {Set<Declaration>} */
  #expanding = new Set();

  /** @param {TypeScript} ts @param {Modules} modules */
  constructor(ts, modules) {
    this.#kinds = ts.SyntaxKind;
    this.#modules = modules;
  }

  /** @param {any} type A node of any kind. @returns {Schema} */
  convert(type) {
    const kinds = this.#kinds;
    switch (type?.kind) {
      case kinds.StringKeyword:
      case kinds.TemplateLiteralType:
        return { type: "string" };
      case kinds.NumberKeyword:
        return { type: "number" };
      case kinds.BooleanKeyword:
        return { type: "boolean" };
      case kinds.UndefinedKeyword:
      case kinds.VoidKeyword:
        return { type: "null" };
      case kinds.LiteralType:
        return this.#literal(type.literal);
      case kinds.ParenthesizedType:
      case kinds.NamedTupleMember:
      case kinds.OptionalType:
        return this.convert(type.type);
      case kinds.TypeOperator:
        return type.operator === kinds.ReadonlyKeyword ? this.convert(type.type) : {};
      case kinds.ArrayType:
        return { type: "array", items: this.convert(type.elementType) };
      case kinds.TupleType:
        return this.#tuple(type);
      case kinds.UnionType:
        return { anyOf: this.#all(type.types) };
      case kinds.IntersectionType:
        return this.#intersection(type);
      case kinds.TypeLiteral:
        return this.#object(type.members);
      case kinds.TypeReference:
        return this.#reference(type.typeName, type.typeArguments);
      default:
        return {};
    }
  }

  /** @param {readonly TS.Node[]} types */
  #all(types) {
    return types.map((type) => this.convert(type));
  }

  /** @param {any} node An expression. @returns {Schema} */
  #literal(node) {
    const kinds = this.#kinds;
    switch (node.kind) {
      case kinds.StringLiteral:
        return { const: node.text };
      case kinds.NumericLiteral:
        return { const: Number(node.text) };
      case kinds.PrefixUnaryExpression:
        return node.operator === kinds.MinusToken && node.operand.kind === kinds.NumericLiteral ? { const: -node.operand.text } : {};
      case kinds.TrueKeyword:
      case kinds.FalseKeyword:
        return { const: node.kind === kinds.TrueKeyword };
      case kinds.NullKeyword:
        return { type: "null" };
      default:
        return {};
    }
  }

  /** @param {TS.TupleTypeNode} tuple */
  #tuple({ elements }) {
    const hasRest = elements.some((element) => element.kind === this.#kinds.RestType || Reflect.get(element, "dotDotDotToken"));
    return hasRest ? { type: "array" } : { type: "array", prefixItems: this.#all(elements) };
  }

  /** @param {TS.IntersectionTypeNode} intersection */
  #intersection({ types }) {
    const schemas = this.#all(types);
    // A branded type, such as `string & { brand: "id" }`, is sent as its base.
    return schemas.find(({ type }) => type && type !== "object") ?? (schemas.some(({ anyOf }) => anyOf) ? {} : withFieldsOf(schemas));
  }

  /** @param {readonly TS.TypeElement[]} members @returns {Schema} */
  #object(members) {
    const fields = members.filter((member) => member.kind === this.#kinds.PropertySignature && nameOf(member) !== undefined);
    const index = members.find((member) => member.kind === this.#kinds.IndexSignature);
    if (index && fields.length === 0) return { type: "object", additionalProperties: this.convert(Reflect.get(index, "type")) };

    const properties = fields.map((field) => {
      const description = docsOf(field);
      return [nameOf(field), { ...this.convert(Reflect.get(field, "type")), ...(description && { description }) }];
    });
    const required = fields.filter((field) => !field.questionToken).map(nameOf);
    return { type: "object", properties: Object.fromEntries(properties), required, ...(index && { additionalProperties: true }) };
  }

  /** @param {TS.Node} identifier @param {readonly TS.TypeNode[]} [typeArguments] @returns {Schema} */
  #reference(identifier, typeArguments = []) {
    const name = textOf(identifier);
    if (name === undefined) return {};
    const declaration = this.#modules.find(fileOf(identifier), name);
    if (declaration) return this.#expand(declaration);

    const [first = {}, second = {}] = this.#all(typeArguments);
    switch (name) {
      case "Array":
      case "ReadonlyArray":
        return { type: "array", items: first };
      case "Record":
        return { type: "object", additionalProperties: second };
      case "Readonly":
        return first;
      case "Partial":
        return { ...first, required: [] };
      case "Uint8Array":
        return BYTES;
      default:
        return {};
    }
  }

  /** @param {Declaration} declaration */
  #expand(declaration) {
    if (this.#expanding.has(declaration) || this.#expansions >= EXPANSIONS_MAX) return {};

    this.#expansions += 1;
    this.#expanding.add(declaration);
    const schema = this.#declared(declaration);
    this.#expanding.delete(declaration);
    return schema;
  }

  /** @param {Declaration} declaration @returns {Schema} */
  #declared(declaration) {
    switch (declaration.kind) {
      case this.#kinds.TypeAliasDeclaration:
        return this.convert(declaration.type);
      case this.#kinds.EnumDeclaration:
        return this.#enum(declaration);
      case this.#kinds.InterfaceDeclaration: {
        const bases = declaration.heritageClauses?.flatMap((clause) => [...clause.types]) ?? [];
        const inherited = bases.map((base) => this.#reference(base.expression, base.typeArguments));
        const own = this.#object(declaration.members);
        return inherited.length > 0 ? withFieldsOf([...inherited, own]) : own;
      }
      default:
        return {};
    }
  }

  /** @param {TS.EnumDeclaration} declaration */
  #enum({ members }) {
    const values = [];
    for (const { initializer } of members) {
      /** @type {unknown} */
      const value = initializer ? this.#literal(initializer).const : Number(values.at(-1) ?? -1) + 1;
      if (value === undefined) return {};
      values.push(value);
    }
    return { enum: values };
  }
}
