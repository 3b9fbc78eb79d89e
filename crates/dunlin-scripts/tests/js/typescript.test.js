// TypeScript means what tsc says: each row of typescript-cases.js has the result of tsc's output, wherever dunlin
// compiles it. tsc sees all of a row's files, and checks their types.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { pathToFileURL } from "node:url";
import ts from "typescript";
import { Compiler } from "../../js/compile/compiler.js";
import loadTypeScript from "../../vendor/typescript.min.js";
import { Project } from "./project.js";
import { CASES, MISTAKES } from "./typescript-cases.js";

const MODULE = { "package.json": '{ "type": "module" }' };
const GAME = 'import { Room } from "dunlin"; export class Game extends Room { messages = { run: (_, name) => results[name] }; }';
const ENGINES = { QuickJS: [], Node: [process.execPath] };

const folderOf = (name) => name.replace(/\W+/g, "-");
const asJson = (value) => JSON.parse(JSON.stringify(value));

function filesOf({ main, files, options }, folder) {
  const config = options && { "tsconfig.json": JSON.stringify({ compilerOptions: options }) };
  return Object.fromEntries(Object.entries({ "main.ts": main, ...config, ...files }).map(([name, text]) => [join(folder, name), text]));
}

/** Returns a project with a folder in `parent` for each row that `keeps` accepts. */
function projectOf(parent, keeps) {
  const names = Object.keys(CASES).filter((name) => keeps(CASES[name]));
  const files = names.map((name) => filesOf(CASES[name], join(parent, folderOf(name))));
  return { names, project: new Project(Object.assign({}, MODULE, ...files)) };
}

/** The standard library is parsed once. */
const libraries = new Map();

function runTsc(folder) {
  const config = join(folder, "tsconfig.json");
  const host = { ...ts.sys, onUnRecoverableConfigFileDiagnostic: assert.fail };
  const own = ts.sys.fileExists(config) ? ts.getParsedCommandLineOfConfigFile(config, {}, host).options : {};
  const options = {
    target: ts.ScriptTarget.ES2024,
    module: ts.ModuleKind.NodeNext,
    lib: ["lib.es2024.d.ts", "lib.esnext.disposable.d.ts"],
    types: [],
    strict: true,
    skipLibCheck: true,
    // As with `isolatedModules`, a constant enum keeps its object.
    preserveConstEnums: true,
    rewriteRelativeImportExtensions: true,
    ...own,
  };

  const compilerHost = ts.createCompilerHost(options);
  const { getSourceFile } = compilerHost;
  compilerHost.getSourceFile = (name, ...rest) => {
    if (!libraries.has(name)) libraries.set(name, getSourceFile(name, ...rest));
    return libraries.get(name);
  };

  const program = ts.createProgram(ts.sys.readDirectory(folder, [".ts", ".cts"]), options, compilerHost);
  assert.equal(ts.formatDiagnostics(ts.getPreEmitDiagnostics(program), compilerHost), "");
  program.emit();
}

const resultIn = async (file) => asJson((await import(pathToFileURL(file).href)).result);

describe("a program has tsc's result", () => {
  const expected = {};

  before(async () => {
    const { names, project } = projectOf(".", () => true);
    after(() => project.remove());
    for (const name of names) {
      if (CASES[name].needsNode) project.write(join(folderOf(name), "node.d.ts"), 'declare module "node:*";');
      runTsc(join(project.folder, folderOf(name)));
      expected[name] = await resultIn(join(project.folder, folderOf(name), "main.js"));
    }
  });

  for (const [engine, node] of Object.entries(ENGINES)) {
    test(`in a room on ${engine}`, async (t) => {
      const { names, project } = projectOf(".", (row) => engine === "Node" || !row.needsNode);
      t.after(() => project.remove());
      const imports = names.map((name, index) => `import { result as r${index} } from "./${folderOf(name)}/main.ts";`);
      const results = names.map((name, index) => `${JSON.stringify(name)}: JSON.stringify(r${index})`);
      project.write("rooms.js", `${imports.join("\n")}\nconst results = { ${results} };\n${GAME}`);

      const client = await project.join(project.dunlin("serve", { main: "rooms.js", node }));
      for (const name of names) {
        await t.test(name, async () => assert.deepEqual(JSON.parse(await client.request("Game.run", name)), expected[name]));
      }
    });
  }

  test("in a page", async (t) => {
    const { names, project } = projectOf("page", (row) => !row.needsNode);
    t.after(() => project.remove());
    project.write("rooms.js", GAME);
    const server = project.dunlin("serve --set=scripts.public=page", { main: "rooms.js", node: [] });
    const [, port] = await server.printed(/"clients":"[^"]*:(\d+)".*"message":"serving"/);

    for (const name of names) {
      const scripts = Object.keys(filesOf(CASES[name], folderOf(name))).filter((path) => path.endsWith(".ts"));
      for (const path of scripts) {
        const code = await (await fetch(`http://127.0.0.1:${port}/${path}`)).text();
        // Unlike a browser, Node goes by the extension.
        project.write(join("served", `${path}.js`), code.replaceAll('.ts"', '.ts.js"'));
      }
      const main = join(project.folder, "served", folderOf(name), "main.ts.js");
      await t.test(name, async () => assert.deepEqual(await resultIn(main), expected[name]));
    }
  });
});

for (const [engine, node] of Object.entries(ENGINES)) {
  describe(`on ${engine}, the error has the line of`, () => {
    async function check(t, row) {
      const project = new Project({ ...MODULE, ...filesOf(row, ".") });
      t.after(() => project.remove());
      const run = project.dunlin("check-config", { main: "main.ts", node });
      assert.deepEqual(await run.closed, [2, null], run.output);
      return run.output;
    }

    for (const [name, row] of Object.entries(MISTAKES)) {
      test(name, async (t) => assert.match(await check(t, row), new RegExp(`main.ts:2: SyntaxError: .*${row.error.source}`)));
    }

    test("an exception", async (t) => {
      const main = "enum E { A, B }\nclass C { constructor(public a: E) {} }\nnamespace N {\n  export const c = [\n    new C(E.A),\n    new Array<E>(-1),\n  ];\n}";
      assert.match(await check(t, { main }), /main.ts:6: RangeError/);
    });

    function checkField(t, field) {
      const cards = `class Other {}\nexport class Dealer {\n  constructor(public ranks: number[]) {}\n  ${field}\n}`;
      return check(t, { main: 'import { Dealer } from "./cards.ts";\nnew Dealer([]);', files: { "cards.ts": cards } });
    }

    // QuickJS has no line for an initializer that only reads from `this`.
    test("an exception in a field, or else of its class", async (t) => {
      const expected = engine === "Node" ? /cards.ts:4: TypeError/ : /cards.ts:2: TypeError/;
      assert.match(await checkField(t, "size = this.ranks.length;"), expected);
    });

    test("an exception in a static field, or else none", async (t) => {
      const expected = engine === "Node" ? /cards.ts:4: TypeError/ : /cards.ts: TypeError/;
      assert.match(await checkField(t, "static size = (this as any).a.b;"), expected);
    });

    test("a mistake in tsconfig.json", async (t) => {
      const output = await check(t, { main: "", files: { "tsconfig.json": '{\n"extends": "./absent" }' } });
      assert.match(output, /main.ts: .*cannot read its settings in .*tsconfig.json:2: File '.\/absent' not found/);
    });
  });
}

describe("the compiler", () => {
  const compilerWith = (config) => new Compiler(loadTypeScript(), { readFile: () => config && JSON.stringify(config), realpath: (path) => path });
  const compiler = compilerWith(undefined);
  const compile = (source) => compiler.compile("/main.ts", source, "module");

  test("keeps each line, around code that tsc adds or moves", () => {
    const source = `@at(1) export class A extends B {
        first = at(2);
        @at(3) accessor second = [
          at(4),
        ];
        method<
          T,
        >(a = at(8)): void {
          using b = at(9), c = \`
            \${at(10)}
          \`;
          return at(12)
            .at(13, at(13),
              at(14));
        }
        constructor(
          public x = at(17),
        ) { super(at(18)); }
      }
      enum E {
        A = at(21),
      }
      namespace N.M { export const a =
        at(24); }`;
    const lines = compile(source).split("\n");
    const misplaced = lines.flatMap((line, index) => [...line.matchAll(/at\((\d+)/g)].map(([, at]) => Number(at)).filter((at) => at !== index + 1));
    // A member's decorator runs before the class's body, so the lines up to that member can't all stay.
    assert.deepEqual(misplaced.filter((line) => line > 4), []);
    assert.equal(lines.join().match(/at\(/g).length, source.match(/at\(/g).length);
  });

  test("lets no line break change a program", () => {
    const source = `async function* f(a: any) { x: for (;;) { if (a) continue x; else break x; } yield <T> a; ( a as T ) ++; a ! --; ++ a;
      const g = async < T > ( b: T ) : T => b, h = async ( b ) => <T> { b }; await using c = <T> a; if (a) throw <T> a; return <T> \`\${ a as T } b \${ a }\`; }
      class C { public async m < T > ( ) { } private static accessor a ?: T; get b ( ) : T { return ( <T> a ) ! . b } }`;
    const meaningOf = (text) => {
      const compilerOptions = { target: ts.ScriptTarget.ES2024, module: ts.ModuleKind.Preserve, moduleDetection: ts.ModuleDetectionKind.Force };
      const { outputText, diagnostics } = ts.transpileModule(text, { compilerOptions, reportDiagnostics: true });
      return diagnostics.length === 0 ? outputText.replace(/\s+/g, "") : undefined;
    };

    let checked = 0;
    for (const { index } of source.matchAll(/ +/g)) {
      const broken = `${source.slice(0, index)}\n${source.slice(index)}`;
      const meaning = meaningOf(broken);
      // The parser leaves this mistake to the type checker, and the engine rejects it too.
      if (!meaning || /throw\n/.test(broken)) continue;

      assert.equal(meaningOf(compile(broken)), meaning, broken);
      checked++;
    }
    assert(checked > 100, `only ${checked} variants are valid`);
  });

  test("rejects import = where there is no require", () => {
    assert.throws(() => compile('\nimport fs = require("fs"); fs;'), { line: 2, message: /only Node/ });
  });

  test("makes a file with export = CommonJS, unless it must be a module", () => {
    assert.match(compiler.compile("/main.ts", 'import { a } from "a"; export = a;', "either"), /require\("a"\).*module.exports =/);
  });

  test("accepts the options of a newer tsc", () => {
    const newer = compilerWith({ compilerOptions: { target: "es2099", stableTypeOrdering: true } });
    assert.match(newer.compile("/main.ts", "class A { a?: 1 }", "module"), /a;/);
  });

  test("has all of the library that it uses", () => {
    const library = loadTypeScript();
    for (const name of ["compiler", "enums", "error", "lines", "settings"]) {
      const code = readFileSync(new URL(`../../js/compile/${name}.js`, import.meta.url), "utf8");
      for (const [, used] of code.matchAll(/\bts\.(\w+)/g)) assert(used in library, `add ${used} to vendor/rebuild.sh`);
    }
  });
});
