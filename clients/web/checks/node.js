// node.js: a real node for a test. The variable DUNLIN is the path of the command.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { appendFileSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";

const { DUNLIN = "" } = process.env;
const SETTINGS = [
  ...["clients.listen=127.0.0.1:0", "admin.listen=off"],
  ...["api.listen=127.0.0.1:0", "api.keys_file=api-keys.toml", "channels.chat.allow=anyone", "channels.chat.presence=true"],
];

/** The option of a test that needs a node. */
export const skip = !DUNLIN && "DUNLIN is not set";

/**
 * Starts a node with the namespace `chat`. Resolves with its address for clients, and a function that calls
 * its server API.
 * @param {{ after(fn: () => void): void }} t
 * @param {string[]} settings
 * @param {Record<string, string>} [files] Contents of files that the settings name.
 */
export async function serve(t, settings, files = {}) {
  const cwd = mkdtempSync(join(tmpdir(), "dunlin-web-checks-"));
  for (const [name, text] of Object.entries(files)) writeFileSync(join(cwd, name), text, { mode: 0o600 });
  const key = execFileSync(DUNLIN, ["key", "test", "--may", "*"], { cwd, encoding: "utf8", stdio: "pipe" }).trim();
  appendFileSync(join(cwd, "api-keys.toml"), "calls_per_second_max = 1000000\n");
  const flags = [...SETTINGS, ...settings].flatMap((setting) => ["--set", setting]);
  const node = spawn(DUNLIN, ["serve", ...flags], { cwd, stdio: ["ignore", "ignore", "pipe"] });
  t.after(() => {
    node.kill("SIGKILL");
    rmSync(cwd, { recursive: true });
  });
  let log = "";
  for await (const line of createInterface(node.stderr)) if (/ serving /.test((log += `${line}\n`))) break;
  node.stderr.resume();
  const address = (/** @type {string} */ name) => log.match(new RegExp(` ${name}=\\S*?(127\\.0\\.0\\.1:\\d+)`))?.[1] ?? assert.fail(log);
  /** @type {(method: string, fields: object) => Promise<any>} */
  const command = async (method, fields) => {
    const headers = { authorization: `Bearer ${key}`, "content-type": "application/json" };
    const response = await fetch(`http://${address("api")}/v1/${method}`, { method: "POST", headers, body: JSON.stringify(fields) });
    const text = await response.text();
    assert.equal(response.status, 200, text);
    return JSON.parse(text);
  };
  return { url: `ws://${address("clients")}/`, command };
}
