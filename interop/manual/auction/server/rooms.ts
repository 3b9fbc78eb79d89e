// A sealed-bid auction for two players. In a tie, the one who joined first buys the lot.
import { ApiError, type Client, Room, type RoomOptions } from "dunlin";
import { Amount, Name } from "./payloads";
import { saveResult } from "./results";
import { AuctionState, Bidder } from "./state";

export class Auction extends Room {
  static options: RoomOptions = { maxClients: 2 };
  static known = { AuctionState, Bidder };

  state = new AuctionState();
  sync = { bidders: () => this.state.bidders, sales: () => this.state.sales };
  syncPrivate = { coins: (client: Client) => this.state.bidders.get(client.userId!)?.coins };
  timers = { hammer: () => this.sell(), record: () => this.record() };
  messages = {
    bid: (client: Client, amount: number) => {
      const { bidders, lots } = this.state;
      const bidder = bidders.get(client.userId!)!;
      if (bidders.size < 2 || lots.length === 0 || bidder.bid !== null) throw new ApiError(409, "not now");
      if (!Amount.safeParse(amount).success || !bidder.canPay(amount)) throw new ApiError(400, "invalid bid");

      bidder.bid = amount;
      if ([...bidders.values()].every(({ bid }) => bid !== null)) this.sell();
      else this.setTurnDeadline("hammer", 30_000);
    },
  };

  onJoin(client: Client, { name }: { name: string }) {
    const { bidders } = this.state;
    if (bidders.has(client.userId!)) return;
    if (!Name.safeParse(name).success) throw new ApiError(400, "invalid name");

    bidders.set(client.userId!, new Bidder(name));
    if (bidders.size === 2) this.setMaxClients(0);
  }

  onLeave(client: Client, why: string) {
    if (why !== "replaced" && this.state.bidders.size < 2) this.state.bidders.delete(client.userId!);
  }

  sell() {
    const { bidders, lots, sales } = this.state;
    const [buyer] = [...bidders.values()].sort((a, b) => (b.bid ?? -1) - (a.bid ?? -1));
    buyer.coins -= buyer.bid!;
    sales.push({ lot: lots.shift()!, buyer: buyer.name, price: buyer.bid! });

    for (const bidder of bidders.values()) bidder.bid = null;
    this.cancelTimer("hammer");
    if (lots.length === 0) this.setDeadline("record", 1000);
  }

  async record() {
    await saveResult(this.state.id, this.state.sales);
    this.end();
  }
}
