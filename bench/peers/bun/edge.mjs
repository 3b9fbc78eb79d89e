// The Bun peer of the area `edge`: the routes of bench/src/handlers.rs, with raw bytes, over WebSocket or TCP. Groups are Bun's topics.
// A serial service and a room are plain handlers, because there is one thread. packets.mjs says what else this server does less than dunlin.
import { listen } from "bun";

import { HOST, options } from "../game.mjs";
import { HEADER_LEN, callApplication, parse, push, receive, serveClients } from "./packets.mjs";

/** @typedef {import("bun").Socket<{ unread: Buffer, unsent: Buffer }>} Stream */

const GROUP = "bench";
const BODY_LEN = 32;
const TICK_BODY = "x".repeat(100);
const EMPTY = Buffer.alloc(0);

/** @type {import("./packets.mjs").Handler<unknown>} */
const echo = (_, packet, start) => packet.subarray(start);

function serveWebSocket() {
  /** @type {Record<string, import("./packets.mjs").Handler<import("bun").ServerWebSocket<undefined>>>} */
  const routes = {
    "Bench.Echo": echo,
    "BenchSerial.Echo": echo,
    "BenchRoom.Join": () => {},
    "BenchRoom.Echo": echo,
    "BenchHttp.echo": (_, packet, start) => callApplication("BenchHttp.echo", parse(packet, start)),
    "Bench.Join": (client) => void client.subscribe(GROUP),
    "Bench.Burst": (_, packet, start) => {
      const body = Buffer.alloc(BODY_LEN);
      const first = packet.readBigUInt64LE(start + 4);
      for (let index = 0; index < packet.readUInt32LE(start); index += 1) {
        body.writeBigUInt64LE(first + BigInt(index));
        server.publish(GROUP, push("onBench", body));
      }
    },
    "Bench.Enter": (client, packet, start) => {
      const group = String(parse(packet, start));
      client.subscribe(group);
      return group;
    },
    "Bench.Tick": (_, packet, start) => {
      const count = parse(packet, start);
      for (let group = 0; group < count; group += 1) server.publish(String(group), push("onTick", TICK_BODY));
    },
  };
  const server = serveClients(new Map(Object.entries(routes)));
}

function serveTcp() {
  const routes = new Map([["Bench.Echo", echo]]);
  // The responses to one read are sent with one write. Bun reads at most half as much.
  const output = Buffer.alloc(1024 * 1024);
  let outputLen = 0;
  /** @type {(stream: unknown, packet: Buffer) => void} */
  const collect = (_, packet) => void (outputLen += packet.copy(output, outputLen));

  /** @type {import("bun").SocketHandler<Stream["data"]>} */
  const socket = {
    open(stream) {
      stream.data = { unread: EMPTY, unsent: EMPTY };
    },
    data(stream, chunk) {
      const input = joined(stream.data.unread, chunk);
      let at = 0;
      while (at + HEADER_LEN <= input.length) {
        const end = at + HEADER_LEN + input.readUIntBE(at + 1, 3);
        if (end > input.length) break;
        receive(routes, stream, input.subarray(at, end), collect);
        at = end;
      }
      stream.data.unread = rest(input, at);
      write(stream, output.subarray(0, outputLen));
      outputLen = 0;
    },
    drain: (stream) => write(stream, EMPTY),
  };
  listen({ hostname: HOST, port: Number(options.port), socket });
}

/**
 * Bun does not keep what a TCP socket does not accept.
 * @param {Stream} stream
 * @param {Buffer} bytes
 */
function write(stream, bytes) {
  const all = joined(stream.data.unsent, bytes);
  if (all.length > 0) stream.data.unsent = rest(all, Math.max(stream.write(all), 0));
}

/**
 * @param {Buffer} first
 * @param {Buffer} second
 */
function joined(first, second) {
  return first.length === 0 ? second : Buffer.concat([first, second]);
}

/**
 * A copy of the bytes from `start` on.
 * @param {Buffer} bytes
 * @param {number} start
 */
function rest(bytes, start) {
  return start === bytes.length ? EMPTY : Buffer.from(bytes.subarray(start));
}

if (options.transport === "tcp") serveTcp();
else serveWebSocket();
