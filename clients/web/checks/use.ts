// use.ts: the types of `sync`, `subscribe` and their hooks as a program uses them, from the packed package. It is checked, not run.
import { connect } from "@dunlin/client";
import { type Channel, subscribe } from "@dunlin/client/channels";
import { useChannel, usePresence, useSync, useSyncStatus, useSynced } from "@dunlin/client/react";
import { type Synced, sync } from "@dunlin/client/sync";
import { reactive, ref } from "vue";

interface Game {
  requests: { "Table.join": { in: { table: string }; out: { seat: number } } };
  notifies: {};
  pushes: {};
}

interface Unit {
  x: number;
}

interface View {
  board: { round: number };
  hand: string[] | null;
  units: Record<string, Unit>;
  seats: Record<number, string>;
}

/** Compiles only if the argument has exactly the type `T`, and so not `any`. */
declare function exactly<T>(): <U>(value: U, ...proof: (<V>() => V extends T ? 1 : 2) extends <V>() => V extends U ? 1 : 2 ? [] : [never]) => void;

const client = connect<Game>("/");
const table: Synced<View> = sync(client, "Table.join", { table: "pond" }, { entered: ({ seat }) => exactly<number>()(seat) });
// @ts-expect-error: the route is unknown.
sync(client, "Table.jion");
// @ts-expect-error: the body is that of another route.
sync(client, "Table.join", { name: "ann" });
// @ts-expect-error: there is no value before the first snapshot.
table.value.board;

table.watch((s) => s.board.round, (now, before) => [exactly<number>()(now), exactly<number | undefined>()(before)]);
table.each((s) => s.units, { changed: (unit, key) => [exactly<Unit>()(unit), exactly<string>()(key)] });
table.each((s) => s.seats, { added: (name, key) => [exactly<string>()(name), exactly<string>()(key)] });
table.each((s) => s.hand, { added: (card, index) => [exactly<string>()(card), exactly<number>()(index)] });
table.each((s) => s.hand, { key: (card) => card.length, removed: (card, key) => [exactly<string>()(card), exactly<number>()(key)] });
exactly<number | undefined>()(table.now());
table.watchStatus(({ state, reason, error }) => state === "ended" && reason === "refused" && error?.details.reason);

// Vue maps the types of what it holds.
const store = reactive({ client, table });
sync(store.client, "Table.join", { table: "pond" }, { entered: ({ seat }) => exactly<number>()(seat) });
// @ts-expect-error: the route is unknown.
sync(ref(client).value, "Table.jion");
exactly<number | undefined>()(store.table.value?.board.round);
const held = ref<Synced<View> | null>(null);
held.value = table;

// Without types for the routes or the value.
const untyped = connect("/");
exactly<Synced<View>>()(sync<View>(untyped, "Table.join", "pond", { leave: () => untyped.request("Table.leave") }));
sync(untyped, "Table.join").each((s) => s.units, { added: (unit, key) => [unit.x, key.length] });

export function Hand() {
  const handle = useSync<View>(client, "Table.join", { table: "pond" });
  exactly<View | undefined>()(useSynced(handle));
  exactly<string[] | null | undefined>()(useSynced(handle, (s) => s.hand));
  return useSyncStatus(handle).state;
}

const pond = subscribe<{ onLine: { text: string } }, { name: string }>(client, "chat:pond", { last: 20, since: localStorage.getItem("position") });
pond.on("onLine", ({ text }, { position }) => [exactly<string>()(text), exactly<string>()(position)]);
pond.on("reset", () => {});
// @ts-expect-error: the event is unknown.
pond.on("onLien", () => {});
pond.onClient("typing", (_, { from }) => exactly<string>()(from));
pond.presence().each((s) => s.members, { added: ({ name }, uid) => [exactly<string>()(name), exactly<string>()(uid)] });
subscribe(untyped, "chat:pond").on("onLine", (line) => line.text);
const annotated: Channel<{ onLine: string }, number> = subscribe(client, `chat:${pond.name}`);
// Hand-written types do not require a body.
client.request("Table.join");
untyped.on("push:state", (body) => untyped.notify("Any.route", body.anything));

export function Online() {
  const { channel, items } = useChannel<any, { name: string }>(client, "chat:pond", { last: 20 });
  exactly<string | undefined>()(useSynced(usePresence(channel), (s) => s.members?.ann.name));
  useChannel(untyped, undefined, { events: ["onLine"] }).items.map(({ body }) => body.anything);
  exactly<boolean>()(useChannel(client, "chat:pond").isCut);
  return [useSyncStatus(channel).state, items[0].position];
}

// `gap` is an ordinary route.
const race = connect<{ requests: {}; notifies: {}; pushes: { gap: { seconds: number } } }>("/");
race.on("gap", ({ seconds }) => exactly<number>()(seconds));
race.on("$gap", ({ reason }) => exactly<string | null>()(reason));

// The result of `stay`.
exactly<() => void>()(client.stay("Table.join", { table: "pond" }, ({ seat }) => exactly<number>()(seat)).repeat);

// Renewals and oversized items.
exactly<Promise<any>>()(client.renewLogin({ token: "fresh" }));
subscribe(client, "chat:pond", { retryDenied: true }).on("$too_large", ({ length }) => exactly<number>()(length));
