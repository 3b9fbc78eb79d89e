// The auction's room before the port.
import { randomUUID } from "node:crypto";
import { type Client, type Delayed, Room } from "@colyseus/core";
import { StateView } from "@colyseus/schema";
import { Amount, Name } from "../server/payloads";
import { saveResult } from "../server/results";
import { AuctionState, Bidder, Sale } from "./state";

export class Auction extends Room {
  maxClients = 2;
  state = new AuctionState();
  lots = ["clock", "globe", "violin"];
  hammer?: Delayed;

  onCreate() {
    this.onMessage("bid", (client, amount: number) => {
      const { bidders } = this.state;
      const bidder = bidders.get(client.sessionId)!;
      if (bidders.size < 2 || this.lots.length === 0 || bidder.bid !== null) return client.send("error", "not now");
      if (!Amount.safeParse(amount).success || !bidder.canPay(amount)) return client.send("error", "invalid bid");

      bidder.bid = amount;
      if ([...bidders.values()].every(({ bid }) => bid !== null)) this.sell();
      else this.hammer = this.clock.setTimeout(() => this.sell(), 30_000);
    });
  }

  onJoin(client: Client, { name }: { name: string }) {
    const bidder = new Bidder();
    bidder.name = Name.parse(name);
    this.state.bidders.set(client.sessionId, bidder);
    client.view = new StateView();
    client.view.add(bidder);
    if (this.state.bidders.size === 2) this.lock();
  }

  onDrop(client: Client) {
    this.allowReconnection(client, 30);
  }

  onLeave(client: Client) {
    if (this.state.bidders.size < 2) this.state.bidders.delete(client.sessionId);
  }

  async onDispose() {
    if (this.lots.length === 0) await saveResult(randomUUID(), [...this.state.sales]);
  }

  sell() {
    const { bidders, sales } = this.state;
    const [buyer] = [...bidders.values()].sort((a, b) => (b.bid ?? -1) - (a.bid ?? -1));
    buyer.coins -= buyer.bid!;
    sales.push(new Sale().assign({ lot: this.lots.shift()!, buyer: buyer.name, price: buyer.bid! }));

    for (const bidder of bidders.values()) bidder.bid = null;
    this.hammer?.clear();
    if (this.lots.length === 0) this.clock.setTimeout(() => this.disconnect(), 1000);
  }
}
