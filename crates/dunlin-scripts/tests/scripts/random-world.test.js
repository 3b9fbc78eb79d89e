// A room for parts.rs that changes nested maps, lists, classes and getters at random. The world isn't in `state`,
// which couldn't save all of it.
import { env, Room } from "dunlin";

let seed = Number(env.SEED);
function below(count) {
  seed = (Math.imul(seed, 1_664_525) + 1_013_904_223) >>> 0;
  return Math.floor((seed / 2 ** 32) * count);
}
const pick = (items) => items[below(items.length)];

let clock = 0;
class Ship {
  x = 0.5;
  cargo = [];
  toJSON() {
    return { ...this };
  }
}
class Masked {
  inner = { hp: 1 };
  toJSON() {
    if (clock % 7 === 0) return undefined;
    return clock % 5 === 0 ? "hidden" : { shown: this.inner };
  }
}

/** The part `crowd` has enough of these for a compiled walker. Their keys would break its code. */
const point = () => ({ x: 0.5, '"]`${y}': "text", a: undefined });
const crowd = Array.from({ length: 1000 }, point);

const NAMES = ["a", "b", "x", "é", "", "1", "7", "10", "constructor", "9007199254740993", "a name of more than sixteen bytes"];
const mapKey = () => (below(12) === 0 ? pick([1, 7, true]) : pick(NAMES));

/** Clients see 1 and "1" as the same key, so one replaces the other. */
function put(map, [key, item]) {
  for (const other of map.keys()) {
    if (other !== key && String(other) === String(key)) map.delete(other);
  }
  return map.set(key, item);
}

const scalar = () => pick([0, 1, -7, 2 ** 31, 2 ** 40, 0.25, -1.5, "", "text", "😀", true, false, null, undefined, 5n, new Date(clock)]);

function value(depth) {
  if (depth <= 0 || below(3) === 0) return scalar();

  const some = (make) => Array.from({ length: below(5) }, make);
  const child = () => value(depth - 1);
  const makers = [
    () => some(child),
    () => Array.from({ length: 31 + below(4) }, () => below(9) / 4),
    () => new Set(some(child)),
    () => some(() => [mapKey(), child()]).reduce(put, new Map()),
    () => new Map(some(() => [below(20), child()])),
    () => Object.fromEntries(some(() => [pick(NAMES), child()])),
    () => Object.assign(Object.create(null), { x: child() }),
    () => Object.fromEntries(Array.from({ length: 62 + below(5) }, (_, index) => [`k${index}`, scalar()])),
    () => new Ship(),
    () => point(),
    () => point(),
    () => new Masked(),
    () => new Float32Array(below(4)),
    () => ({
      get phase() {
        return clock % 3 === 0 ? [clock] : { clock: clock >> 2 };
      },
    }),
  ];
  return pick(makers)();
}

const childrenOf = (parent) => (parent instanceof Map || parent instanceof Set ? [...parent.values()] : Object.values(parent));
const isContainer = (child) => typeof child === "object" && child !== null && !(child instanceof Date);

function change(root) {
  let target = root;
  while (below(4) > 0) {
    const containers = childrenOf(target).filter(isContainer);
    if (containers.length === 0) break;
    target = pick(containers);
  }

  const next = typeof target[0] === "number" && below(4) > 0 ? below(9) / 4 : value(below(4));
  const isRemoval = below(3) === 0;
  if (target instanceof Float32Array) {
    target[below(4)] = below(9) / 4;
  } else if (Array.isArray(target)) {
    const at = below(target.length + 1);
    if (isRemoval) target.splice(at, 1 + below(2));
    else pick([() => target.splice(at, 0, next), () => (target[at + below(2)] = next), () => target.reverse()])();
  } else if (target instanceof Set) {
    if (isRemoval) target.delete(pick([...target]));
    else target.add(next);
  } else if (target instanceof Map) {
    const [first] = target.keys();
    if (isRemoval) target.delete(pick([...target.keys()]));
    else put(target, [typeof first === "number" && below(8) > 0 ? below(20) : mapKey(), next]);
  } else if (isRemoval) {
    delete target[pick(Object.keys(target))];
  } else {
    Reflect.set(target, pick([...Object.keys(target), pick(NAMES)]), next);
  }
}

/** What the manual says that clients see. It shares no code with the encoder. */
function replacer(_, item) {
  if (typeof item === "bigint") return String(item);
  if (item instanceof Map) return Object.fromEntries([...item].map(([key, entry]) => [key, entry ?? null]));
  return item instanceof Set || item instanceof Float32Array ? [...item] : item;
}

const roots = { world: new Map(), ann: {}, bob: [] };
/** Fails in the process, or in the node. */
let fault;
const FAULTS = [() => new WeakMap(), () => new Map([[null, 1]]), () => new Map([[1, 1], ["1", 2]])];

export class Game extends Room {
  sync = { step: () => clock, crowd: () => crowd, world: () => (fault ? new Map([...roots.world, ["bad", fault()]]) : roots.world) };
  syncPrivate = { own: (client) => roots[client.userId] };
  messages = {
    step() {
      clock += 1;
      for (let count = below(12); count > 0; count--) change(pick([roots.world, ...Object.values(roots)]));
      fault = below(30) === 0 ? pick(FAULTS) : undefined;
      return fault ? null : JSON.stringify(roots, replacer);
    },
  };
}

if (env.HAS_TICK === "true") Game.prototype.onTick = () => {};
