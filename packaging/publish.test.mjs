// Tests `publish` on a sample release. npm and cargo talk to a mock registry, and the other clients are stubs.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { homedir, tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

const SCRIPT = fileURLToPath(new URL("publish", import.meta.url));
const TOKEN = "sample-token";
const TOKENS = { GH_TOKEN: TOKEN, IMAGE_TOKEN: TOKEN, CARGO_REGISTRY_TOKEN: TOKEN };
const TOKEN_DESTINATIONS = ["github", "image", "crates"];
const IDENTITY = "the-workflow";

/** Two platforms' output folders, and a commit. */
const BUILD = `
  pack() { echo '{"name":"@dunlin/'$1'","version":"1.2.3"'$3'}' >package/package.json; tar czf $2/dunlin-$1-1.2.3.tgz package; }
  mkdir package x86_64 aarch64
  pack cli x86_64; pack client x86_64; cp x86_64/* aarch64
  pack cli-linux-x64 x86_64 ',"cpu":["x64"]'; pack cli-linux-arm64 aarch64 ',"cpu":["arm64"]'
  for arch in x86_64 aarch64; do
    (cd $arch; name=dunlin-1.2.3-$arch-unknown-linux-musl; touch $name.oci.tar; sha256sum *.t* >$name.sha256)
  done
  cargo generate-lockfile --offline
  git init; git add Cargo.* crates; git -c user.name=CI -c user.email=ci@localhost commit -m Sample`;

/** Serves npm's and cargo's protocols. `statuses` are the responses to the next uploads. */
async function startRegistry(t) {
  const documents = new Map();
  const registry = { uploads: [], statuses: [], names: () => registry.uploads.map(({ name }) => name) };
  function storeCrate(body) {
    const end = 4 + body.readUInt32LE();
    const metadata = JSON.parse(body.subarray(4, end));
    const { name, vers } = metadata;
    const crate = body.subarray(end + 4);
    const cksum = createHash("sha256").update(crate).digest("hex");
    documents.set(`/3/${name[0]}/${name}`, JSON.stringify({ name, vers, cksum, deps: [], features: {} }));
    documents.set(`/${name}/${vers}/download`, crate);
    return metadata;
  }
  function storePackage(url, body) {
    const metadata = JSON.parse(body);
    documents.set(url, body);
    for (const [file, { data }] of Object.entries(metadata._attachments)) {
      documents.set(`/${metadata.name}/-/${file}`, Buffer.from(data, "base64"));
    }
    return metadata;
  }
  const server = createServer(async (request, response) => {
    const { url, method, headers } = request;
    const body = await buffer(request);
    if (url.startsWith("/identity?")) return response.end(JSON.stringify({ value: IDENTITY }));
    if (url.includes("/oidc/token/exchange/") && headers.authorization === `Bearer ${IDENTITY}`) return response.end(JSON.stringify({ token: TOKEN }));
    if (method === "GET") return response.writeHead(documents.has(url) ? 200 : 404).end(documents.get(url) ?? "{}");
    const status = headers.authorization?.endsWith(TOKEN) ? (registry.statuses.shift() ?? 200) : 401;
    if (status === 200) registry.uploads.push(url === "/api/v1/crates/new" ? storeCrate(body) : storePackage(url, body));
    response.writeHead(status).end("{}");
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  registry.url = `http://127.0.0.1:${server.address().port}`;
  documents.set("/config.json", JSON.stringify({ dl: registry.url, api: registry.url }));
  return registry;
}

async function setUp(t) {
  const registry = await startRegistry(t);
  const cwd = mkdtempSync(join(tmpdir(), "dunlin-publish-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  function write(path, text) {
    mkdirSync(dirname(join(cwd, path)), { recursive: true });
    writeFileSync(join(cwd, path), text, { mode: 0o755 });
  }
  write("Cargo.toml", '[workspace]\nresolver = "3"\nmembers = ["crates/*"]\n[workspace.package]\nversion = "1.2.3"\n');
  const app = '[dependencies]\nlib = { path = "../lib", version = "1.2.3", registry = "mock" }';
  for (const [name, rest] of Object.entries({ app, lib: "", cli: "publish = false" })) {
    write(`crates/${name}/Cargo.toml`, `[package]\nname = "${name}"\nversion.workspace = true\n${rest}\n`);
    write(`crates/${name}/src/lib.rs`, "");
    write(`crates/${name}/README.md`, "See [the guide](../../docs/guide.md#start).");
  }
  write(".cargo/config.toml", `registry.default = "mock"
    registries.mock = { index = "sparse+${registry.url}/", token = "${TOKEN}" }
    source.crates-io.replace-with = "mock"`);
  write("calls", "");
  for (const stub of ["gh", "docker", "skopeo", "sleep"]) {
    write(`bin/${stub}`, `#!/bin/sh\necho ${stub} "$@" >>~/calls\n[ "$2" != view ] || grep -q "release create" ~/calls\n`);
  }
  // The user's tokens and registry settings are not inherited.
  const env = {
    PATH: `${cwd}/bin:${process.env.PATH}`,
    HOME: cwd,
    RUSTUP_HOME: process.env.RUSTUP_HOME ?? join(homedir(), ".rustup"),
    npm_config_registry: registry.url,
    npm_config_globalconfig: "/dev/null",
    npm_config_audit: "false",
    npm_config_update_notifier: "false",
    REPOSITORY_URL: `${registry.url}/repository`,
    IMAGE_NAME: "sample/image",
    IMAGE_USER: "ann",
  };
  const run = (program, args, more) => promisify(execFile)(program, args, { cwd, env: { ...env, ...more } });
  await run("sh", ["-ec", BUILD]);
  const workflow = { ...TOKENS, GITHUB_ACTIONS: "true", ACTIONS_ID_TOKEN_REQUEST_URL: `${registry.url}/identity`, ACTIONS_ID_TOKEN_REQUEST_TOKEN: "job" };
  const publish = (args, variables = workflow) => run(SCRIPT, args.split(" "), variables);
  return { registry, run, write, publish, calls: () => readFileSync(join(cwd, "calls"), "utf8") };
}

test("a dry run uploads nothing, with or without tokens", async (t) => {
  const { registry, publish, calls } = await setUp(t);
  await publish("npm --dry-run x86_64");
  await publish("npm --dry-run x86_64", {});
  for (const destination of TOKEN_DESTINATIONS) {
    await publish(`${destination} --dry-run x86_64`);
    assert.match((await publish(`${destination} --dry-run x86_64`, {})).stdout, /would skip/);
  }
  assert.deepEqual(registry.uploads, []);
  assert.match(calls(), /^(skopeo inspect .*\n)+$/);
});

test("a destination without a token is skipped with a note", async (t) => {
  const { registry, publish, calls } = await setUp(t);
  for (const destination of TOKEN_DESTINATIONS) {
    assert.match((await publish(`${destination} v1.2.3 x86_64`, {})).stdout, /^skipped \w+: \w+_TOKEN is not set/);
  }
  assert.deepEqual([registry.uploads, calls()], [[], ""]);
});

test("outside the workflow, npm fails until the owner has logged in", async (t) => {
  const { registry, write, publish } = await setUp(t);
  await assert.rejects(publish("npm v1.2.3 x86_64", {}), /ENEEDAUTH/);
  write(".npmrc", `//${new URL(registry.url).host}/:_authToken=${TOKEN}\n`);
  await publish("npm v1.2.3 x86_64", {});
  assert.equal(registry.uploads.length, 3);
});

test("a wrong tag, a corrupt file or a missing build publishes nothing", async (t) => {
  const { registry, write, publish, calls } = await setUp(t);
  await assert.rejects(publish("crates v1.2.4"), /version is 1\.2\.3/);
  await assert.rejects(publish("github v1.2.3 missing"), /found no files/);
  write("aarch64/dunlin-cli-linux-arm64-1.2.3.tgz", "corrupt");
  await assert.rejects(publish("npm v1.2.3 x86_64 aarch64"), /did NOT match/);
  assert.deepEqual([registry.uploads, calls()], [[], ""]);
});

test("npm receives the launcher last, and a rerun adds only the missing platform", async (t) => {
  const { registry, publish } = await setUp(t);
  await publish("npm v1.2.3 x86_64");
  await publish("npm v1.2.3 x86_64 aarch64");
  assert.deepEqual(registry.names(), ["client", "cli-linux-x64", "cli", "cli-linux-arm64"].map((name) => `@dunlin/${name}`));
  assert(registry.uploads.every(({ access }) => access === "public"));
  for (const { versions } of registry.uploads) {
    assert.equal(versions["1.2.3"].repository.url, `git+${registry.url}/repository.git`);
  }
});

test("without the macOS builds, npm installs only the matching binary, and accepts its own lockfile", async (t) => {
  const { run, publish, write } = await setUp(t);
  await publish("npm v1.2.3 x86_64 aarch64");
  write("package.json", '{ "dependencies": { "@dunlin/cli": "1.2.3" } }');
  for (const command of ["install", "ci"]) await run("npm", [command, "--cpu=arm64"]);
  assert.equal((await run("ls", ["node_modules/@dunlin"])).stdout, "cli\ncli-linux-arm64\n");
});

test("crates follow their dependencies, wait for the rate limit, and resume after a failure", async (t) => {
  const { registry, publish, calls } = await setUp(t);
  registry.statuses.push(429, 200, 403, 403);
  await assert.rejects(publish("crates v1.2.3"), /403/);
  assert.deepEqual(registry.names(), ["lib"]);
  await publish("crates v1.2.3");
  assert.deepEqual(registry.names(), ["lib", "app"]);
  assert.equal(calls(), "sleep 610\n".repeat(2));
  assert(registry.uploads.every(({ repository }) => repository === `${registry.url}/repository`));
  assert.equal(registry.uploads[0].readme, `See [the guide](${registry.url}/repository/blob/v1.2.3/docs/guide.md#start).`);
});

test("a rerun adds a platform to the existing GitHub release", async (t) => {
  const { publish, calls } = await setUp(t);
  await publish("github v1.2.3 x86_64");
  await publish("github v1.2.3 x86_64 aarch64");
  assert.deepEqual(calls().match(/(?<=^gh release )\w+/gm), ["view", "create", "view", "upload", "edit"]);
  assert.match(calls(), /upload .*aarch64/);
});

test("the image lists the platforms that were built, in the registry that its name selects", async (t) => {
  const { publish, calls } = await setUp(t);
  await publish("image v1.2.3 x86_64");
  assert.match(calls(), /--password-stdin\n.*\n.* --tag sample\/image:1.2.3 sample\/image:1.2.3-x86_64\n$/);
  await publish("image v1.2.3 x86_64 aarch64", { ...TOKENS, IMAGE_NAME: "registry.example/image" });
  assert.match(calls(), /--password-stdin registry.example\n.*\n.*\n.*-aarch64 .*-x86_64\n$/);
  assert(!calls().includes(TOKEN));
});
