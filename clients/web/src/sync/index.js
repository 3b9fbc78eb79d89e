// sync.js: a room's synchronized state, for a dunlin.js client.
//
// `sync` and its handle come first, then the decoder. `Replica` and `readHead` do no I/O, and are exported
// for tests and tools.
//
// Invariants: a value is immutable, and shares all unchanged objects with the previous one; a push is applied
// atomically; a handle has at most one `$sync` in flight. Only `inPlace` collections are mutated, and only
// after the whole push has been validated.
//
// As in dunlin.js, spread only arrays.
export { moduleAllowProxies } from "../shared/proxies.js";
export { moduleEnter, moduleFollow, sync } from "./enter.js";
export { Synced } from "./handle.js";
export { whenLive } from "./live.js";
export { moduleOriginalOf } from "./original.js";
export { readHead } from "./reader.js";
export { Replica } from "./replica.js";
