// callbacks.ts: code for 2d1f146 that contradicts ../84bf08c/use.ts, and so needs `exactCallbacks`. Frozen: do not edit.
import type { EachCallbacks } from "@dunlin/client/sync";

const callbacks: EachCallbacks<string, number> = { key: undefined, added() {} };
export const key: undefined = callbacks.key;
