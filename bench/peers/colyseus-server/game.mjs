// The Colyseus peer of the area `game`, with messages in MessagePack. Only the arenas have synchronized state.
//
// Each client is in a room, which it gets from the matchmaker before it connects. The response to a call is the message `answer`.
import { Room, Server } from "@colyseus/core";
import { WebSocketTransport } from "@colyseus/ws-transport";

import { HOST, Match, TICK_MS, options } from "../game.mjs";
import { Arena, Physics } from "./arena.mjs";
import { Chat } from "./chat.mjs";

class Table extends Room {
  calls = 0;

  onCreate() {
    this.onMessage("join", (client) => client.send("answer"));
    this.onMessage("echo", (client, move) => {
      this.calls += 1;
      client.send("answer", move);
    });
  }
}

class Hall extends Room {
  onCreate() {
    this.onMessage("join", (client) => client.send("answer"));
    this.onMessage("shout", (client, move) => this.broadcast("onMove", move, { except: client }));
  }
}

class MatchRoom extends Room {
  isTicking = false;

  /** @param {{ key: string }} options */
  onCreate({ key }) {
    const match = new Match(key, this.roomName === "Busy");
    this.onMessage("input", (_, move) => match.input(move));
    // Ticks begin with the first join, as on the other servers: after all clients have connected.
    this.onMessage("join", (client) => {
      if (!this.isTicking) this.setTimestep(() => this.broadcast("onMove", match.tick()), TICK_MS);
      this.isTicking = true;
      client.send("answer");
    });
  }
}

const server = new Server({ transport: new WebSocketTransport(), greet: false });
const rooms = { Plain: Table, Table, Hall, Match: MatchRoom, Busy: MatchRoom, Arena, Physics, Chat };
for (const [name, room] of Object.entries(rooms)) {
  server.define(name, room).filterBy(["key"]);
}
await server.listen(Number(options.port), HOST);
