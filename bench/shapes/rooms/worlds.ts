// Synchronized state of many shapes. A room's key is `SHAPE:SIZE:ID`, and each `step` makes one change.
// bench/peers/colyseus-server/shapes.mjs has Colyseus' side.
import { Room } from "dunlin";

import { BURST, range, scatter, shortLine, unit } from "./samples.mjs";

/** `next` counts up from the size, so `next - size` is the oldest entry. */
type Shape = [make: (size: number) => any, change: (data: any, next: number, size: number) => unknown];

const lines = (size: number) => range(size, shortLine);
const units = (size: number) => range(size, unit);
const entries = (size: number) => range(size, (id): [string, number] => [`key-${id}`, id]);
const names = (size: number) => range(size, (id) => `key-${id}`);
const march = (list: any[]) => list.forEach((each) => each.position.x++);
const increment = (cells: number[], next: number, size: number) => cells[scatter(next) % size]++;

const SHAPES: Record<string, Shape> = {
  "nested": [units, (list, next, size) => list[scatter(next) % size].position.x++],
  "strings": [names, (list, next, size) => (list[scatter(next) % size] = `key-${next}`)],
  "lines": [lines, (list, next, size) => list[scatter(next) % size].at++],
  "push": [lines, (list, next) => list.push(shortLine(next))],
  "capped": [lines, (list, next) => {
    list.shift();
    list.push(shortLine(next));
  }],
  "burst": [lines, (list, next) => {
    list.splice(0, BURST);
    list.push(...range(BURST, (index) => shortLine(BURST * next + index)));
  }],
  "moved": [lines, (list, next, size) => list.push(...list.splice(scatter(next) % (size - 1), 1))],
  "movers": [units, march],
  "movers-replaced": [units, (list, next, size) => {
    list.splice(scatter(next) % (size / 10), 1);
    list.push(unit(next));
    march(list);
  }],
  "object": [(size) => Object.fromEntries(entries(size)), (object, next, size) => object[`key-${scatter(next) % size}`]++],
  "object-key": [(size) => Object.fromEntries(entries(size)), (object, next, size) => {
    delete object[`key-${next - size}`];
    object[`key-${next}`] = next;
  }],
  "map": [(size) => new Map(entries(size)), (map, next, size) => map.set(`key-${scatter(next) % size}`, next)],
  "map-key": [(size) => new Map(entries(size)), (map, next, size) => {
    map.delete(`key-${next - size}`);
    map.set(`key-${next}`, next);
  }],
  "set-key": [(size) => new Set(names(size)), (set, next, size) => {
    set.delete(`key-${next - size}`);
    set.add(`key-${next}`);
  }],
  "numbers": [(size) => range(size, () => 0), increment],
  "bytes": [(size) => new Uint8Array(size), increment],
};

/** What clients see of a collection. */
function plain(data: any) {
  if (data instanceof Map) return Object.fromEntries(data);
  return data instanceof Set || data instanceof Uint8Array ? Array.from(data as Iterable<unknown>) : data;
}

export class World extends Room {
  static options = { syncEvery: 1, idle: 1, ephemeral: true };
  state = { data: null as any, shape: "", size: 0, next: 0 };
  sync = { data: () => this.state.data };
  // The baseline of a scan reads the same data, which is converted only once.
  copy: unknown;

  messages = {
    step: () => {
      const { data, shape, size } = this.state;
      SHAPES[shape][1](data, this.state.next++, size);
    },
    data: () => plain(this.state.data),
    stringify: () => JSON.stringify(this.copy).length,
  };

  onCreate() {
    const [shape, size] = this.key.split(":");
    this.state = { data: SHAPES[shape][0](Number(size)), shape, size: Number(size), next: Number(size) };
    this.copy = plain(this.state.data);
  }
}

/** A world that isn't synchronized, so that a message costs only its own work. */
export class HiddenWorld extends World {
  sync = {} as any;
}
