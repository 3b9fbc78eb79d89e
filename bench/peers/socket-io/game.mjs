// The socket.io peer of the area `game`. A request is an event with an acknowledgement. Groups are the rooms of socket.io, which have no state,
// so a match is a plain object, as in the Bun peer.
import { createServer } from "node:http";
import { createServer as createTlsServer } from "node:https";

import { Server } from "socket.io";

import { HOST, Match, TICK_MS, options, tls } from "../game.mjs";

const listener = tls ? createTlsServer(tls) : createServer();
const io = new Server(listener);

/** @type {Map<string, Match>} */
const matches = new Map();

/**
 * @param {import("socket.io").Socket} socket
 * @param {string} key
 * @param {boolean} isBusy
 */
function joinMatch(socket, key, isBusy) {
  const room = `match:${key}`;
  if (!matches.has(key)) {
    const match = new Match(key, isBusy);
    matches.set(key, match);
    setInterval(() => io.to(room).emit("onMove", match.tick()), TICK_MS);
  }
  socket.data.match = matches.get(key);
  socket.join(room);
}

io.on("connection", (socket) => {
  socket.on("Plain.echo", (move, answer) => answer(move));
  socket.on("Hall.join", (group, answer) => answer(socket.join(group)));
  socket.on("Hall.shout", (move) => io.to("0").emit("onMove", move));
  socket.on("Match.join", (key, answer) => answer(joinMatch(socket, key, false)));
  socket.on("Match.input", (move) => socket.data.match?.input(move));
  socket.on("Busy.join", (key, answer) => answer(joinMatch(socket, key, true)));
});

listener.listen(Number(options.port), HOST);
