// rooms.ts: a room for everyone whose claims don't say that they are demoted.
import { type Client, Room } from "dunlin";

export class Office extends Room {
  static onAuth(client: Client) {
    return client.claims.role !== "demoted";
  }

  messages = { work: () => "done" };
}
