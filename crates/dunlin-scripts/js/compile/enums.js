// Completes the enum members whose values come from other files.
//
// tsc evaluates `Home = Color.Red` at compile time. If it can't see `Color`, it takes the value for a number and adds
// a reverse mapping, and it leaves a following member without an initializer undefined. Here, both wait for run time.

import { errorAt } from "./error.js";

/**
 * @typedef {import("./compiler.js").TypeScript} TypeScript
 * @typedef {import("typescript").Node} Node
 * @typedef {import("typescript").SourceFile} SourceFile
 *
 * @typedef {object} Member
 * @property {import("typescript").EnumMember} node
 * @property {import("typescript").Expression | undefined} initializer Its own, or else the last one before it.
 */

/**
 * Returns the transformers for tsc's output.
 * @param {TypeScript} ts
 * @param {SourceFile} file
 * @returns {import("./compiler.js").Transformer[]}
 */
export function completeEnums(ts, file) {
  const members = membersOf(ts, file);
  if (members.size === 0) return [];

  /** The last member's name, unless it's a string for sure. @type {import("typescript").Expression | undefined} */
  let previousName;

  /** @param {import("typescript").ExpressionStatement} statement @param {Member} member */
  function complete(statement, { node, initializer }) {
    const parts = partsOf(ts, statement.expression);
    const previous = previousName;
    previousName = parts?.name;
    if (!parts) return statement;

    const isConstant = initializer !== undefined && canBeConstant(ts, initializer);
    if (!node.initializer && ts.isVoidExpression(parts.value)) {
      if (!isConstant || !previous) throw errorAt(ts, file, node, "Enum member must have initializer.");

      const previousValue = ts.factory.createElementAccessExpression(parts.object, previous);
      const value = ts.factory.createAdd(previousValue, ts.factory.createNumericLiteral(1));
      return define(ts, statement, { ...parts, value });
    }
    return isConstant && !ts.isLiteralExpression(parts.value) ? define(ts, statement, parts) : statement;
  }

  /** @type {import("./compiler.js").Transformer} */
  const transformer = (context) => {
    /** @param {Node} node @returns {Node} */
    function visit(node) {
      const visited = ts.visitEachChild(node, visit, context);
      const member = members.get(node.pos);
      return member && ts.isExpressionStatement(visited) ? complete(visited, member) : visited;
    }
    return (output) => ts.visitEachChild(output, visit, context);
  };
  return [transformer];
}

/** Returns the members of all enums by position, which their statements inherit. @param {TypeScript} ts @param {SourceFile} file */
function membersOf(ts, file) {
  /** @type {Map<number, Member>} */
  const members = new Map();

  /** @param {Node} node */
  function visit(node) {
    let initializer;
    for (const member of ts.isEnumDeclaration(node) ? node.members : []) {
      initializer = member.initializer ?? initializer;
      members.set(member.pos, { node: member, initializer });
    }
    ts.forEachChild(node, visit);
  }

  if (file.text.includes("enum")) visit(file);
  return members;
}

/** Whether an expression has a form that tsc evaluates. @param {TypeScript} ts @param {Node} node @returns {boolean} */
function canBeConstant(ts, node) {
  if (ts.isBinaryExpression(node)) return canBeConstant(ts, node.left) && canBeConstant(ts, node.right);
  if (ts.isPrefixUnaryExpression(node)) return canBeConstant(ts, node.operand);
  if (ts.isTemplateExpression(node)) return node.templateSpans.every((span) => canBeConstant(ts, span.expression));
  if (ts.isElementAccessExpression(node)) return canBeConstant(ts, node.expression) && ts.isLiteralExpression(node.argumentExpression);
  if (ts.isParenthesizedExpression(node) || ts.isPropertyAccessExpression(node)) return canBeConstant(ts, node.expression);
  return ts.isIdentifier(node) || ts.isLiteralExpression(node);
}

/**
 * Takes `object[object[name] = value] = name` apart. A member that tsc knows to be a string has another form.
 * @param {TypeScript} ts
 * @param {Node} node
 */
function partsOf(ts, node) {
  if (!ts.isBinaryExpression(node) || !ts.isElementAccessExpression(node.left)) return undefined;

  const { expression: object, argumentExpression: assignment } = node.left;
  return ts.isBinaryExpression(assignment) ? { object, name: node.right, value: assignment.right } : undefined;
}

/**
 * Returns `if (typeof (object[name] = value) !== "string") object[object[name]] = name`.
 * @param {TypeScript} ts
 * @param {Node} original
 * @param {Record<"object" | "name" | "value", import("typescript").Expression>} parts
 */
function define(ts, original, { object, name, value }) {
  const { factory } = ts;
  const member = () => factory.createElementAccessExpression(object, name);

  const type = factory.createTypeOfExpression(factory.createAssignment(member(), value));
  const isNumber = factory.createStrictInequality(type, factory.createStringLiteral("string"));
  const reverse = factory.createAssignment(factory.createElementAccessExpression(object, member()), name);
  return ts.setTextRange(factory.createIfStatement(isNumber, factory.createExpressionStatement(reverse)), original);
}
