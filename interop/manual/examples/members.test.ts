// Compares dunlin.d.ts with what the examples use. The compiler resolves each name, so a namesake doesn't count.
import ts from "typescript";
import { expect, test } from "vitest";
import examples from "./examples.json" with { type: "json" };

const program = ts.createProgram(examples, { module: ts.ModuleKind.Preserve, target: ts.ScriptTarget.ES2023, types: [] });
const checker = program.getTypeChecker();

/** Returns the module's values and the members of its types, by qualified name. */
function declaredMembers() {
  const dunlin = checker.getAmbientModules().find(({ name }) => name === '"dunlin"')!;
  const members = new Map<string, ts.Node>();
  for (const symbol of checker.getExportsOfModule(dunlin)) {
    const [declaration] = symbol.declarations!;
    if (symbol.valueDeclaration) members.set(symbol.name, declaration);
    if (!ts.isClassDeclaration(declaration) && !ts.isInterfaceDeclaration(declaration)) continue;

    for (const member of declaration.members) {
      if (member.name) members.set(`${symbol.name}.${member.name.getText()}`, member);
    }
  }
  return members;
}

/** Returns what a name reads, sets or overrides. */
function symbolOf(name: ts.Identifier) {
  const member = name.parent;
  const owner = member.parent;
  if (ts.isObjectLiteralExpression(owner)) return checker.getContextualType(owner)?.getProperty(name.text);
  if (ts.isObjectBindingPattern(owner)) return checker.getTypeAtLocation(owner).getProperty(name.text);
  if (ts.isClassDeclaration(owner) && owner.heritageClauses) {
    const [base] = owner.heritageClauses[0].types;
    const isStatic = ts.getCombinedModifierFlags(member as ts.Declaration) & ts.ModifierFlags.Static;
    return checker.getTypeAtLocation(isStatic ? base.expression : base).getProperty(name.text);
  }

  const symbol = checker.getSymbolAtLocation(name);
  return symbol && symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
}

function* usedDeclarations(node: ts.Node): Generator<ts.Node> {
  if (ts.isImportDeclaration(node)) return;
  if (ts.isIdentifier(node)) yield* symbolOf(node)?.declarations ?? [];
  for (const child of node.getChildren()) yield* usedDeclarations(child);
}

function unusedBy(paths: string[]) {
  const used = new Set(paths.flatMap((path) => [...usedDeclarations(program.getSourceFile(path)!)]));
  return [...declaredMembers()].filter(([, declaration]) => !used.has(declaration)).map(([name]) => name);
}

test("each member of dunlin.d.ts has an example in docs/typescript-rooms.md or its recipes", () => {
  expect(unusedBy(examples)).toEqual([]);
});

test("a missing example is noticed, even if another type has a member of that name", () => {
  const unused = unusedBy(examples.filter((path) => !["league.ts", "postal.ts"].includes(path)));
  expect(unused).toEqual(expect.arrayContaining(["Room.onDispose", "Room.call", "RoomOptions.serverCreates", "ListedRoom.key"]));
});
