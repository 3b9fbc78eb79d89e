// The rows of programs.test.js: ordinary programs, by the claim that they test.
//
// A program's entry exports the room `Game`, whose message `run` calls the program's function `run`. Its fields:
//
// - `files`: the project, by path. The first file is the entry. Without a package.json, it gets an empty one.
// - `flags`, `env`: for Node. `launcher` replaces `node` in `scripts.node`.
// - `build`: a command that runs first, and `entry` the file that it writes. `node` runs that too, or `plainEntry`.
// - `result`: what `run` returns, both under `node` and in a room. Without it, the two must only agree.
// - `prints`: texts that the output of both contains.
// - `plainFlags`: what `node` needs in addition, because dunlin itself runs TypeScript.
// - `hasPackage`: whether the room's project has the package `dunlin` too. Under `node`, it always has.
// - `cure`: the program can't run in a room, and this pattern matches the error.

const GAME = "class Game extends Room { messages = { run: () => run() }; }";
const TSX = ["--import", "tsx"];
const MODULE = { "package.json": '{ "type": "module" }' };

/** @param {string} code */
const esm = (code) => `import { Room } from "dunlin";\n${code}\nexport ${GAME}\n`;
/** @param {string} code */
const cjs = (code) => `const { Room } = require("dunlin");\n${code}\n${GAME}\nmodule.exports = { Game };\n`;

/**
 * Returns a row for each module system.
 * @param {string} claim
 * @param {string} body That of `run`, which can use `require` and `__dirname` in both.
 * @param {{ files?: object } & Record<string, unknown>} fields
 */
function inBoth(claim, body, { files, ...fields } = {}) {
  const run = `async function run() {\n${body}\n}`;
  const shims = `import { createRequire } from "node:module";
    const require = createRequire(import.meta.url), __dirname = import.meta.dirname;`;
  return {
    [`${claim}, in CommonJS`]: { files: { "rooms.js": cjs(run), ...files }, ...fields },
    [`${claim}, in an ES module`]: { files: { "rooms.mjs": esm(`${shims}\n${run}`), ...files }, ...fields },
  };
}

/** A server as Colyseus' template lays it out, and the result of its `run`. */
const COLYSEUS = {
  files: {
    "src/rooms.ts": esm(`import "reflect-metadata";
      import { basename } from "node:path";
      import { Body, Bodies } from "matter-js";
      import * as Matter from "matter-js";
      import { Player, Suit } from "./schema";
      import rules from "./rules.json";
      async function run() {
        const body = Bodies.circle(0, 0, 1);
        Body.setPosition(body, { x: 3, y: 4 });
        const { late } = await import("./late");
        const marked = Reflect.getMetadata("type", Player.prototype, "name");
        return [body.position.y, typeof Matter.Engine, basename(__dirname), require("./schema").Player === Player, Suit.Spades, rules, late, marked];
      }`),
    "src/schema.ts": `import { ApiError } from "dunlin";
      const type = (name: string) => Reflect.metadata("type", name);
      export enum Suit { Hearts, Spades }
      export class Player { @type("string") name = new ApiError(400, "").name; }`,
    "src/late.ts": 'import { Room } from "dunlin"; export const late = typeof Room;',
    "src/rules.json": "[7]",
    "tsconfig.json": JSON.stringify({
      compilerOptions: {
        module: "commonjs",
        target: "es2022",
        outDir: "build/src",
        rootDir: "src",
        esModuleInterop: true,
        experimentalDecorators: true,
        useDefineForClassFields: false,
        resolveJsonModule: true,
        sourceMap: true,
        noCheck: true,
      },
      include: ["src"],
    }),
  },
  result: [4, "object", "src", true, 1, [7], "function", "string"],
};

const CYCLE = {
  "a.cjs": 'exports.early = 1; exports.seen = require("./b.cjs").seen; exports.has = [typeof require.cache, typeof require.extensions];',
  "b.cjs": 'exports.seen = Object.keys(require("./a.cjs"));',
};

const PACKAGES = esm(`import Redis from "ioredis";
  import winston from "winston";
  import a from "./a.cjs";
  const run = () => [new Redis({ lazyConnect: true }).status, winston.createLogger().level, a];`);
const PACKAGES_RESULT = ["wait", "info", { early: 1, seen: ["early"], has: ["object", "object"] }];

const SENTRY = `Sentry.init({
  dsn: "http://key@127.0.0.1/1",
  tracesSampleRate: 1,
  transport: () => ({ send: async () => ({}), flush: async () => true }),
  beforeSend: (event) => void (globalThis.captured = event.exception.values[0].value),
});`;
const TRACKED = `import * as Sentry from "@sentry/node";
  import Redis from "ioredis";
  async function run() {
    Sentry.captureException(new Error("lost"));
    await Sentry.flush();
    return [globalThis.captured, typeof Redis];
  }`;

const MODULE_SYSTEMS = {
  "a CommonJS project runs with tsx": { ...COLYSEUS, flags: TSX },
  "a CommonJS project runs with tsx's hook for require": {
    files: { "rooms.ts": esm("const run = (): string => typeof __dirname;") },
    flags: ["--require", "tsx/cjs"],
    result: "string",
  },
  "a CommonJS project runs with ts-node": { ...COLYSEUS, flags: ["--require", "ts-node/register/transpile-only"] },
  "tsc's CommonJS output runs": { ...COLYSEUS, build: ["tsc"], entry: "build/src/rooms.js" },
  "a bundle runs although it contains the package dunlin": {
    files: { "rooms.ts": esm("const run = (): number => 7;") },
    build: ["esbuild", "rooms.ts", "--bundle", "--platform=node", "--format=esm", "--outfile=out/rooms.mjs"],
    entry: "out/rooms.mjs",
    plainEntry: "rooms.ts",
    plainFlags: TSX,
    result: 7,
  },
  "an ES project runs with tsx, with paths and CommonJS files": {
    files: {
      "rooms.ts": esm('import { kind } from "@/kind"; import old from "./old.cjs"; const run = () => [kind, old];'),
      "lib/kind.ts": "export namespace Kinds { export const first = 1; } export const kind = Kinds.first;",
      "old.cjs": 'module.exports = typeof require("dunlin").Room;',
      "tsconfig.json": '{ "compilerOptions": { "paths": { "@/*": ["./lib/*"] } } }',
      ...MODULE,
    },
    flags: TSX,
    result: [1, "function"],
  },
  "a .cjs entry runs in an ES project, whatever the form of its exports": {
    files: {
      "rooms.cjs": `const { Room } = require("dunlin"); const run = () => 7; Object.assign(exports, { Game: ${GAME} });`,
      ...MODULE,
    },
    result: 7,
  },
  "a .cts entry runs with tsx": {
    files: { "rooms.cts": esm("const run = (): string => typeof __dirname;"), ...MODULE },
    flags: TSX,
    result: "string",
  },
  "a .cts entry runs without a loader": {
    files: {
      "rooms.cts": esm('import path = require("node:path"); import { two } from "./two.cts"; const run = () => [path.basename(__filename), two];'),
      "two.cts": "export const two: number = 2;",
      ...MODULE,
    },
    plainFlags: TSX,
    result: ["rooms.cts", 2],
  },
  "TypeScript that uses require runs without a loader": {
    files: {
      "rooms.ts": cjs('const run = () => [require("./one.ts").one, require("./two.mts").two];'),
      "one.ts": "exports.one = 1 as number;",
      "two.mts": 'import { Room } from "dunlin"; export const two: string = typeof Room;',
    },
    plainFlags: ["--experimental-strip-types"],
    result: [1, "function"],
  },
  "require and import give the same dunlin, even after the cache was cleared": {
    files: {
      "rooms.js": cjs(`async function run() {
        for (const file of Object.keys(require.cache)) if (!file.includes("dunlin")) delete require.cache[file];
        return [(await import("dunlin")).Room === Room, require("dunlin").Room === Room, require("./es.mjs").Room === Room];
      }`),
      "es.mjs": 'export { Room } from "dunlin";',
    },
    result: [true, true, true],
  },
  "a CommonJS entry re-exports dunlin, as tsc compiles it": {
    files: {
      "rooms.js": `${cjs('const run = () => typeof require("./api.js").ApiError;')}module.exports = { ...require("./api.js"), Game };`,
      "api.js": 'module.exports = require("dunlin");',
    },
    result: "function",
  },
  "a package that requires dunlin gets the same one": {
    files: {
      "rooms.mjs": esm('import base from "base"; const run = () => base.Room === Room;'),
      "node_modules/base/index.js": 'exports.Room = require("dunlin").Room;',
    },
    result: true,
  },
  "CommonJS finds the project through require.main, but isn't the main module": {
    files: { "src/rooms.js": cjs('const run = () => [require.main === module, require.main.path === __dirname, require.main.require("./one.json")];'), "src/one.json": "1" },
    result: [false, true, 1],
  },
  "an ES module is not the main one, and sees no variables of CommonJS": {
    files: {
      "rooms.mjs": esm(`import { realpathSync } from "node:fs";
        const run = () => [realpathSync(process.argv[1]) === import.meta.filename, !!import.meta.main, typeof require, typeof module, typeof process.mainModule];`),
    },
    result: [false, false, "undefined", "undefined", "undefined"],
  },
  "imports and conditions of package.json apply": {
    files: {
      "rooms.js": esm('import side from "#side"; await null; const run = () => [side, import.meta.resolve("#side").endsWith("/server.js")];'),
      "server.js": 'export default "server";',
      "package.json": '{ "type": "module", "imports": { "#side": { "game": "./server.js", "default": "./page.js" } } }',
    },
    flags: ["--conditions", "game"],
    result: ["server", true],
  },
  ...inBoth("an optional module's error is Node's", `try { require("./absent"); } catch ({ code, message }) { return [code, message.split("\\n")[0]]; }`),
};

const REAL_PACKAGES = {
  "JavaScript imports CommonJS packages and cycles": { files: { "rooms.mjs": PACKAGES, ...CYCLE }, result: PACKAGES_RESULT },
  "TypeScript imports CommonJS packages and cycles": {
    files: { "rooms.ts": PACKAGES, ...CYCLE, ...MODULE },
    plainFlags: ["--experimental-strip-types"],
    result: PACKAGES_RESULT,
  },
  "tsx imports CommonJS packages and cycles": { files: { "rooms.ts": PACKAGES, ...CYCLE, ...MODULE }, flags: TSX, result: PACKAGES_RESULT },
  ...inBoth(
    "pino's transport runs in its worker",
    `const transport = require("pino").transport({ target: "pino/file", options: { destination: "out.log" } });
    require("pino")(transport).info("scored");
    transport.end();
    // Its worker doesn't keep the process alive.
    const timer = setInterval(() => {}, 100);
    await require("node:events").once(transport, "close");
    clearInterval(timer);
    return JSON.parse(require("node:fs").readFileSync("out.log")).msg;`,
    { result: "scored" },
  ),
};

const PRELOADS = {
  "Sentry preloads before TypeScript": {
    files: { "rooms.ts": esm(TRACKED), "instrument.mjs": `import * as Sentry from "@sentry/node";\n${SENTRY}`, ...MODULE },
    flags: ["--import", "./instrument.mjs"],
    plainFlags: ["--experimental-strip-types"],
    result: ["lost", "function"],
  },
  "Sentry preloads before a CommonJS project with tsx": {
    files: { "rooms.ts": esm(TRACKED), "instrument.cjs": `const Sentry = require("@sentry/node");\n${SENTRY}` },
    flags: [...TSX, "--import", "./instrument.cjs"],
    result: ["lost", "function"],
  },
  "a preload's asynchronous hooks apply to TypeScript that imports CommonJS": {
    files: {
      "rooms.ts": esm('import a from "./a.cjs"; import map from "./map.txt"; const run = () => [a.seen, map];'),
      "register.mjs": 'import { register } from "node:module"; register("./hooks.mjs", import.meta.url);',
      "hooks.mjs": `export const load = (url, context, next) =>
        url.endsWith(".txt") ? { format: "module", source: "export default 'text'", shortCircuit: true } : next(url, context);`,
      "map.txt": "",
      ...CYCLE,
      ...MODULE,
    },
    flags: ["--import", "./register.mjs"],
    plainFlags: ["--experimental-strip-types"],
    result: [["early"], "text"],
  },
  "a preload that imports dunlin shares its classes with the rooms": {
    files: {
      "rooms.mjs": `import { ApiError } from "dunlin"; import { Base, isRejection, Full } from "./base.mjs";
        export class Game extends Base { messages = { run: () => [isRejection(new ApiError(400, "")), new Full() instanceof ApiError, new ApiError(400, "") instanceof Full] }; }`,
      "base.mjs": `import { ApiError, Room } from "dunlin";
        export class Base extends Room { onJoin() { return this.key; } }
        export class Full extends ApiError { constructor() { super(409, "full"); } }
        export const isRejection = (error) => error instanceof ApiError;`,
    },
    flags: ["--import", "./base.mjs"],
    hasPackage: true,
    result: [true, true, false],
  },
  ...inBoth("NODE_OPTIONS, dotenv and --env-file set variables", "return [process.env.COLOR, process.env.SIZE, process.env.NODE_OPTIONS.endsWith('dotenv/config')];", {
    files: { ".env": "COLOR=red", "more.env": "SIZE=3" },
    flags: ["--env-file=more.env"],
    env: { NODE_OPTIONS: "--require dotenv/config" },
    result: ["red", "3", true],
  }),
};

const THREADS_AND_PROCESSES = {
  ...inBoth(
    "a worker accepts the process's flags",
    `const { Worker } = require("node:worker_threads");
    const first = (worker) => require("node:events").once(worker, "message");
    const file = __dirname + "/bot.cjs";
    return Promise.all([first(new Worker(file)), first(new Worker(file, { execArgv: process.execArgv }))]);`,
    { files: { "bot.cjs": 'require("node:worker_threads").parentPort.postMessage(require.main === module);' }, flags: ["--no-deprecation"], result: [[true], [true]] },
  ),
  "a worker loads the entry, with tsx and the project's dunlin": {
    files: {
      "rooms.ts": esm(`import { once } from "node:events";
        import { isMainThread, parentPort, Worker } from "node:worker_threads";
        if (!isMainThread) parentPort!.postMessage(typeof Room);
        const run = () => once(new Worker("require(" + JSON.stringify(__filename) + ")", { eval: true, execArgv: ["--require", "tsx/cjs"] }), "message");`),
    },
    flags: TSX,
    hasPackage: true,
    result: ["function"],
  },
  "a fork inherits the loader, and no other flags": {
    files: {
      "rooms.ts": esm(`import { fork } from "node:child_process"; import { once } from "node:events";
        const run = async () => (await once(fork(__dirname + "/bot.ts", ["hard"]), "message"))[0];`),
      "bot.ts": "enum Level { hard } process.send!([process.execArgv, Level[process.argv[2]]], () => process.disconnect());",
    },
    flags: TSX,
    result: [TSX, 0],
  },
  ...inBoth(
    "a subprocess gets its input, and finds the inherited one empty",
    `const { execFileSync } = require("node:child_process");
    return [String(execFileSync("cat", { input: "e4" })), String(execFileSync("cat", { stdio: ["inherit", "pipe", "inherit"] }))];`,
    { result: ["e4", ""] },
  ),
};

const THE_PROCESS = {
  ...inBoth(
    "the arguments are those of a file beside the entry",
    `const { dirname } = require("node:path");
    const { values } = require("node:util").parseArgs({ options: { port: { type: "string" } } });
    return [process.execArgv, process.argv.length, dirname(process.argv[1]) === __dirname, process.cwd() === __dirname, values];`,
    { flags: ["--max-old-space-size=512"], result: [["--max-old-space-size=512"], 2, true, true, {}] },
  ),
  ...inBoth("the globals are Node's", "return [Object.getOwnPropertyNames(globalThis).sort(), typeof process._eval, typeof process.send];"),
  ...inBoth(
    "the standard input is empty, and ends",
    `const lines = [];
    for await (const line of require("node:readline").createInterface(process.stdin)) lines.push(line);
    return [lines, require("node:fs").readFileSync(0, "utf8"), !!process.stdin.isTTY];`,
    { result: [[], "", false] },
  ),
  ...inBoth(
    "all kinds of output arrive",
    `console.log("a %s", "line");
    console.table([{ cell: "in a table" }]);
    process.stdout.write("to stdout\\n");
    process.stderr.write("to stderr\\n");
    require("node:fs").writeSync(1, "to a descriptor\\n");
    process.emitWarning("a warning");
    require("node:child_process").execSync("echo from a subprocess", { stdio: "inherit" });`,
    { prints: ["a line", "in a table", "to stdout", "to stderr", "to a descriptor", "a warning", "from a subprocess"] },
  ),
  ...inBoth("V8's flags and hardening apply", "return [typeof gc, Object.isFrozen(Math), '__proto__' in {}, Math.random() < 1];", {
    flags: ["--expose-gc", "--frozen-intrinsics", "--disable-proto=delete", "--disallow-code-generation-from-strings"],
    result: ["function", true, false, true],
  }),
  ...inBoth("--random-seed makes Math.random repeatable", "return Math.random();", { flags: ["--random-seed=7"] }),
  "TypeScript compiles in a hardened process": {
    files: { "rooms.ts": esm("namespace Rules { export enum Size { Big = 3 } } const run = () => Rules.Size.Big;"), ...MODULE },
    flags: ["--frozen-intrinsics", "--disable-proto=throw", "--disallow-code-generation-from-strings"],
    build: ["tsc", "rooms.ts", "--noCheck", "--noResolve", "--target", "es2022"],
    plainEntry: "rooms.js",
    result: 3,
  },
};

const ANY = { "rooms.ts": esm("const run = () => 1;") };
const START_NODE = /Start Node itself: \["node", "--import", "tsx"\]/;
const ADD_TSX = "add `--import tsx` to `scripts.node`";

const CURES = {
  "tsx as the launcher": { files: ANY, launcher: ["node_modules/.bin/tsx"], cure: START_NODE },
  "npx as the launcher": { files: ANY, launcher: ["npx", "--no-install", "tsx"], cure: START_NODE },
  "ts-node as the launcher": { files: ANY, launcher: ["node_modules/.bin/ts-node"], cure: /must start Node itself, with flags only/ },
  "a script in the command": { files: { ...ANY, "index.js": "" }, flags: ["index.js"], cure: /must start Node itself, with flags only/ },
  "the permission model without workers": { files: ANY, flags: ["--permission", "--allow-fs-read=*"], cure: /add `--allow-worker`/ },
  "a named import from CommonJS without a loader": {
    files: { "rooms.ts": esm('import { Body } from "matter-js"; Body;') },
    cure: new RegExp(`rooms.ts:2: SyntaxError: .*'Body'.*${ADD_TSX}`),
  },
  "__dirname beside import without a loader": { files: { "rooms.ts": esm("__dirname;") }, cure: new RegExp(`rooms.ts:2: .*${ADD_TSX}`) },
  "an import without an extension or a loader": {
    files: { "rooms.ts": esm('import "./rules";'), "rules.ts": "" },
    cure: new RegExp(`rooms.ts:2: .*own extension, or ${ADD_TSX}`),
  },
  "a syntax error in a required file": {
    files: { "rooms.js": cjs('require("./rules");'), "rules.js": "\n\nlet let = ;" },
    cure: /rules.js:3: SyntaxError/,
  },
  "a syntax error in CommonJS with tsx": {
    files: { "rooms.ts": esm('import "./rules";'), "rules.ts": "\n\nconst = 1;" },
    flags: TSX,
    cure: /rules.ts:3: SyntaxError/,
  },
};

export const PROGRAMS = { ...MODULE_SYSTEMS, ...REAL_PACKAGES, ...PRELOADS, ...THREADS_AND_PROCESSES, ...THE_PROCESS, ...CURES };
