// A room for parts.rs that rearranges long lists of each kind at random, and the keys of large objects and maps.
import { env, Room } from "dunlin";

let seed = Number(env.SEED);
function below(count) {
  seed = (Math.imul(seed, 1_664_525) + 1_013_904_223) >>> 0;
  return Math.floor((seed / 2 ** 32) * count);
}
const pick = (items) => items[below(items.length)];
const range = (length, make) => Array.from({ length }, make);

let clock = 0;
let lastId = 0;
const entity = () => ({ id: ++lastId, x: below(9) });
const twin = entity();
const MAKERS = {
  entities: entity,
  twins: () => (below(2) === 0 ? twin : entity()),
  texts: () => `t${below(1000)}`,
  bits: () => below(2),
  numbers: () => below(1000) / 4,
  rows: () => range(below(3), () => below(9)),
  mixed: () => pick([null, undefined, 1, "a", entity(), [twin]]),
};
const lists = Object.fromEntries(Object.entries(MAKERS).map(([name, make]) => [name, range(150, make)]));

function change(list, make) {
  const [at, other, count] = [below(list.length), below(list.length), 1 + below(pick([1, 4, 40]))];
  const actions = [
    () => list.splice(at, list.length > 60 ? count : 0),
    () => list.splice(at, 0, ...range(list.length < 200 ? count : 0, make)),
    () => list.splice(other, 0, ...list.splice(at, count)),
    () => list.splice(other, count, ...list.slice(at, at + count)),
    () => list.splice(at, count, ...list.slice(at, at + count).reverse()),
    () => list.push(...list.splice(0, count).map(make)),
    () => list.unshift(...list.splice(-count).map(make)),
    () => ([list[at], list[other]] = [list[other], list[at]]),
    () => (list[at] = make()),
    () => list.forEach((item) => item?.id && below(count) === 0 && item.x++),
  ];
  pick(actions)();
}

/** An entity whose last field changes its type and, at times, its name. */
function fields(count, x, index) {
  const last = [x, `${x}`, null, undefined, x > 4, [x]][(x + (clock >> 2)) % 6];
  return Object.fromEntries([...range(count - 1, (_, at) => [`f${at}`, at === 3 ? x : at]), [index === clock % 40 ? "y" : "z", last], ["end", 0]]);
}

const KINDS = [Uint8Array, Int16Array, Float32Array, Float64Array];
const world = () => ({
  ...lists,
  views: lists.entities.map(({ id, x }) => ({ x, name: `e${id}` })),
  someViews: lists.entities.map((item) => (item.id % 8 === 0 ? item : { ...item })),
  typed: KINDS[(clock >> 3) % KINDS.length].from([0, ...lists.numbers]).subarray(1),
  vectors: lists.rows.map((row, index) => ({ at: index % 9 === clock % 9 ? row : Int16Array.from(row) })),
  // Only the narrow entities can mark their fields as bits.
  narrow: lists.entities.slice(0, 40).map(({ x }, index) => fields(29, x, index)),
  wide: lists.entities.slice(0, 40).map(({ x }, index) => fields(32, x, index)),
  set: new Set(lists.texts),
  table: Object.fromEntries(lists.entities.map((item) => [item.id % 3 === 0 ? item.id : `e${item.id}`, item])),
  map: new Map(lists.entities.map((item) => [item.id, item])),
});

/** What the manual says that clients see. It shares no code with the encoder. */
function replacer(_, item) {
  if (item instanceof Map) return Object.fromEntries(item);
  return item instanceof Set || ArrayBuffer.isView(item) ? [...item] : item;
}

export class Game extends Room {
  sync = { step: () => clock, world };
  syncPrivate = { own: () => lists.twins };
  messages = {
    step() {
      clock += 1;
      for (const [name, make] of Object.entries(MAKERS)) range(below(4), () => change(lists[name], make));
      return JSON.stringify({ world: world(), ann: lists.twins, bob: lists.twins }, replacer);
    },
  };
}

if (env.HAS_TICK === "true") Game.prototype.onTick = () => {};
