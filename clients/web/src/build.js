// build.js: generates dunlin.js, sync.js, channels.js and changes.js. With `--check`, it fails if they are stale.
//
// It only joins the modules, because users read and copy the result, and a bundler would reorder the code and
// detach `export` from its declaration. So a top-level name must be unique within its folder, and an import
// can't rename it. Each folder's index.js has the file's header and its exports. A module in shared/ is copied
// into each file that lists it.
import assert from "node:assert/strict";
import { readFileSync, readdirSync, writeFileSync } from "node:fs";

/** Each file's modules, in reading order. A module follows those whose constants it needs while it loads. */
const MODULES = {
  dunlin: [
    "version", "runtime", "protocol", "compat", "options", "client", "parts", "connection", "driver", "link",
    "admission", "receiver", "calls", "heartbeat", "login", "users", "identity", "subject",
    "page", "listeners", "ties", "stays",
    "stay", "leave", "full", "search", "gatherer", "session", "store", "inbox", "socket", "deadline", "delays",
    "errors", "../shared/status", "bodies", "bytes", "packet", "inflate", "message", "protobuf",
  ],
  sync: [
    "runtime", "enter", "live", "handle", "recent", "alarm",
    "format", "replica", "decoder", "branch", "entries", "items", "values", "reader",
  ],
  channels: ["runtime", "channel", "changes", "signal", "logins", "../shared/status", "compat"],
  changes: ["refetch", "follower", "tracker", "query", "mutations", "../shared/status"],
};

/** The generated files that modules may import. */
const OUTER = ["../../dunlin.js", "../../sync.js", "../../channels.js"];
const SHARED = "../shared/";

const HEADER = /^(?:\/\/.*\n)+/;
const IMPORT = /^import \{([^}]*)\} from "([^"]+)";\n/gm;
const TYPE_IMPORT = /^\/\*\* @import .*\n/gm;
const REEXPORT = /^export \{([^}]*)\} from /gm;
const OUTER_REEXPORT = /^export \{[^}]*\} from "\.\.\/.*\n/gm;
const DECLARATION = /^(?:export )?((?:const|let|class|(?:async )?function) (\w+))/gm;

const locate = (/** @type {string} */ path) => new URL(path, import.meta.url);
const read = (/** @type {string} */ path) => readFileSync(locate(path), "utf8");
const namesIn = (/** @type {string} */ list) => list.match(/\w+/g) ?? [];

/**
 * @param {string} folder
 * @param {string[]} modules
 */
function generate(folder, modules) {
  const files = modules.map((name) => `${name}.js`);
  const found = readdirSync(locate(folder)).filter((file) => file.endsWith(".js") && file !== "index.js");
  const own = files.filter((file) => !file.startsWith(SHARED));
  assert.deepEqual(found.sort(), own.sort(), `build.js must list the modules of src/${folder}`);

  const index = read(`${folder}/index.js`);
  const exported = Array.from(index.matchAll(REEXPORT)).flatMap(([, list]) => namesIn(list));
  const code = files.map((file) => `// ---- ${file} ----\n${read(`${folder}/${file}`)}`).join("\n");

  const body = code
    .replace(IMPORT, "")
    .replace(TYPE_IMPORT, "")
    .replace(DECLARATION, (_, start, name) => (exported.includes(name) ? `export ${start}` : start))
    .replaceAll('import("../../', 'import("./')
    .replace(/\n{3,}/g, "\n\n");
  const notice = `//\n// @generated from src/${folder} by src/build.js. Edit the modules there, not this file.\n`;
  const reexports = (index.match(OUTER_REEXPORT) ?? []).join("").replaceAll("../..", ".");
  return `${index.match(HEADER)}${notice}${outerImports(code, files)}${reexports}\n${body}`;
}

/**
 * Merges the modules' imports from other generated files.
 * @param {string} code
 * @param {string[]} files The modules in `code`.
 */
function outerImports(code, files) {
  const imports = Array.from(code.matchAll(IMPORT));
  for (const [statement, list, path] of imports) {
    assert.ok(!list.includes(" as "), `cannot join a module that renames an import: ${statement}`);
    const isKnown = path.startsWith("./") || files.includes(path) || OUTER.includes(path);
    assert.ok(isKnown, `cannot join a module that has a dependency: ${statement}`);
  }

  let text = "";
  for (const outer of OUTER) {
    const names = new Set(imports.flatMap(([, list, path]) => (path === outer ? namesIn(list) : [])));
    if (names.size > 0) text += `import { ${Array.from(names).sort().join(", ")} } from "${outer.replace("../..", ".")}";\n`;
  }
  return text;
}

for (const [folder, modules] of Object.entries(MODULES)) {
  const path = `../${folder}.js`;
  const text = generate(folder, modules);

  if (!process.argv.includes("--check")) {
    writeFileSync(locate(path), text);
  } else if (read(path) !== text) {
    console.error(`${folder}.js differs from src/${folder}: edit only the modules, and run \`node src/build.js\``);
    process.exitCode = 1;
  }
}
