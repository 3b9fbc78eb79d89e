// Counts each reading of a clock as an effect. A message whose handler times a cooldown or a buzzer would read the
// time of the tick if it waited for that. Read next: quiet.js.

import { syncBuiltinESMExports } from "node:module";
import { countEffect } from "./wire.js";

/** Call it before the project loads, because packages keep their own references. */
export function followClocks() {
  follow(Date, "now");
  follow(performance, "now");
  follow(process, "uptime");
  follow(process.hrtime, "bigint");
  follow(process, "hrtime");
  followDateConstructor();

  const temporal = Reflect.get(globalThis, "Temporal")?.Now;
  for (const name of Object.getOwnPropertyNames(temporal ?? {})) follow(temporal, name);
  syncBuiltinESMExports();
}

/** V8 inlines such a wrapper, unlike a proxy. @param {object} owner @param {string} name */
function follow(owner, name) {
  const read = Reflect.get(owner, name);

  /** @this {unknown} @param {unknown[]} values */
  function followed(...values) {
    countEffect();
    return Reflect.apply(read, this, values);
  }
  Reflect.set(owner, name, Object.assign(followed, read));
}

function followDateConstructor() {
  /** @type {DateConstructor} */
  const followed = new Proxy(Date, {
    construct(target, values, subclass) {
      if (values.length === 0) countEffect();
      return Reflect.construct(target, values, subclass === followed ? target : subclass);
    },
  });

  // Serializers test `value.constructor === Date`. With `--frozen-intrinsics`, both stay as they are.
  if (Reflect.defineProperty(Date.prototype, "constructor", { value: followed })) Reflect.set(globalThis, "Date", followed);
}
