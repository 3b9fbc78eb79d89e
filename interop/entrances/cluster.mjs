// cluster.mjs: three nodes of a project of `dunlin new` behind its nginx, with the settings of a guide, and a web application in this process.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { Deployment, NODES } from "../processes/deployment.mjs";

const { DUNLIN = "", LOGS = tmpdir() } = process.env;

/** The blocks of code in a language that a guide has. */
export function blocksOf(guide, language) {
  const page = readFileSync(new URL(`../../docs/${guide}`, import.meta.url), "utf8");
  return [...page.matchAll(new RegExp(`^\`\`\`${language}\n(.*?)^\`\`\``, "gms"))].map(([, block]) => block);
}

/**
 * Creates the project. `settings` are added to each node's file, and `locations` to nginx's server block.
 * @param {string} name @param {string} settings
 */
export function createCluster(name, settings, locations = "") {
  assert(DUNLIN, "set DUNLIN to the path of the command");
  const cluster = new Deployment(name, DUNLIN, LOGS, { isTemporary: true });
  const { folder, host } = cluster;
  execFileSync(DUNLIN, ["new", folder, "--http", "flask"]);
  for (const number of NODES) appendFileSync(join(folder, `cluster/node-${number}.toml`), `\n${settings.replaceAll("127.0.0.1", host)}`);
  const nginx = join(folder, "cluster/nginx.conf");
  writeFileSync(nginx, readFileSync(nginx, "utf8").replace(/}\s*$/, () => `${locations}}`));
  cluster.settingsOf = (id) => ({
    "api.listen": cluster.address(id, "api"),
    "clients.origins": `http://${host}:8000`,
    "clients.proxies": "127.0.0.0/8",
    "clients.proxy_header": "X-Forwarded-For",
  });
  return cluster;
}

/** Serves the installed packages, and what `answer(request, body)` returns: HTML, JSON, or `[status, headers]`. */
export async function serve(host, answer) {
  const server = createServer(async (request, response) => {
    const isFile = request.url.startsWith("/node_modules/");
    const reply = isFile ? readFileSync(new URL(`.${request.url}`, import.meta.url), "utf8") : await answer(request, await text(request));
    if (Array.isArray(reply)) return response.writeHead(...reply).end();
    response.setHeader("content-type", isFile ? "text/javascript" : typeof reply === "string" ? "text/html" : "application/json");
    response.end(typeof reply === "string" ? reply : JSON.stringify(reply ?? {}));
  });
  await once(server.listen(8000, host), "listening");
  return server.unref();
}

export const range = (count) => Array.from({ length: count }, (_, number) => number);

/** Fails with the first difference, where `deepEqual` would print thousands of lines. */
export function assertNumbers(got, count, who) {
  const at = range(Math.max(count, got.length)).find((number) => number >= count || got[number] !== number);
  assert(at === undefined, `${who} has ${got.length} of ${count}, and from ${at} on: ${got.slice(at, at + 5)}`);
}
