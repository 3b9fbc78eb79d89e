// The auction's state. Its classes know nothing of the server.
import { randomUUID } from "node:crypto";

export class Bidder {
  coins = 100;
  bid: number | null = null;

  constructor(public name: string) {}

  canPay(amount: number) {
    return amount <= this.coins;
  }

  toJSON() {
    return { name: this.name };
  }
}

export class AuctionState {
  id = randomUUID();
  lots = ["clock", "globe", "violin"];
  bidders = new Map<string, Bidder>();
  sales: { lot: string; buyer: string; price: number }[] = [];
}
