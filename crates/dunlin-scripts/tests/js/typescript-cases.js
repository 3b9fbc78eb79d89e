// The rows of typescript.test.js: valid TypeScript programs, by the construct that they use.
//
// A row is the text of main.ts, or an object with these fields:
//
// - `main`: the text of main.ts, which exports `result`. That must survive JSON.
// - `files`: further files, by name.
// - `options`: the `compilerOptions` of its tsconfig.json. Without them, that file isn't written.
// - `needsNode`: whether it can't run on QuickJS.

/** @typedef {{ main: string, files?: Record<string, string>, options?: object, needsNode?: boolean }} Case */

const ENUMS = {
  "numeric enums": `enum A { X, Y = 5, Z, Negative = -2, Next, Half = 0.5, After, "with space", Big = 1e21, Same = 5 }
    export const result = [A, A[5], A["with space"]];`,
  "string enums": `enum Phase { Lobby = "Lobby", Playing = "Playing", Initial = Lobby, Also = Phase.Playing, Third = Phase["Lobby"] }
    export const result = [Phase, Phase.Initial === Phase.Lobby];`,
  "constant expressions in enums": `const GAME = "pond"; const BASE = 10; enum Color { Red = "red" }
    enum E { Home = Color.Red, Bid = \`\${GAME}:bid\`, Sum = "a" + "b", Wrapped = ("c"), Plain = \`d\`, Base = BASE, Next, Mixed = "n" + 1 }
    enum Flags { None, A = 1 << 0, B = 1 << 1, Both = A | B, Not = ~Both, Power = 2 ** 3, After, Far = Infinity, Unknown = NaN }
    export const result = [E, Flags];`,
  "computed enum members": `let calls = 0; const next = () => ++calls; const text = "abc";
    enum E { A = next(), B = next() + A, C = text.length, D = (() => A)(), F = ((A: number) => A)(9), G = "loose" as any }
    export const result = [E, calls];`,
  "enum members with awkward names": `enum Cell { Empty, Cell, Other = Cell + 1 } enum Words { class, default, undefined, NaN, constructor, "a-b", "it's" = 9 }
    const name = 7; enum Shadow { name = 1, Copy = name }
    export const result = [Cell, Words, Shadow, name];`,
  "merged enums": `enum E { A = "a", B = 1 } enum E { C = A, D = B + 1 } namespace E { export const size = 4; }
    export enum F { A } export enum F { B = 1 }
    export const result = [E, F];`,
  "constant and ambient enums": `const early = () => Late.A; const first = early();
    const enum Late { A = 3, B = -A, C = "c" } declare const enum Ambient { A = 4, B } declare enum Absent { A }
    export const result = [first, Late.B * 2, Late["C"], Ambient.B, Late.A.toFixed(1), typeof Absent];`,
  "local enums": `enum E { A = 1 } function inner() { enum E { B = 2 } return E; } let block; { enum E { C = 3 } block = E; }
    const loops = []; for (let i = 0; i < 2; i++) { enum L { V = i } loops.push(L); }
    export const result = [E, inner(), block, loops];`,
  "enums across files": {
    main: `import { Color, Level, Fast, GAME, BASE } from "./other.ts"; import * as all from "./other.ts";
      enum E { Home = Color.Red, Copy = Home, Away = all.Color["Red"], Game = GAME, Sum = GAME + GAME, Bid = \`\${GAME}:bid\`, Quick = Fast.Name }
      enum N { A = Level.High, B, C, D = BASE * 2, F, G = -BASE, H, I = B }
      const enum K { A = Level.High, B, Text = Color.Red }
      namespace Inner { export enum M { A = Color.Red, B = BASE, C } }
      export const result = [E, N, K.B, K.Text, Fast.Speed, Inner.M];`,
    files: {
      "other.ts": `export enum Color { Red = "red" } export enum Level { Low, High } export const enum Fast { Speed = 9, Name = "fast" }
        export const GAME = "pond", BASE = 10;`,
    },
  },
};

const NAMESPACES = {
  namespaces: `namespace Rules {
      export const size = 3; export let count = 0; const hidden = 2;
      export const { a, b: [c] } = { a: 1, b: [2] };
      export function bump() { count++; return { count, size, hidden }; }
      export class Card { rank = size; }
      export enum Suit { Hearts }
      export namespace Deep { export const twice = size * 2; }
    }
    Rules.count = 10;
    export const result = [Rules.bump(), new Rules.Card(), Rules];`,
  "merged and dotted namespaces": `const size = "outer"; namespace A.B { export const size = 1; } namespace A.B { export const copy = size; }
    function f() { return 1; } namespace f { export const extra = 2; } class C {} namespace C { export const made = new C(); }
    export const result = [A, f.extra, C.made instanceof C, size];`,
  "namespaces without exports or values": `const log: string[] = []; namespace Effects { log.push("ran"); }
    namespace Types { export type A = 1; export interface B {} } declare namespace Ambient { const a: 1; } declare global { var absent: 1; }
    export const result = [log, typeof Ambient, typeof absent];`,
  "import aliases": {
    main: `import { Shapes } from "./shapes.ts"; import Circle = Shapes.Circle; import Kind = Shapes.Kind; export import unit = Shapes.unit;
      namespace Types { export type A = 1; } import A = Types.A; namespace Outer { export import Round = Shapes.Circle; }
      const kind: Kind | A = "round";
      export const result = [new Circle(), new Outer.Round(), unit, kind];`,
    files: { "shapes.ts": 'export namespace Shapes { export class Circle { r = 1; } export type Kind = "round"; export const unit = 2; }' },
  },
};

const FIELDS = `const log: string[] = [];
  class Base { kept = "base"; redeclared: unknown = "base"; constructor(public id: number) { log.push("base"); } }
  class Card extends Base {
    declare kept: "base"; redeclared: unknown = void log.push("field"); optional?: number; definite!: string; static count: number; #secret = 1;
    constructor(id: number, private readonly rank = id * 2, protected suit?: string, ...rest: number[]) {
      log.push("before"); super(id); log.push("after " + this.rank + rest + this.#secret);
    }
  }
  const card = new Card(1, undefined, "hearts", 5);
  export const result = [Object.entries(card), Object.keys(Card), log];`;

const CLASSES = {
  "parameter properties, fields and super": FIELDS,
  "fields that are assigned": { main: FIELDS, options: { useDefineForClassFields: false } },
  "fields with an older target": {
    main: `class Base { health = 1; set mana(value: number) { this.health += value; } }
      class Hero extends Base { twice = this.level * 2; unset?: number; constructor(public level: number) { super(); } }
      export const result = Object.entries(new Hero(4));`,
    options: { target: "es2020" },
  },
  "settings from a base": {
    main: "class A { unset?: number; } export const result = Object.keys(new A());",
    files: {
      "tsconfig.json": '{ "extends": "./base" }',
      "base.json": '{ /* A comment. */ "compilerOptions": { "useDefineForClassFields": false, }, }',
    },
  },
  "abstract members, overloads and modifiers": `interface Sized { size: number }
    abstract class Shape<in out T = {}> implements Sized {
      abstract name: string; abstract area(): number; abstract get size(): number; abstract accessor color: string; [key: string]: unknown;
      constructor(); constructor(a: number); constructor(public a?: number) {}
      scale(by: number): number; scale(by: string): string; scale(this: Shape<T>, by: unknown) { return by; }
      optional?(): void; protected static readonly sides = 0; static declare absent: 1;
    }
    class Square extends Shape<string> { name = "square"; accessor color = "red"; override area() { return 4; } get size() { return 2; } }
    class Names { declare = 1; abstract = 2; readonly = 3; static static = 4; public public() { return 5; } get = 6; accessor = 7; }
    function pick(a: string): string; function pick(a: number): number; function pick(this: void, a: unknown) { return [a, pick.length] as unknown; }
    const square = new Square();
    export const result = [Object.keys(square), Object.getOwnPropertyNames(Shape.prototype), Object.keys(Shape), square.color, square.scale(2), new Names(), pick(1)];`,
  "standard decorators": `const log: string[] = [];
    const note = (_: unknown, { kind, name }: DecoratorContext) => void log.push(kind + " " + String(name));
    const double = (_: undefined, __: ClassFieldDecoratorContext) => (value: number) => value * 2;
    const shout = (method: () => string, _: ClassMethodDecoratorContext) => function (this: unknown) { return method.call(this) + "!"; };
    @note export class Hero {
      @double @note health = 2; @note accessor mana = 3; @note static level = 1; @shout greet() { return "hi"; } @note get #hidden() { return 1; }
    }
    const hero = new Hero(); hero.mana++;
    export const result = [log, hero, hero.mana, hero.greet(), Hero.name];`,
  "experimental decorators": {
    main: `const log: unknown[] = []; const note = (...values: any[]): any => void log.push([typeof values[0], values[1], typeof values[2]]);
      @note class Hero { @note name = "ann"; @note static level = 1; constructor(@note id: number) {} @note greet(@note to: string) {} }
      export const result = [log, new Hero(1)];`,
    options: { experimentalDecorators: true, useDefineForClassFields: false },
  },
};

const EFFECTS = {
  "log.ts": "export const log: string[] = [];",
  ...Object.fromEntries(
    ["bare", "inline", "types", "unused", "used"].map((name) => [
      `${name}.ts`,
      `import { log } from "./log.ts"; log.push("${name}"); export interface T {} export const ${name} = 1;`,
    ]),
  ),
};
const IMPORTS = `import { log } from "./log.ts"; import type { T } from "./types.ts"; import { type T as U } from "./inline.ts";
  import { unused } from "./unused.ts"; import "./bare.ts"; import { used, type T as V } from "./used.ts";
  export type { T }; export { type U }; export type * as all from "./types.ts";
  export const result: V = [log, used];`;

const MODULES = {
  "elided imports": { main: IMPORTS, files: EFFECTS },
  "verbatim imports": { main: IMPORTS, files: EFFECTS, options: { verbatimModuleSyntax: true } },
  "imports that are types or shadowed": {
    main: `import { log } from "./log.ts"; import { T, used } from "./used.ts"; import { unused } from "./unused.ts"; import { bare } from "./bare.ts";
      const shadow = (unused: typeof bare): T => ({ unused, bare: 1 });
      export const result = [log, { used }, shadow(1)];`,
    files: EFFECTS,
  },
  "exports of local types": {
    main: 'import * as all from "./other.ts"; export const result = Object.keys(all);',
    files: {
      "other.ts": `interface A {} type B = 1; const both = 1; type both = 1; namespace Types { export type C = 1; } const enum K { A }
        export { A, B, both, Types, K }; export default A; export declare const absent: 1; export abstract class Shape {}`,
    },
  },
  "import = and export =": {
    main: `import path = require("node:path"); import old from "./old.cts"; export const result = [path.basename("a/b"), old];`,
    files: {
      "old.cts": 'import named = require("./named.cts"); import fs from "node:fs"; export = [named.count, named.bump(), named.count, named.E, typeof fs.open];',
      "named.cts": "export let count = 1; export const bump = () => ++count; export enum E { A = count, B = 7 }",
    },
    needsNode: true,
  },
};

const EXPRESSIONS = {
  assertions: `type Point = { x: number }; const make = () => <Point>{ x: 1 }; const also = () => ({ x: 2 }) as Point; let n: unknown = 1;
    const late = () => <Point>
      { x: 3 };
    function early() { return <number>
      4; }
    (n as number)++; (<number>n) += 2; [n as number] = [(n as number) * 2]; <any>{ a: 1 }.a; <any>function () {};
    const maybe = undefined as { a?: { b: 1 } } | undefined;
    export const result = [make(), also(), late(), early(), n, maybe?.a!.b, <const>["a"], (1 + 2 as number) * 3, new (Map as any)().size];`,
  satisfies: `const config = { a: 1 } satisfies object as { a: number }; const as = 1, satisfies = 2, type = 3, namespace = 4, declare = 5;
    export const result = [config, as as number, satisfies satisfies number, type, namespace, declare, (() => ({ b: 1 }) satisfies object)()];`,
  "generics and comparisons": `const id = <const T,>(value: T) => value; const a = 1, b = 2, c = 3; const tag = <T>(parts: TemplateStringsArray) => parts[0];
    const list = Array<Array<number>>; const later = async <T extends (a: 1) => void>(f?: T): Promise<void> => {};
    const choose = (flag: boolean) => flag ? (a: number): number => a : (b: number) => b; const f = id<number>;
    export const result = [id<number>(a), [a < b, c > a], id<1 | 2>\n(b), a < b || c > a, a << b >> a, tag<1>\`t\`, new list(0), id?.<string>("s"), f(2), typeof later, a! / b! / 2];`,
  "statements without semicolons": `const log: unknown[] = []; const f = (value?: unknown) => { log.push(value); return f }; let a = 1
    f(1)
    type T = number
    ;[a] = [2]
    f(2)
    interface I {}
    (f)(3)
    f(4)
    declare const absent: 1
    \`text\`
    let b = a as number
    ++a
    if (a < 0) type: for (;;) break type
    class C {
      x = f
      private ["y"] = 1
      z = a
      public *walk() {}
      get: unknown
      declare w: 1
      set() {}
    }
    const g = (
      value: number
    ): {
      value: number
    } => ({ value })
    export const result = [log, a, b, Object.keys(new C()), g(1)]`,
  using: `const log: string[] = []; const open = (name: string) => ({ [Symbol.dispose]() { log.push(name); } });
    function run() { using a = open("a"), b = open("b"); using none = null; for (using c of [open("c")]) log.push("loop"); throw new Error("out"); }
    try { run(); } catch (error: any) { log.push(error.message); }
    { await using d = { async [Symbol.asyncDispose]() { log.push("d"); } }; log.push("block"); }
    export const result = log;`,
  "literals and comments":
    "#!/usr/bin/env node\r\n/*! A\r\n license. */\r\n/// <reference lib='es2023' />\r\n" +
    "const text = `a\r\n    b${1 // One.\r\n}\n\n  // c`; const raw = String.raw`\\r\\n\r\n `; const long = 'a\\\r\n  b';\n" +
    "export const result = [text, raw, long, '\u2028é😀', /[/]\\/ +/.source, 1_000, 0b11, String(2n ** 64n), '//# sourceMappingURL=a'];",
};

const ROWS = { ...ENUMS, ...NAMESPACES, ...CLASSES, ...MODULES, ...EXPRESSIONS };

/** @type {Record<string, Case>} */
export const CASES = Object.fromEntries(Object.entries(ROWS).map(([name, row]) => [name, typeof row === "string" ? { main: row } : row]));

/** Programs that can't be compiled, with the error for their second line. @type {Record<string, Case & { error: RegExp }>} */
export const MISTAKES = {
  "a syntax error": { main: "\nconst a: = 1;", error: /Type expected/ },
  "export = in an ES module": { main: "// A comment.\nexport = 1;", error: /`export =`/ },
  "a member without a value": { main: "enum E { A = Math.random(),\nB }", error: /must have initializer/ },
  "a member after a string": { main: "enum E { A = 'a',\nB }", error: /must have initializer/ },
  "decorator metadata": {
    main: "class A {\n@Reflect.get name = 1 }",
    options: { experimentalDecorators: true, emitDecoratorMetadata: true },
    error: /`emitDecoratorMetadata`/,
  },
  "a type that is exported as a value": {
    main: '\nexport { T } from "./types.ts";',
    files: { "types.ts": "export type T = 1;" },
    error: /'T'.*`export type`/,
  },
  "a type that is exported after another import of its file": {
    main: 'import { Type } from "./types.ts"; export const a = Type;\nexport { T } from "./types.ts";',
    files: { "types.ts": "export type T = 1; export const Type = 1;" },
    error: /'T'.*`export type`/,
  },
  "a type that is exported under a name that another file uses": {
    main: 'import "./a.ts"; export { value,\nT as U,\n} from "./types.ts";',
    files: { "a.ts": 'import { value } from "./types.ts"; export const T = value;', "types.ts": "export type T = 1; export const value = 1;" },
    error: /'T'.*`export type`/,
  },
  "another file's ambient constant enum": {
    main: '\nimport { E } from "./types.ts";\nexport const a = E.A;',
    files: { "types.ts": "export declare const enum E { A }" },
    error: /'E'.*delete `declare`/,
  },
};
