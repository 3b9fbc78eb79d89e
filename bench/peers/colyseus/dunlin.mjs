// dunlin's JavaScript client applies the pushes that `state-rounds` has recorded for a scene. Prints a JSON line.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

import { Replica } from "../../../clients/web/sync.js";
import { scene, timeOfTick } from "./measure.mjs";

/** @type {{ pushes: string[], entities: string }} */
const recording = JSON.parse(readFileSync(scene.recording, "utf8"));
const [snapshot, ...patches] = recording.pushes.map((hex) => new Uint8Array(Buffer.from(hex, "hex")));

let replica = new Replica();
const clientUs = timeOfTick(() => {
  replica = new Replica();
  replica.apply(snapshot);
  return () => patches.forEach((patch) => replica.apply(patch));
});
assert.deepEqual(/** @type {{ entities: unknown }} */ (replica.value).entities, JSON.parse(recording.entities));

console.log(JSON.stringify({ snapshot_bytes: snapshot.length, client_cpu_us_per_op: clientUs }));
