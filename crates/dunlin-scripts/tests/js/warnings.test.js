// The warnings and errors about data that won't move, and the harmless code that must raise none.

import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { closures, countingClosures, privateData } from "../../js/hidden.js";
import { StateCodec } from "../../js/node/state/codec.js";
import { counterWarnings } from "../../js/node/state/warnings.js";

class Base {
  #link = {};

  get link() {
    return this.#link;
  }
}

/** Checks a class as at startup, and returns what its first real room's warnings name. */
function warnedNames(Class) {
  const sample = new Class();
  new StateCodec(sample, assert.fail).check(sample.state);

  const names = [];
  const room = new Class();
  const codec = new StateCodec(room, (_, text) => names.push(text.split("`")[1]));
  codec.warn(room.state);
  codec.warn(room.state);
  return names;
}

test("a module's counter is reported with its line", (t) => {
  const folder = mkdtempSync(join(tmpdir(), "counters-"));
  t.after(() => rmSync(folder, { recursive: true }));
  mkdirSync(join(folder, "node_modules"));
  const search = (code, file = "rules.ts") => {
    writeFileSync(join(folder, file), `/* An\n ID. */\nexport let id: number = 0;\n${code}`);
    return counterWarnings([join(folder, file), join(folder, "missing.ts")]).join();
  };

  for (const code of ["f(++id)", "f(id--)", "  id += 2", "  id = id + 1", "const next = () => (id = f(id))"]) {
    assert.match(search(code), /rules.ts:3: `id` is shared by all rooms/, code);
  }
  for (const code of ["unit.id++", "grid++", "if (id === 1) f(id => 1)", "// id++", "id = 5", "let pool;\n  pool = f()"]) {
    assert.equal(search(code), "", code);
  }
  assert.equal(search("id++", "node_modules/package.js"), "");
});

test("a room's private data and foreign closures are reported, but not its own functions", () => {
  const seeded = (seed) => () => ++seed;
  class Game extends Base {
    state = {};
    #deck = [1];
    #shuffle = seeded(1);
    #top = () => this.#deck[0];
    roll = seeded(7);
    draw = () => this.#deal();
    bound = this.#deal.bind(this);

    #deal() {
      return this.#top() + this.#shuffle();
    }
  }
  const room = new (class extends Game {})();
  assert.deepEqual(privateData(room, Base), ["#deck", "#shuffle"]);
  assert.deepEqual(closures(room, Base, () => false), ["roll"]);
  assert.deepEqual(countingClosures(room, Base, () => false), ["roll"]);
});

test("a function that counts in a captured variable is reported, wherever it is written", () => {
  let moduleCount = 0;
  const counter = (count) => () => count++;
  const seeded = (seed) => () => (seed = (seed * 16807) % 2147483647);
  const wrapped = (handler) => (client, data) => handler(client, data);
  class Game extends Base {
    state = { n: 0, list: [] };
    messages = {
      imported: counter(0),
      wrapped: wrapped(() => ++this.state.n),
      module: () => ++moduleCount,
      text: () => `count++ ${this.state.n++} count += 1`, // count--
      parameter: (_, count) => (count *= 2) + count,
      reduced: () => this.state.list.reduce((count, item) => (count += item) && count, 0),
      local() {
        let { n: count } = this.state;
        for (let first = 0, at = first; at < 3; at++) count += at;
        return count;
      },
    };
    timers = { roll: seeded(7) };

    constructor() {
      super();
      let count = 0;
      this.next = () => (count > 9 ? 0 : ++count);
    }
  }
  assert.deepEqual(closures(new Game(), Base, () => false), ["next", "messages.imported", "timers.roll"]);
  assert.deepEqual(countingClosures(new Game(), Base, () => false), ["next"]);
});

test("a function that changes a variable of its constructor is reported, but not one that fills a module's cache", () => {
  const cache = new Map();
  class Game extends Base {
    state = { players: {} };
    timers = {
      shadows() {
        const cache = [];
        return cache;
      },
      caches: (key) => cache.set(key, 1),
    };

    constructor() {
      super();
      const seen = new Set();
      const scores = {};
      const limit = 3;
      let last;
      this.messages = {
        see: (_, id) => seen.add(id),
        score: (_, id) => (scores[id] = 1),
        remember: (_, id) => (last = id),
        read: () => [seen.has(last), scores.a === limit],
        local: (client) => {
          const seen = [];
          seen.push((client.score = limit));
          this.state.players[client.id] = seen;
        },
      };
    }
  }
  assert.deepEqual(closures(new Game(), Base, () => false), ["messages.see", "messages.score", "messages.remember"]);
  assert.deepEqual(countingClosures(new Game(), Base, () => false), []);
});

test("only a declaration counts as private data, whatever text surrounds it", () => {
  class Game extends Base {
    static #rooms = 0;
    // #commented = 1;
    color = "#fff";
    pattern = /[{'"]#hex = /;
    half = Game.#rooms / 2 / 1;
    text = `} #quoted = ${this.color ? `it's {${this.half}` : "`"};`;
    #bound = this.#deal.bind(this);
    #later = async (first = [1]) => first;
    #bare;
    is = #bare in this;

    get #size() {
      return class {
        #nested = 1;
        size = this.#nested;
      };
    }

    *#deal() {
      yield [this.#size, this.#bound, this.#later, this.#bare, this.#last];
    }

    #last = { at: 1 };
  }
  assert.deepEqual(privateData(new Game(), Base), ["#bare", "#last"]);
});

test("a module's object in the state is reported, unless it is listed", () => {
  const BOARD = [[0]];
  class Shared extends Base {
    state = { own: [], board: [...BOARD] };
  }
  class Listed extends Shared {
    static known = { BOARD };
  }
  assert.deepEqual(warnedNames(Shared), ["state.board.0"]);
  assert.deepEqual(warnedNames(Listed), []);
});

test("a state whose new fields nothing would add or notice is reported", () => {
  class Arena {
    constructor(map) {
      this.size = map.length;
    }
  }
  class Game {
    static known = { Arena };
  }

  for (const [state, wanted] of [[{}, ["Arena"]], [new Arena(""), []]]) {
    const names = [];
    const codec = new StateCodec(Object.assign(new Game(), { state }), (_, text) => names.push(text.split("`")[1]));
    codec.warn(new Arena("small"));
    assert.deepEqual(names, wanted);

    codec.warn({ arenas: [new Arena("small")] });
    assert.deepEqual(names, ["Arena"]);
  }
});
