// The counterpart of `Scene` in services.rs. On Node, notifications for the handlers that aren't `async` are batched.
import { ApiError, Room, type Client } from "dunlin";

type Args = { id: number; is_rejected: boolean };
type Bag = { service: string; user: string | null; items: number[] };

const REJECTED = 418;

function announce(client: Client, method: string, args: Args) {
  client.send("onRan", `${args.id} ${method} as ${client.userId ?? "guest"}`);
}

export class Cave extends Room {
  static options = { ephemeral: true };
  state = { bags: new Map<string, Bag>() };

  async onJoin(client: Client, args: Args) {
    const empty = { service: "Cave", user: client.userId ?? null, items: [] };
    const bag = this.state.bags.get(client.sessionId) ?? (await this.call("North.load", empty));
    await this.write(client, "onJoin", args);

    if (args.is_rejected) throw new ApiError(REJECTED, "rejected");
    this.state.bags.set(client.sessionId, bag);
    return bag;
  }

  async onLeave(client: Client) {
    const bag = this.state.bags.get(client.sessionId);
    this.state.bags.delete(client.sessionId);
    if (bag) await this.call("North.save", bag);
  }

  messages = {
    loot: (client: Client, args: Args) => {
      announce(client, "loot", args);
      const bag = this.state.bags.get(client.sessionId);
      bag?.items.push(args.id);
      return bag;
    },
    look: (client: Client, args: Args) => {
      announce(client, "look", args);
      return `${this.key} has ${this.clients.length} members`;
    },
    say: (_: Client, args: Args) => this.broadcast("onCave", args.id),
    ponder: async (client: Client, args: Args) => await this.write(client, "ponder", args),
  };

  async write(client: Client, method: string, args: Args) {
    client.send("onRan", await this.call("South.write", [method, client.userId ?? null, args]));
  }
}
