// replicated.mjs: the rows of replicated state. It has only a Rust API, so bench/src/replicated.rs measures both sides.
// That is a part of the program `edge`, which must be in the folder of the `dunlin` command.
import { execFile } from "node:child_process";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { FLAT, against } from "./lab.mjs";

/** @import { Row } from "./lab.mjs" */

/** @param {string} name @param {[number, number]} sizes @param {string} [baseline] @returns {Row} */
const row = (name, sizes, baseline) => ({
  name: `replicated/${name}`,
  sizes,
  counts: "kB",
  goals: [baseline ? against(baseline) : FLAT],
  isCold: true,
  async prepare(lab, size) {
    let figures = { ours_us: NaN, baseline_us: NaN };
    async function ours() {
      const { stdout } = await promisify(execFile)(join(dirname(lab.dunlin), "edge"), ["replicated", name, String(1000 * size)]);
      figures = JSON.parse(stdout);
      return figures.ours_us;
    }
    return { ours, ...(baseline && { [baseline]: async () => figures.baseline_us }) };
  },
});

/** @type {Row[]} */
export const REPLICATED = [
  row("text", [10, 1000], "a manual log"),
  row("bytes", [10, 1000], "a manual log"),
  row("snapshot", [1000, 115_000], "encoding"),
  row("restart", [1000, 115_000], "decoding"),
  { ...row("write", [1000, 115_000]), isLong: true },
];
