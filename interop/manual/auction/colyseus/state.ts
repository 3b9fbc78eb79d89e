// The auction's state before the port.
import { ArraySchema, MapSchema, Schema, type, view } from "@colyseus/schema";

export class Bidder extends Schema {
  @type("string") name = "";
  @view() @type("number") coins = 100;
  bid: number | null = null;

  canPay(amount: number) {
    return amount <= this.coins;
  }
}

export class Sale extends Schema {
  @type("string") lot = "";
  @type("string") buyer = "";
  @type("number") price = 0;
}

export class AuctionState extends Schema {
  @type({ map: Bidder }) bidders = new MapSchema<Bidder>();
  @type([Sale]) sales = new ArraySchema<Sale>();
}
