// The page's network code before the port.
import { Callbacks, Client } from "@colyseus/sdk";
import type { AuctionState } from "./state";

export async function joinAuction(url: string, name: string, show: (line: string) => void) {
  const room = await new Client(url).joinOrCreate<AuctionState>("auction", { name });
  const callbacks = Callbacks.get(room);
  callbacks.onAdd("bidders", (bidder) => show(`${bidder.name} is here`));
  callbacks.onAdd("sales", ({ buyer, lot, price }) => show(`${buyer} buys the ${lot} for ${price}`));
  room.onMessage("error", show);

  return {
    coins: () => room.state.bidders.get(room.sessionId)?.coins,
    bid: (amount: number) => room.send("bid", amount),
  };
}
