// Plays the auction without a server or a database.
import { open } from "dunlin/testing";
import { expect, test, vi } from "vitest";

const saveResult = vi.hoisted(() => vi.fn());
vi.mock("../server/results", () => ({ saveResult }));

test("bids stay secret, and a silent rival loses every lot", async () => {
  const auction = await open(() => import("../server/rooms"), "Auction");
  const ann = await auction.join("ann", { name: "Ann" });
  const bob = await auction.join("bob", { name: "Bob" });

  for (const amount of [10, 20, 30]) {
    await ann.request("bid", amount);
    expect(bob.view.bidders.ann).toEqual({ name: "Ann" });
    await auction.crash();
    await auction.advance(31_000);
  }

  expect(ann.view.coins).toBe(40);
  expect(saveResult).toHaveBeenCalledExactlyOnceWith(expect.any(String), ann.view.sales);
});
