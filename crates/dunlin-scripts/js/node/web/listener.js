// The socket on which the node reaches the web app. src/node/upstream.rs is the other side, and explains the keys.
//
// Invariant: a connection reaches an HTTP server only after it has shown that server's key.

import { randomUUID, timingSafeEqual } from "node:crypto";
import { once } from "node:events";
import { rmSync } from "node:fs";
import net from "node:net";
import os from "node:os";
import path from "node:path";

/** An unauthenticated connection is closed after this time. It outlasts a block that the watchdog tolerates. */
const KEY_MS = 30_000;
/** While the thread is blocked, each new request waits here. */
const BACKLOG = 4096;

// A project may install fake timers.
const { setTimeout, clearTimeout } = globalThis;

/**
 * Returns the fields of a `WebAddress`.
 * @param {(socket: net.Socket) => void} serveRequests
 * @param {(socket: net.Socket) => void} serveLogins
 */
export async function listen(serveRequests, serveLogins) {
  const address = { path: socketPath(), requestKey: randomUUID(), loginKey: randomUUID(), proof: randomUUID() };
  const doors = [
    { key: Buffer.from(address.requestKey), serve: serveRequests },
    { key: Buffer.from(address.loginKey), serve: serveLogins },
  ];

  const server = net.createServer({ allowHalfOpen: true }, async (socket) => {
    const key = await readKey(socket.unref(), address.requestKey.length);
    const door = doors.find((each) => key.length === each.key.length && timingSafeEqual(key, each.key));
    if (!door) return socket.destroy();

    socket.write(address.proof);
    door.serve(socket);
  });
  await once(server.unref().listen({ path: address.path, backlog: BACKLOG }), "listening");
  return address;
}

function socketPath() {
  const name = `dunlin-${randomUUID()}`;
  // An abstract socket needs no writable directory, and leaves no file behind.
  if (process.platform === "linux") return `\0${name}`;

  const file = path.join(os.tmpdir(), name);
  process.on("exit", () => rmSync(file, { force: true }));
  return file;
}

/** Returns what a peer sends first, up to its first pause after `len` bytes. @param {net.Socket} socket @param {number} len @returns {Promise<Buffer>} */
function readKey(socket, len) {
  return new Promise((resolve) => {
    let key = Buffer.alloc(0);
    const timer = setTimeout(finish, KEY_MS).unref();

    /** @param {Buffer} bytes */
    function append(bytes) {
      key = Buffer.concat([key, bytes]);
      if (key.length >= len) finish();
    }
    function finish() {
      clearTimeout(timer);
      socket.off("data", append).off("end", finish);
      resolve(key);
    }
    socket.on("data", append).on("end", finish).on("error", finish);
  });
}
