// releases.test.js: the frozen programs of older releases compile with the types of the packed package.
import assert from "node:assert/strict";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import ts from "typescript";
import { RELEASES } from "../src/dunlin/compat.js";

const OPTIONS = { strict: true, target: ts.ScriptTarget.ES2022, module: ts.ModuleKind.NodeNext, types: [], skipDefaultLibCheck: true };

// A type option applies to a whole program, so each one needs a compilation of its own.
for (const [claim, files] of [
  ["programs of 84bf08c and 2d1f146 compile without an option", ["84bf08c/use.ts", "2d1f146/use.ts"]],
  ["with `exactChannels`, items narrow as in 2d1f146", ["exact-channels.ts", "2d1f146/use.ts", "2d1f146/exact.ts"]],
  ["with `exactCallbacks`, callbacks have `key` as in 2d1f146", ["exact-callbacks.ts", "2d1f146/use.ts", "2d1f146/callbacks.ts"]],
  ["`defaults` turns on all exact types", ["defaults.ts", "2d1f146/exact.ts", "2d1f146/callbacks.ts", "exact-renewal.ts"]],
  ["`RowsOptions.table` can be read as in 0.1.3, and omitted as in 0.1.4", ["rows-options.ts"]],
  ["each option of `defaults` can be turned off", ["defaults.ts", "undone.ts", "84bf08c/use.ts", "2d1f146/use.ts"]],
  ["with `partialHandles`, mocks of 84bf08c compile", ["partial-handles.ts", "84bf08c/use.ts", "84bf08c/mocks.ts"]],
]) {
  test(claim, () => {
    const roots = files.map((file) => fileURLToPath(new URL(`releases/${file}`, import.meta.url)));
    const host = ts.createCompilerHost(OPTIONS);
    assert.equal(ts.formatDiagnostics(ts.getPreEmitDiagnostics(ts.createProgram(roots, OPTIONS, host)), host), "");
  });
}

for (const release of RELEASES.slice(1)) {
  test(`the defaults of ${release} also turn on all exact types`, () => {
    const files = ["defaults.ts", "2d1f146/exact.ts", "2d1f146/callbacks.ts", "exact-renewal.ts"];
    const roots = files.map((file) => fileURLToPath(new URL(`releases/${file}`, import.meta.url)));
    const host = ts.createCompilerHost(OPTIONS);
    const { readFile } = host;
    const option = readFile(roots[0]).replace(`defaults: "${RELEASES[0]}"`, `defaults: "${release}"`);
    assert.ok(option.includes(release));
    host.readFile = (path) => (path === roots[0] ? option : readFile(path));

    assert.equal(ts.formatDiagnostics(ts.getPreEmitDiagnostics(ts.createProgram(roots, OPTIONS, host)), host), "");
  });
}

test("an unknown release in the type options is an error, even with `skipLibCheck`", () => {
  const root = fileURLToPath(new URL("releases/defaults-unknown.ts", import.meta.url));
  for (const skipLibCheck of [false, true]) {
    const errors = ts.getPreEmitDiagnostics(ts.createProgram([root], { ...OPTIONS, skipLibCheck }));
    assert.deepEqual(errors.map(({ file }) => file.fileName), [root]);
    assert.match(ts.flattenDiagnosticMessageText(errors[0].messageText, "\n"), /0\.1\.40/);
  }
});
