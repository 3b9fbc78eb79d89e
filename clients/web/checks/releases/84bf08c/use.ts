// use.ts: a program for the types of 84bf08c. Frozen: if it stops compiling, fix the types.
import { connect } from "@dunlin/client";
import { type Item, subscribe } from "@dunlin/client/channels";
import { type UseChannelOptions, useChannel } from "@dunlin/client/react";
import { type EachCallbacks, sync } from "@dunlin/client/sync";
import type { Api, Line } from "./api.js";

declare function show(text: string): void;
declare const older: Item[];
const client = connect<Api>("/");
const pond = subscribe(client, "chat:pond");

pond.onItem((item) => item.from === undefined && item.event === "onSql" && show(item.body));
pond.onItem((item) => item.from === undefined && show(item.body.text));
pond.onItem((item) => item.from === undefined && (item.body satisfies Line));
pond.onItem((item) => item.from === undefined && item.event === "onLine" && show(item.body.addedBySql));
pond.onItem((item) => item.event.split(":").map((part) => part.length));

const page = await pond.history();
let { items } = page;
items = [...older, ...items];
page.items.push(older[0]);

export function useLines(options: UseChannelOptions) {
  useChannel(client, "chat:pond", { onItem: (item) => item.from === undefined && show(item.body.text) });
  let used = useChannel(client, "chat:pond", options);
  used.items.filter((item) => item.from === undefined).map((item) => item.body.text);
  used = { channel: null, items: older };
  return used;
}
export const result: ReturnType<typeof useChannel> = { channel: null, items: [] };
export const ownResult: ReturnType<typeof useLines> = { channel: null, items: [] };
export const hook: typeof useChannel = () => ({ channel: null, items: older });

const board = sync(client, "Board.join", "pond");
const layer = { key: "cards", added: (card: string) => show(card) };
board.each((state) => state.cards, layer);
class Layer implements EachCallbacks<string, number> {
  private key = 7;
  added(card: string) {
    show(card + this.key);
  }
}
board.each((state) => state.cards, new Layer());
const keyboard = { key: (event: KeyboardEvent) => event.code, added: (card: string) => show(card) };
board.each((state) => state.cards, keyboard);

export const stay: { (): void; repeat(): void } = client.stay("Board.join", "pond", () => {});
export const stays: ReturnType<typeof client.stay>[] = [client.stay("Board.join", "pond", () => {})];
