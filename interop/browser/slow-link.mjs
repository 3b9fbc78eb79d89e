// slow-link.mjs: a TCP proxy whose connections share one slow downlink. Unlike a browser's throttling, it reads
// slowly, so the server sees the backpressure.
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { pipeline } from "node:stream/promises";
import { setTimeout as sleep } from "node:timers/promises";

/**
 * Forwards a free loopback port to `serverPort` until the test ends. The result counts what it has carried.
 * @param {{ after(fn: () => void): void }} t
 * @param {number} serverPort
 * @param {number} bitsPerSecond
 */
export async function slowLink(t, serverPort, bitsPerSecond) {
  const link = { port: 0, connections: 0, bytes: 0 };
  let busyUntil = 0;

  /** @param {AsyncIterable<Buffer>} chunks */
  async function* throttle(chunks) {
    for await (const chunk of chunks) {
      const now = performance.now();
      busyUntil = Math.max(busyUntil, now) + (chunk.length * 8000) / bitsPerSecond;
      await sleep(busyUntil - now);
      link.bytes += chunk.length;
      yield chunk;
    }
  }

  const proxy = createServer((client) => {
    link.connections += 1;
    const server = connect(serverPort, "127.0.0.1");
    client.on("close", () => server.destroy());
    client.pipe(server);
    pipeline(server, throttle, client).catch(() => client.destroy());
  });
  t.after(() => proxy.close());

  await once(proxy.listen(0, "127.0.0.1"), "listening");
  link.port = /** @type {import("node:net").AddressInfo} */ (proxy.address()).port;
  return link;
}
