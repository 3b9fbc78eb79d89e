// Colyseus' side of the room that imports zod. bench/arena/rooms-on-node.ts is dunlin's side.
import { Room } from "@colyseus/core";

import { Joining, Line } from "../../arena/chat.mjs";

export class Chat extends Room {
  /** @type {Map<string, string>} */
  names = new Map();

  onCreate() {
    this.onMessage("say", (client, line) => this.broadcast("said", Line.parse(line), { except: client }));
  }

  /**
   * @param {import("@colyseus/core").Client} client
   * @param {unknown} options
   */
  onJoin(client, options) {
    this.names.set(client.sessionId, Joining.parse(options).name);
  }

  /** @param {import("@colyseus/core").Client} client */
  onLeave(client) {
    this.names.delete(client.sessionId);
  }
}
