// room.js: gives a page its room in one call, for servers with rooms in TypeScript. See room.d.ts.
//
// A room's handle is sync.js's, with an entrance that finds the room first.
//
// Invariants: a handle enters at most one room; neither its calls nor its events belong to another; it stops
// joining by its deadline, unless a queue or a party is keeping it waiting.
//
// As in dunlin.js, spread only arrays.
export { joinRoom } from "./joined.js";
export { watchRooms } from "./lobby.js";
