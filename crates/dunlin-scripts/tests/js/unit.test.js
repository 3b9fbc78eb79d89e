// A game on Node runs under the filters of the shipped systemd unit.

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { Project } from "./project.js";

const ROOT = join(import.meta.dirname, "../../../..");
const NAMESPACES = ["unshare", "--map-root-user", "--mount", "--pid", "--kill-child"];
const AS_SERVICE = [...NAMESPACES, "python3", "-B", join(ROOT, "packaging/tests/as-service.py"), join(ROOT, "packaging/dunlin.service")];

test("a room sees the processors and the network interfaces, and starts workers and subprocesses", async (t) => {
  const project = new Project({
    "rooms.ts": `import { execSync } from "node:child_process";
      import { once } from "node:events";
      import os from "node:os";
      import { Worker } from "node:worker_threads";
      import { Room } from "dunlin";
      export class Game extends Room {
        messages = {
          look: async () => [
            os.cpus().length > 0,
            Object.keys(os.networkInterfaces()).length > 0,
            String(execSync("printf ok")),
            await once(new Worker("", { eval: true }), "exit"),
          ],
        };
      }`,
  });
  t.after(() => project.remove());

  const server = project.dunlin("serve", { main: "rooms.ts", node: [process.execPath, "--import", "tsx"], launcher: AS_SERVICE });
  try {
    const client = await project.join(server);
    assert.deepEqual(await client.request("Game.look").catch(() => assert.fail(server.output)), [true, true, "ok", [0]]);
  } finally {
    // `unshare` ignores SIGTERM.
    server.child.kill("SIGKILL");
  }
});
