// changes.test.mjs: a renamed, removed or retyped field fails the C# build at the line that uses it.
// clients/csharp/Tests~/run runs it.
//
// Each change gets a namespace with its own client and its own copy of Changes/Use.cs, so one build checks
// them all.
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";

const { DUNLIN, DOTNET_BUILD } = process.env;
const USE = readFileSync("clients/csharp/Tests~/Changes/Use.cs", "utf8");
const CHANGES = {
  renamed: (fields, name) => ([fields.other, fields[name]] = [fields[name], undefined]),
  removed: (fields, name) => delete fields[name],
  retyped: (fields, name) => (fields[name] = { type: "boolean" }),
};

test("a changed field fails the build at the line that uses it, and nowhere else", (context) => {
  const folder = mkdtempSync(join(tmpdir(), "dunlin-changes-"));
  context.after(() => rmSync(folder, { recursive: true }));
  const generate = (namespace, change) => {
    const document = JSON.parse(readFileSync("interop/typed/api.json", "utf8"));
    change(document);
    const from = join(folder, `${namespace}.json`);
    writeFileSync(from, JSON.stringify(document));
    execFileSync(DUNLIN, ["gen", "csharp", "--from", from, "--namespace", namespace, "--out", join(folder, `${namespace}.Api.cs`)]);
    writeFileSync(join(folder, `${namespace}.cs`), USE.replace("namespace Typed", `namespace ${namespace}`));
  };

  generate("Unchanged", () => {});
  const expected = USE.split("\n").flatMap((line, index) => {
    const path = line.match(/[,;] \/\/ (\S+)$/)?.[1].split(".");
    return Object.entries(path ? CHANGES : {}).map(([kind, change]) => {
      const namespace = `Line${index + 1}_${kind}`;
      generate(namespace, (document) => change(path.slice(0, -1).reduce((object, key) => object[key], document), path.at(-1)));
      return `${namespace}.cs:${index + 1}`;
    });
  });
  assert.equal(expected.length, 18);

  const [dotnet, ...options] = DOTNET_BUILD.split("\n");
  const { stdout } = spawnSync(dotnet, [...options, "clients/csharp/Tests~/Changes", `-p:GeneratedDir=${folder}`], { encoding: "utf8" });
  const failed = new Set([...stdout.matchAll(/([\w.]+\.cs)\((\d+),\d+\): error/g)].map(([, file, line]) => `${file}:${line}`));
  assert.deepEqual([...failed].sort(), expected.sort(), stdout);
});
