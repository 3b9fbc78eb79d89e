// The page's network code. It uses no DOM, so it also runs in Node.
import { joinRoom } from "@dunlin/client/room";
import type { Auction } from "../server/rooms";

export async function joinAuction(url: string, name: string, show: (line: string) => void) {
  const room = await joinRoom<Auction>("Auction", { url, data: { name } }).ready();
  room.each((state) => state.bidders, { added: (bidder) => show(`${bidder.name} is here`) });
  room.each((state) => state.sales, { added: ({ buyer, lot, price }) => show(`${buyer} buys the ${lot} for ${price}`) });
  room.watchStatus(({ state, error, hasUndoneCalls }) => {
    if (hasUndoneCalls) show("A server crash undid your last bid");
    if (state === "ended" && error) show(error.message);
  });

  return {
    coins: () => room.value?.coins,
    bid: (amount: number) => room.request("bid", amount).catch((error) => show(error.message)),
  };
}
