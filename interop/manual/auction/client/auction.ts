// The page's network code. It uses no DOM, so it also runs in Node.
import { connect, retryWhileFull } from "@dunlin/client";
import type { InferApi } from "@dunlin/client/infer";
import { sync, whenLive } from "@dunlin/client/sync";

type Api = InferApi<typeof import("../server/rooms")>;

export async function joinAuction(url: string, name: string, show: (line: string) => void) {
  const secret = crypto.getRandomValues(new Uint32Array(4)).join("-");
  const client = connect<Api>(url, { user: { secret } });
  await client.ready();

  const key = await retryWhileFull(client, () => client.request("Auction.find", null));
  const room = sync(client, "Auction.joinExisting", { room: key, name });
  room.each((state) => state.bidders, { added: (bidder) => show(`${bidder.name} is here`) });
  room.each((state) => state.sales, { added: ({ buyer, lot, price }) => show(`${buyer} buys the ${lot} for ${price}`) });
  room.watchStatus(({ state, error, hasUndoneCalls }) => {
    if (hasUndoneCalls) show("A server crash undid your last bid");
    if (state !== "ended") return;
    if (error) show(error.message);
    client.close();
  });

  return {
    coins: () => room.value?.coins,
    bid: (amount: number) => whenLive(room, () => client.request("Auction.bid", amount)).catch((error) => show(error.message)),
  };
}
