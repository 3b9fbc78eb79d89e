// channels.js: channel subscriptions for a dunlin.js client. See channels.d.ts.
//
// It also has what changes.js, rows.js and react.js share. Users copy these files by name, so a
// separate one would be missing from their projects.
//
// As in dunlin.js, spread only arrays.
export { onUserChange, watchChanges } from "./changes.js";
export { subscribe } from "./channel.js";
export { Ownership, deniedStatusOf } from "./logins.js";
export { SPREAD_MS, Signal, Store } from "./signal.js";
