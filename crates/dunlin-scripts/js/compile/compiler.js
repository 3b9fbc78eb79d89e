// Compiles TypeScript with tsc's own compiler, one file at a time and without checking types. Both engines and
// `scripts.public` use it. It knows no file system: its caller supplies that, and vendor/typescript.min.js.
//
// Invariant: the code does what tsc's output for the whole project does, and keeps its line numbers.
// tests/js/typescript.test.js compares the two. Read next: settings.js, enums.js and lines.js.

import { completeEnums } from "./enums.js";
import { CompileError, errorAt } from "./error.js";
import { restoreLines } from "./lines.js";
import { Settings } from "./settings.js";

/**
 * @typedef {import("typescript").Node} Node
 * @typedef {import("typescript").SourceFile} SourceFile
 * @typedef {import("typescript").CompilerOptions} Options
 * @typedef {import("typescript").TransformerFactory<SourceFile>} Transformer
 *
 * @typedef {{ generatedLine: number, generatedCharacter: number, sourceLine?: number, sourceCharacter?: number }} Mapping
 *
 * @typedef {object} Internals Functions that TypeScript exports without declaring them.
 * @property {(file: SourceFile, options: Options) => void} bindSourceFile
 * @property {(text: string) => number[]} computeLineStarts
 * @property {(mappings: string) => Iterable<Mapping>} decodeMappings
 * @property {(path: string) => string} getDirectoryPath
 * @property {(text: string, position: number) => number} skipTrivia
 * @typedef {typeof import("typescript") & Internals} TypeScript vendor/rebuild.sh lists the names that exist.
 *
 * How a file will be loaded. A `module` runs on QuickJS or in a browser, which have no `require`. With `either`,
 * `export =` and `import … = require(…)` make it CommonJS, and other imports and exports stay as they are.
 * @typedef {"module" | "node-module" | "commonjs" | "either"} Format
 */

/** A shared program keeps the trees of its files alive, so it is replaced after this many characters. */
const SHARED_LEN_MAX = 32 << 10;
/** A program merges these declarations into its globals and modules when it is created. */
const AUGMENTS = /\b(global|module)\s*[{"'/]/;

export class Compiler {
  #ts;
  #settings;
  /** @type {{ program: import("typescript").Program, key: string, len: number } | undefined} */
  #shared;

  /** @param {TypeScript} ts @param {import("./settings.js").Files} files */
  constructor(ts, files) {
    this.#ts = ts;
    this.#settings = new Settings(ts, files);
  }

  /** @param {string} path That of a TypeScript file. */
  settingsOf(path) {
    return this.#settings.of(path);
  }

  /**
   * Returns a file's JavaScript, or throws a `CompileError`.
   * @param {string} path An absolute one, from which the search for tsconfig.json starts.
   * @param {string} source
   * @param {Format} wanted
   */
  compile(path, source, wanted) {
    const ts = this.#ts;
    const settings = this.#settings.of(path);
    // `restoreLines` needs line feeds in the source, and would put code on the line of a hashbang.
    const text = source.replace(/\r\n?/g, "\n").replace(/^#!.*/, "");
    const file = parse(ts, text);

    const hasCommonJs = file.statements.some((statement) => isExportEquals(ts, statement) || isImportRequire(ts, statement));
    const format = wanted === "either" && hasCommonJs ? "commonjs" : wanted;
    file.impliedNodeFormat = format === "commonjs" ? ts.ModuleKind.CommonJS : ts.ModuleKind.ESNext;
    const program = this.#programFor(file, optionsOf(ts, text, format, settings));

    const [mistake] = program.getSyntacticDiagnostics(file);
    if (mistake) {
      const { line } = ts.getLineAndCharacterOfPosition(file, mistake.start);
      throw new CompileError(ts.flattenDiagnosticMessageText(mistake.messageText, " "), line + 1);
    }
    if (format === "module" || format === "node-module") rejectCommonJs(ts, file, format);
    if (settings.emitDecoratorMetadata) rejectDecorators(ts, file, file);

    const before = settings.verbatimModuleSyntax ? [keepImports(ts)] : [];
    const { code, mappings } = emit(program, file, { before, after: completeEnums(ts, file) });
    return restoreLines(ts, text, code, mappings);
  }

  /**
   * Creating a program's type checker takes as long as compiling ten lines. Most files therefore borrow that of an
   * empty program, and since they never become part of it, they can't see each other.
   * @param {SourceFile} file
   * @param {Options} options
   */
  #programFor(file, options) {
    const ts = this.#ts;
    if (!options.isolatedModules || AUGMENTS.test(file.text)) return programOf(ts, file, options);

    const key = JSON.stringify([options, file.impliedNodeFormat]);
    if (this.#shared?.key !== key || this.#shared.len > SHARED_LEN_MAX) {
      this.#shared = { program: programOf(ts, parse(ts, ""), options), key, len: 0 };
    }
    this.#shared.len += file.text.length;

    // A program does this for its own files.
    Object.assign(file, { path: file.fileName, resolvedPath: file.fileName, originalFileName: file.fileName, imports: [] });
    ts.bindSourceFile(file, options);
    return this.#shared.program;
  }
}

/** @param {TypeScript} ts @param {string} text */
function parse(ts, text) {
  return ts.createSourceFile("/file.ts", text, {
    languageVersion: ts.ScriptTarget.Latest,
    // No file is a global script, even if it has no imports or exports.
    setExternalModuleIndicator: (file) => Reflect.set(file, "externalModuleIndicator", true),
  });
}

/**
 * @param {TypeScript} ts
 * @param {string} text
 * @param {Format} format
 * @param {import("./settings.js").EmitSettings} settings
 * @returns {Options}
 */
function optionsOf(ts, text, format, { experimentalDecorators, useDefineForClassFields }) {
  return {
    // The newest target for which tsc compiles decorators, `accessor` and `using`.
    target: ts.ScriptTarget.ES2024,
    module: format === "commonjs" || format === "node-module" ? ts.ModuleKind.NodeNext : ts.ModuleKind.Preserve,
    esModuleInterop: true,
    experimentalDecorators,
    useDefineForClassFields,

    // Without this flag, tsc inlines constant enums, which a `declare const enum` needs. That checks some types.
    isolatedModules: !/\bconst\s+enum\b/.test(text),
    // Other files read the enum's object.
    preserveConstEnums: true,
    noCheck: true,
    noLib: true,
    noResolve: true,
    types: [],

    // `restoreLines` relies on these.
    newLine: ts.NewLineKind.CarriageReturnLineFeed,
    removeComments: true,
    sourceMap: true,
  };
}

/** @param {TypeScript} ts @param {SourceFile} file @param {Options} options */
function programOf(ts, file, options) {
  return ts.createProgram([file.fileName], options, {
    getSourceFile: (name) => (name === file.fileName ? file : undefined),
    fileExists: (name) => name === file.fileName,
    readFile: () => undefined,
    writeFile() {},
    getDefaultLibFileName: () => "lib.d.ts",
    getCurrentDirectory: () => "/",
    getCanonicalFileName: (name) => name,
    useCaseSensitiveFileNames: () => true,
    getNewLine: () => "\r\n",
  });
}

/** @param {import("typescript").Program} program @param {SourceFile} file @param {import("typescript").CustomTransformers} transformers */
function emit(program, file, transformers) {
  let code = "";
  let mappings = "";

  /** @param {string} name @param {string} text */
  function write(name, text) {
    if (name.endsWith(".map")) mappings = JSON.parse(text).mappings;
    else code = text.slice(0, text.lastIndexOf("//# sourceMappingURL="));
  }

  program.emit(file, write, undefined, false, transformers);
  return { code, mappings };
}

/** @param {TypeScript} ts @param {Node} node */
const isExportEquals = (ts, node) => ts.isExportAssignment(node) && node.isExportEquals === true;

/** @param {TypeScript} ts @param {Node} node */
const isImportRequire = (ts, node) =>
  ts.isImportEqualsDeclaration(node) && !node.isTypeOnly && ts.isExternalModuleReference(node.moduleReference);

/** @param {TypeScript} ts @param {SourceFile} file @param {Format} format */
function rejectCommonJs(ts, file, format) {
  for (const statement of file.statements) {
    if (isExportEquals(ts, statement)) {
      throw errorAt(ts, file, statement, "an ES module can't have `export =`; use `export default`");
    }
    if (format === "module" && isImportRequire(ts, statement)) {
      throw errorAt(ts, file, statement, "only Node has `import … = require(…)`; use `import … from`");
    }
  }
}

/** @param {TypeScript} ts @param {SourceFile} file @param {Node} node */
function rejectDecorators(ts, file, node) {
  if (ts.isDecorator(node)) {
    const problem = "`emitDecoratorMetadata` needs the types of the whole project";
    throw errorAt(ts, file, node, `${problem}; remove it from tsconfig.json, or run tsc's output`);
  }
  ts.forEachChild(node, (child) => rejectDecorators(ts, file, child));
}

/**
 * With `verbatimModuleSyntax`, each import without `type` runs its module. tsc also keeps the unused names, but
 * those have no effect, except that a type among them fails to link.
 * @param {TypeScript} ts
 * @returns {Transformer}
 */
function keepImports(ts) {
  /** @param {import("typescript").Statement} statement */
  function withBareImport(statement) {
    if (!ts.isImportDeclaration(statement) || !statement.importClause || statement.importClause.phaseModifier) return [statement];

    const bare = ts.factory.createImportDeclaration(undefined, undefined, statement.moduleSpecifier, statement.attributes);
    return [ts.setTextRange(bare, statement), statement];
  }

  return () => (file) => ts.factory.updateSourceFile(file, file.statements.flatMap(withBareImport));
}
