// A room whose messages each use one method of `Room`. bench/peers/colyseus-server/shapes.mjs has Colyseus' side.
import { type Client, Room, rooms } from "dunlin";

export class Callee extends Room {
  static options = { idle: 600_000 };
  serverMessages = { echo: (body: unknown) => body };
}

export class Desk extends Room {
  static options = { idle: 1 };
  timers = { expire: () => {} };

  messages = {
    echo: (_: Client, body: unknown) => body,
    count: () => this.clients.length,
    relay: (_: Client, body: unknown) => this.call("Callee.echo", body, "callee"),
    setTimers: (_: Client, count: number) => {
      for (let index = 0; index < count; index++) this.setTimer(`expire:${index}`, 600_000);
    },
  };

  async onCreate() {
    await rooms.open(Callee, "callee");
  }
}
