// samples.mjs: the data that dunlin's rooms, Colyseus' rooms and the loads share.

/** @template T @param {number} length @param {(index: number) => T} make */
export const range = (length, make) => Array.from({ length }, (_, index) => make(index));

/** A number that looks random, but is the same in each run. @param {number} seed */
export const scatter = (seed) => Math.imul(seed + 1, 0x2545f491) >>> 8;

/** A line of a chat, with about 80 bytes of JSON. @param {number} id */
export const line = (id) => ({ id, user: `user-${id % 40}`, text: `good game, see you at ${scatter(id)}`, at: 1_800_000_000 + id });

/** A snapshot has room for over 10,000 of these. @param {number} id */
export const shortLine = (id) => ({ ...line(id), text: `gg ${scatter(id)}` });

/** @param {number} id */
export const unit = (id) => ({ id, owner: `user-${id % 40}`, health: 100, position: { x: scatter(id) % 4000, y: id % 4000 } });

/** A burst of lines, which a capped log drops from its start. */
export const BURST = 17;
