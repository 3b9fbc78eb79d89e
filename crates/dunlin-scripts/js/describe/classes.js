// Reads what a room's class says about its payloads and events.

import { schemaOf } from "./schemas.js";
import { docsOf, fileOf, nameOf, textOf } from "./syntax.js";

/**
 * @import * as TS from "typescript"
 * @import { Modules, TypeScript } from "./modules.js"
 * @import { Schema } from "./schemas.js"
 */

/** The methods that push an event, and which of their arguments names it. */
const PUSHES = new Map([["broadcast", 0], ["send", 0], ["push", 1]]);

/** A class with its bases. If its declaration isn't found, all of its types are unknown. */
export class RoomClass {
  #ts;
  #modules;
  /** Those of a subclass come first. @type {TS.ClassElement[]} */
  #members = [];
  /** Whether the bases lead to `Room`, so that a missing hook doesn't exist. */
  #isComplete = false;

  /** @param {TypeScript} ts @param {Modules} modules @param {TS.SourceFile | undefined} entry @param {string} service */
  constructor(ts, modules, entry, service) {
    this.#ts = ts;
    this.#modules = modules;

    const visited = new Set();
    let declaration = modules.find(entry, service);
    while (declaration?.kind === ts.SyntaxKind.ClassDeclaration && !visited.has(declaration)) {
      visited.add(declaration);
      this.#members.push(...declaration.members);

      const base = declaration.heritageClauses?.find(({ token }) => token === ts.SyntaxKind.ExtendsKeyword)?.types[0];
      const name = textOf(base?.expression) ?? "";
      declaration = modules.find(fileOf(declaration), name);
      this.#isComplete = !declaration && name === "Room";
    }
  }

  /**
   * Returns the schema of a hook's parameter, or `undefined` if the class has no such hook or parameter.
   * @param {string} hook
   * @param {number} index
   */
  parameterOf(hook, index) {
    const member = this.#member(hook);
    if (member) return this.#parameter(member, index);
    return this.#isComplete ? undefined : {};
  }

  /** Returns the payload and the doc comment of an entry of `messages`. @param {string} name */
  message(name) {
    /** @type {TS.ObjectLiteralElementLike[]} */
    const entries = this.#initializer(this.#member("messages"))?.properties ?? [];
    const entry = entries.find((candidate) => nameOf(candidate) === name);
    if (!entry) return { payload: {}, docs: "" };
    return { payload: this.#parameter(entry, 1) ?? { type: "null" }, docs: docsOf(entry) };
  }

  /** Returns the schemas of `declare events`, by name. @returns {Record<string, Schema>} */
  events() {
    return schemaOf(this.#ts, this.#modules, Reflect.get(this.#member("events") ?? {}, "type")).properties ?? {};
  }

  /** @param {string} name */
  #member(name) {
    return this.#members.find((member) => nameOf(member) === name);
  }

  /** Returns a member's value, without `satisfies` and `as`. @param {any} member */
  #initializer(member) {
    const { AsExpression, ParenthesizedExpression, SatisfiesExpression } = this.#ts.SyntaxKind;
    let value = member?.initializer;
    while ([AsExpression, ParenthesizedExpression, SatisfiesExpression].includes(value?.kind)) value = value.expression;
    return value;
  }

  /** @param {any} member A method, or a field that holds a function. @param {number} index @returns {Schema | undefined} */
  #parameter(member, index) {
    /** @type {TS.ParameterDeclaration[] | undefined} */
    const written = member.parameters ?? this.#initializer(member)?.parameters;
    if (!written || written.some((parameter) => parameter.dotDotDotToken)) return {};

    const parameter = written.filter((candidate) => nameOf(candidate) !== "this")[index];
    return parameter && schemaOf(this.#ts, this.#modules, parameter.type);
  }
}

/**
 * Returns the names of the events that a file pushes without having to declare them. A class with `declare events`
 * has to, except for what it pushes to users.
 * @param {TypeScript} ts
 * @param {TS.SourceFile} file
 */
export function undeclaredEvents(ts, file) {
  const { CallExpression, ClassDeclaration, StringLiteral } = ts.SyntaxKind;
  /** @type {string[]} */
  const names = [];

  /** @param {TS.CallExpression} call @param {boolean} mustDeclare */
  function addEventOf({ expression, arguments: values }, mustDeclare) {
    if (!ts.isPropertyAccessExpression(expression)) return;
    const method = nameOf(expression) ?? "";
    const isExempt = method === "push" ? textOf(expression.expression) === "users" : !mustDeclare;
    const name = values[PUSHES.get(method) ?? -1];
    if (isExempt && name?.kind === StringLiteral) names.push(/** @type {TS.StringLiteral} */ (name).text);
  }

  /** @param {TS.Node} node @param {boolean} mustDeclare */
  function visit(node, mustDeclare) {
    if (node.kind === CallExpression) addEventOf(/** @type {TS.CallExpression} */ (node), mustDeclare);
    const members = node.kind === ClassDeclaration ? /** @type {TS.ClassDeclaration} */ (node).members : [];
    const declares = members.some((member) => nameOf(member) === "events" && !Reflect.get(member, "initializer"));
    ts.forEachChild(node, (child) => visit(child, mustDeclare || declares));
  }

  visit(file, false);
  return names;
}
