// Reads the options of the nearest tsconfig.json that change what a file's code does.

import { CompileError } from "./error.js";

/**
 * @typedef {object} Files
 * @property {(path: string) => string | undefined} readFile
 * @property {(path: string) => string} realpath Returns the path itself if it doesn't exist.
 *
 * @typedef {object} EmitSettings
 * @property {boolean} useDefineForClassFields
 * @property {boolean} experimentalDecorators
 * @property {boolean} emitDecoratorMetadata
 * @property {boolean} verbatimModuleSyntax
 */

/** tsc's codes for syntax errors are below this one. */
const SYNTAX_CODES_END = 2000;
/** Its codes for an `extends` that is unreadable, missing or circular. */
const EXTENDS_CODES = [5083, 6053, 18000];

export class Settings {
  #ts;
  #files;
  /** By the path of a tsconfig.json. @type {Map<string | undefined, EmitSettings>} */
  #known = new Map();

  /** @param {import("./compiler.js").TypeScript} ts @param {Files} files */
  constructor(ts, files) {
    this.#ts = ts;
    this.#files = files;
  }

  /** @param {string} path That of a TypeScript file. */
  of(path) {
    const config = this.#ts.findConfigFile(this.#ts.getDirectoryPath(path), (name) => this.#exists(name));
    const settings = this.#known.get(config) ?? this.#select(config ? this.#read(config) : {});
    this.#known.set(config, settings);
    return settings;
  }

  /** @param {string} path */
  #exists(path) {
    return this.#files.readFile(path) !== undefined;
  }

  /** @param {string} config */
  #read(config) {
    const ts = this.#ts;
    const parsed = ts.getParsedCommandLineOfConfigFile(config, undefined, {
      ...this.#files,
      fileExists: (name) => this.#exists(name),
      readDirectory: () => [],
      getCurrentDirectory: () => "/",
      useCaseSensitiveFileNames: true,
      onUnRecoverableConfigFileDiagnostic() {},
    });
    if (!parsed) throw new CompileError(`cannot read ${config}`);

    // Other errors don't matter here, and include the options of newer compilers.
    const mistake = ts.getConfigFileParsingDiagnostics(parsed).find(({ code }) => code < SYNTAX_CODES_END || EXTENDS_CODES.includes(code));
    if (!mistake) return parsed.options;

    const { file, start = 0, messageText } = mistake;
    const place = file ? `${file.fileName}:${ts.getLineAndCharacterOfPosition(file, start).line + 1}` : config;
    throw new CompileError(`cannot read its settings in ${place}: ${ts.flattenDiagnosticMessageText(messageText, " ")}`);
  }

  /** @param {import("typescript").CompilerOptions} options @returns {EmitSettings} */
  #select(options) {
    // Since TypeScript 6, the default target is a recent one.
    const hasClassFields = options.target === undefined || options.target >= this.#ts.ScriptTarget.ES2022;
    return {
      useDefineForClassFields: options.useDefineForClassFields ?? hasClassFields,
      experimentalDecorators: options.experimentalDecorators ?? false,
      emitDecoratorMetadata: options.emitDecoratorMetadata ?? false,
      verbatimModuleSyntax: options.verbatimModuleSyntax ?? false,
    };
  }
}
