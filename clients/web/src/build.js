// build.js: generates dunlin.js, sync.js, room.js, channels.js and changes.js. With `--check`, it fails if they
// are stale.
//
// It only joins the modules, because users read and copy the result, and a bundler would reorder the code and
// detach `export` from its declaration. So a top-level name must be unique within its folder, and an import
// can't rename it. Each folder's index.js has the file's header and its exports. A module in shared/ is copied
// into each file that lists it.
//
// It also writes the version check into every file that works with a client, including handwritten ones.
import assert from "node:assert/strict";
import { readFileSync, readdirSync, writeFileSync } from "node:fs";
import { VERSION } from "./dunlin/version.js";

/** Each file's modules, in reading order. A module follows those whose constants it needs while it loads. */
const MODULES = {
  dunlin: [
    "version", "runtime", "protocol", "options", "client", "parts", "connection", "driver", "link",
    "admission", "receiver", "calls", "heartbeat", "login", "users", "identity",
    "page", "listeners", "ties", "stays",
    "stay", "leave", "full", "search", "gatherer", "session", "store", "inbox", "socket", "deadline", "delays",
    "errors", "../shared/status", "../shared/removed", "../shared/exact", "../shared/proxies",
    "bodies", "integers", "bytes", "packet", "inflate", "message", "protobuf",
  ],
  sync: [
    "runtime", "enter", "live", "handle", "recent", "alarm", "original", "each", "edits", "items",
    "format", "replica", "decoder", "branch", "entries", "values", "reader", "../shared/removed",
    "../shared/exact", "../shared/proxies",
  ],
  room: ["runtime", "joined", "entry", "seat", "search", "events", "lobby", "guest"],
  channels: ["runtime", "channel", "changes", "signal", "logins", "../shared/status"],
  changes: [
    "runtime", "refetch", "follower", "tracker", "query", "calls", "writes", "lag", "backoff", "timers",
    "mutations", "tanstack", "../shared/status",
  ],
};

/** The handwritten files that have a version check. */
const HANDWRITTEN = ["matchmaking", "predict", "pusher", "react", "react-room", "react-rows", "rows"];

/** The generated files that modules may import. */
const OUTER = ["../../dunlin.js", "../../sync.js", "../../channels.js", "../../matchmaking.js"];
const SHARED = "../shared/";

const HEADER = /^(?:\/\/.*\n)+/;
const IMPORT = /^import \{([^}]*)\} from "([^"]+)";\n/gm;
const TYPE_IMPORT = /^\/\*\* @import .*\n/gm;
const REEXPORT = /^export \{([^}]*)\} from /gm;
const OUTER_REEXPORT = /^export \{[^}]*\} from "\.\.\/\.\.\/.*\n/gm;
const DECLARATION = /^(?:export )?((?:const|let|class|(?:async )?function) (\w+))/gm;
const VERSION_CHECK = /^\/\/ Copied files .*\nif \(VERSION !== [^]*?^\}\n/m;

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
  const start = `${index.match(HEADER)}${notice}`;
  if (folder === "dunlin") return `${start}\n${body}`;

  const imports = outerImports(`import { VERSION } from "../../dunlin.js";\n${code}`, files);
  return `${start}${imports}${reexports}\n${versionCheck(folder)}\n${body}`;
}

/**
 * The check uses nothing but `VERSION`, which the dunlin.js of every release exports.
 * @param {string} name
 */
function versionCheck(name) {
  const cause = `${name}.js is from dunlin ${VERSION}, but dunlin.js is from \${VERSION}`;
  return `// Copied files only work with the dunlin.js of their release. src/build.js writes this check.
if (VERSION !== "${VERSION}") {
  throw new Error(\`${cause}: replace all of the client's files with \\\`dunlin source\\\`\`);
}
`;
}

/** @param {string} name */
function updateVersionCheck(name) {
  const text = read(`../${name}.js`);
  assert.match(text, VERSION_CHECK, `${name}.js must have a version check`);
  return text.replace(VERSION_CHECK, () => versionCheck(name));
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

/**
 * @param {string} name
 * @param {string} text
 */
function write(name, text) {
  const path = `../${name}.js`;
  if (read(path) === text) return;

  if (process.argv.includes("--check")) {
    console.error(`${name}.js is stale: edit only the modules of a generated file, and run \`node src/build.js\``);
    process.exitCode = 1;
  } else {
    writeFileSync(locate(path), text);
  }
}

for (const [folder, modules] of Object.entries(MODULES)) write(folder, generate(folder, modules));
for (const name of HANDWRITTEN) write(name, updateVersionCheck(name));
