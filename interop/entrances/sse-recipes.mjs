// sse-recipes.mjs: turns the code blocks of docs/sse.md into pages and programs.
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { promisify } from "node:util";
import { blocksOf } from "./cluster.mjs";

/** The guide's only block in a language that contains a word. */
function blockWith(language, word) {
  const blocks = blocksOf("sse.md", language).filter((block) => block.includes(word));
  assert.equal(blocks.length, 1, `blocks of ${language} with ${word}`);
  return blocks[0];
}

const scripts = (...paths) => paths.map((path) => `<script src="/node_modules/${path}"></script>`).join("");

/** For each library: the scripts that a page loads, and the guide's HTML. */
export const RECIPES = {
  htmx4: { scripts: scripts("htmx.org/dist/htmx.js", "htmx.org/dist/ext/hx-sse.js"), html: blockWith("html", "hx-sse:connect") },
  htmx2: { scripts: scripts("htmx2/dist/htmx.js", "htmx-ext-sse/sse.js"), html: blockWith("html", "sse-connect") },
  turbo: {
    scripts: `${scripts("@hotwired/turbo/dist/turbo.es2017-umd.js")}<script>${blockWith("js", "turbo-stream-source")}</script>`,
    html: blockWith("html", "stream-source"),
  },
};

/** The command that prints the pieces of the guide's Python function which uses `name`. */
export function pythonReader(name) {
  const imports = name === "openai" ? "import openai" : "import contextlib, time, httpx\nfrom httpx_sse import connect_sse";
  return ["python3", "-u", "-c", `import sys\n${imports}\n${blockWith("python", name)}\nfor piece in pieces(sys.argv[1]): print(piece)`];
}

/** Builds the guide's Go code under `parent`, and returns the path of the program. */
export async function buildGoReader(parent) {
  const folder = join(parent, "sse-go");
  cpSync(new URL("sse-go", import.meta.url), folder, { recursive: true });
  writeFileSync(join(folder, "main.go"), `package main
    import ("fmt"; "log"; "os"; "github.com/r3labs/sse/v2")
    func show(data []byte) { fmt.Println(string(data)) }
    func main() {
      url := os.Args[1]
      ${blockWith("go", "sse.NewClient")}
      if err != nil { log.Fatal(err) }
    }`);
  await promisify(execFile)("go", ["build", "-o", "reader", "."], { cwd: folder });
  return join(folder, "reader");
}

/** Runs a reader. `got` has the number in each line that it prints. `failure` resolves to its error output, or to null after a success. */
export function startReader(t, [program, ...args], url) {
  const [child, got] = [spawn(program, [...args, url], { env: { ...process.env, no_proxy: "*" }, timeout: 120_000 }), []];
  t.after(() => child.kill());
  createInterface(child.stdout).on("line", (line) => got.push(parseInt(line.replace(/\D/g, ""))));
  return { got, failure: Promise.all([once(child, "close"), text(child.stderr)]).then(([[code], errors]) => (code === 0 ? null : errors)) };
}
