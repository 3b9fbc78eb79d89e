// dunlin's JavaScript client applies the pushes that `state-rounds` has recorded for a scene. Prints a JSON line.
// With `in-place` after the scene, it uses the option `inPlace` instead of immutable values.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

import { Replica } from "../../../clients/web/sync.js";
import { scene, timeOfTick } from "./measure.mjs";

/** @type {{ pushes: string[], entities: string }} */
const recording = JSON.parse(readFileSync(scene.recording, "utf8"));
const [snapshot, ...patches] = recording.pushes.map((hex) => new Uint8Array(Buffer.from(hex, "hex")));

// Each mode has a process of its own, so that neither runs code that was compiled for the other.
const isInPlace = process.argv[3] === "in-place";
const options = { inPlace: isInPlace ? ["entities"] : [] };

let replica = new Replica();
const clientUs = timeOfTick(() => {
  replica = new Replica(options);
  replica.apply(snapshot);
  return () => patches.forEach((patch) => replica.apply(patch));
});
assert.deepEqual(/** @type {{ entities: unknown }} */ (replica.value).entities, JSON.parse(recording.entities));

const metric = isInPlace ? "client_in_place_cpu_us_per_op" : "client_cpu_us_per_op";
console.log(JSON.stringify({ snapshot_bytes: snapshot.length, [metric]: clientUs }));
