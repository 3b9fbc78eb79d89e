// Parses a project's files, and finds the declaration behind a name. It follows relative imports, even those that
// only import types. What comes from a package stays unknown.

import { fileOf, nameOf, textOf } from "./syntax.js";

/**
 * @import * as TS from "typescript"
 * @typedef {typeof import("typescript")} TypeScript vendor/rebuild.sh lists the names that exist.
 * @typedef {TS.ClassDeclaration | TS.InterfaceDeclaration | TS.TypeAliasDeclaration | TS.EnumDeclaration} Declaration
 */

/** A larger file is a bundle, which has no types and takes long to parse. */
const TEXT_LEN_MAX = 512 << 10;

/** One reading of a project. Each file is read once. */
export class Modules {
  #ts;
  #read;
  #previous;
  /** By path. @type {Map<string, TS.SourceFile | undefined>} */
  #files = new Map();

  /**
   * @param {TypeScript} ts
   * @param {(path: string) => string | undefined} read
   * @param {Modules} [previous] An older reading, whose unchanged files needn't be parsed again.
   */
  constructor(ts, read, previous) {
    this.#ts = ts;
    this.#read = read;
    this.#previous = new Map(previous ? previous.#files : []);
  }

  /** @param {string} path An absolute one. */
  open(path) {
    if (!this.#files.has(path)) this.#files.set(path, this.#parse(path));
    return this.#files.get(path);
  }

  /** @param {string} path */
  #parse(path) {
    const text = this.#read(path);
    if (typeof text !== "string" || text.length > TEXT_LEN_MAX) return undefined;

    const known = this.#previous.get(path);
    return known?.text === text ? known : this.#ts.createSourceFile(path, text, this.#ts.ScriptTarget.Latest, true);
  }

  /** Returns a file and all that it imports, directly or not. @param {TS.SourceFile} entry */
  reachableFrom(entry) {
    const files = new Set([entry]);
    for (const file of files) {
      for (const statement of file.statements) {
        const imported = this.#importedBy(statement);
        if (imported) files.add(imported);
      }
    }
    return [...files];
  }

  /** Returns the file that an `import` or an `export … from` names. @param {TS.Statement} statement */
  #importedBy(statement) {
    const specifier = /** @type {{ moduleSpecifier?: TS.StringLiteral }} */ (statement).moduleSpecifier?.text;
    if (!specifier?.startsWith(".")) return undefined;

    const path = resolve(fileOf(statement).fileName, specifier);
    const candidates = [path.replace(/\.([cm]?)js$/, ".$1ts"), path, `${path}.ts`, `${path}/index.ts`];
    const found = candidates.find((candidate) => /\.[cm]?[jt]sx?$/.test(candidate) && this.open(candidate));
    return found === undefined ? undefined : this.open(found);
  }

  /**
   * Finds the type or class that a file declares, imports or exports under a name.
   * @param {TS.SourceFile | undefined} file
   * @param {string} name
   * @param {Set<string>} [visited] Modules can export each other.
   * @returns {Declaration | undefined}
   */
  find(file, name, visited = new Set()) {
    const key = `${name} ${file?.fileName}`;
    if (!file || visited.has(key)) return undefined;
    visited.add(key);

    const own = file.statements.find((statement) => this.#declares(statement, name));
    if (own) return /** @type {Declaration} */ (own);

    for (const statement of file.statements) {
      const original = this.#originalName(statement, name);
      if (original === undefined) continue;
      const found = this.find("moduleSpecifier" in statement && statement.moduleSpecifier ? this.#importedBy(statement) : file, original, visited);
      if (found) return found;
    }
    return undefined;
  }

  /** @param {TS.Statement} statement @param {string} name */
  #declares(statement, name) {
    const { ClassDeclaration, DefaultKeyword, EnumDeclaration, InterfaceDeclaration, TypeAliasDeclaration } = this.#ts.SyntaxKind;
    if (![ClassDeclaration, EnumDeclaration, InterfaceDeclaration, TypeAliasDeclaration].includes(statement.kind)) return false;

    const { name: identifier, modifiers = [] } = /** @type {Declaration} */ (statement);
    return name === "default" ? modifiers.some(({ kind }) => kind === DefaultKeyword) : textOf(identifier) === name;
  }

  /** Returns what a name is called where this import or export takes it from. @param {TS.Statement} statement @param {string} name */
  #originalName(statement, name) {
    const { ExportDeclaration, ImportDeclaration } = this.#ts.SyntaxKind;
    /** @type {TS.NamedImportBindings | TS.NamedExportBindings | undefined} */
    let bindings;
    if (statement.kind === ImportDeclaration) {
      const { importClause } = /** @type {TS.ImportDeclaration} */ (statement);
      if (textOf(importClause?.name) === name) return "default";
      bindings = importClause?.namedBindings;
    } else if (statement.kind === ExportDeclaration) {
      bindings = /** @type {TS.ExportDeclaration} */ (statement).exportClause;
      if (!bindings) return name;
    }

    const elements = bindings && "elements" in bindings ? [...bindings.elements] : [];
    const element = elements.find((candidate) => nameOf(candidate) === name);
    return element && textOf(element.propertyName ?? element.name);
  }
}

/** @param {string} importer An absolute path. @param {string} specifier A relative one. */
function resolve(importer, specifier) {
  const segments = importer.split("/").slice(0, -1);
  for (const segment of specifier.split("/")) {
    if (segment === "..") segments.pop();
    else if (segment !== "." && segment !== "") segments.push(segment);
  }
  return segments.join("/");
}
