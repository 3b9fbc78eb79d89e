// The rooms that are measured on Node: the arena, and two that import npm packages.
import { type Client, Room, synced } from "dunlin";

import { Joining, Line } from "./chat.mjs";
import { Arena as ExactArena } from "./rooms.ts";
import { World } from "./world.mjs";

/** Sends 32-bit floats, as the other servers do. */
export class Arena extends ExactArena {
  sync = { players: synced(() => this.state.players, { precision: "float32" }) };
}

/** The arena with bots that collide. It runs on one node, so its world needn't move. */
export class Physics extends Arena {
  static options = { ...Arena.options, ephemeral: true };
  #world?: World;

  onCreate() {
    super.onCreate();
    this.#world = new World([...this.state.players.values()]);
  }

  onTick(ms: number) {
    super.onTick(ms);
    this.#world?.advance(ms);
  }
}

/** Has no tick, so no other turn carries its messages to Node. */
export class Chat extends Room {
  state = { names: new Map<string, string>() };
  messages = {
    say: (client: Client, line: unknown) => this.broadcast("said", Line.parse(line), { except: client }),
  };

  onJoin(client: Client, options: unknown) {
    this.state.names.set(client.sessionId, Joining.parse(options).name);
  }

  onLeave(client: Client) {
    this.state.names.delete(client.sessionId);
  }
}
