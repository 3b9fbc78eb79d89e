// table.mjs: compares a row's readings with its goals, and formats them. It measures nothing.

/** @import { Goal, Row } from "./lab.mjs" */
/** @typedef {Record<string, number[]>} Readings Each side's values at one size, in the order of the runs. */

export const HEAD = `| row | sizes | unit | ours | growth | baseline | its cost | ratio | goal | |
|---|---|---|--:|--:|---|--:|--:|---|---|`;

/** @param {number[]} values */
function median(values) {
  const sorted = values.toSorted((a, b) => a - b);
  return (sorted[(sorted.length - 1) >> 1] + sorted[sorted.length >> 1]) / 2;
}

/** The host's speed changes between runs, so each ratio is from one run. @param {Readings} readings @param {string} side */
const medianRatio = (readings, side) => median(readings.ours.map((ours, run) => ours / readings[side][run]));

/** @param {number} value */
const compact = (value) => value.toLocaleString("en-US", Math.abs(value) < 100 ? { maximumSignificantDigits: 3 } : { maximumFractionDigits: 0 });

/** A side's cost at each size. @param {Readings[]} results @param {string} side */
const costsOf = (results, side) => results.map((readings) => median(readings[side]));

/**
 * Returns the figure that a goal limits, and its description.
 * @param {Row} row @param {Goal} goal @param {Readings[]} results at both sizes
 */
function figureOf(row, goal, results) {
  const [small, large] = costsOf(results, "ours");
  if (goal.kind === "cost") return { figure: large, text: `at most ${compact(goal.max)}` };
  if (goal.kind === "growth") return { figure: large / small, text: `growth at most ${goal.max}` };
  if (goal.kind === "ratio") return { figure: medianRatio(results[1], goal.baseline), text: `ratio at most ${goal.max}` };

  // The difference between the sizes leaves out what a round costs anyway.
  const [theirSmall, theirLarge] = costsOf(results, goal.baseline);
  const figure = (large - small) / (theirLarge - theirSmall);
  const entryNs = (1000 * (large - small)) / (row.sizes[1] - row.sizes[0]);
  return { figure, text: `per entry (${compact(entryNs)} ns, ratio ${compact(figure)}) at most ${goal.max}` };
}

/**
 * Returns a line for each goal, and for each baseline that has none. A single size has no verdict.
 * @param {Row} row @param {Readings[]} results
 */
export function tableLines(row, results) {
  const ours = costsOf(results, "ours");
  const hasBothSizes = results.length === 2;
  const sizes = `${row.sizes.slice(0, results.length).map(compact).join("; ")} ${row.counts}`;
  const start = [row.name, sizes, row.unit ?? "µs", ours.map(compact).join("; "), hasBothSizes ? compact(ours[1] / ours[0]) : ""];

  /** @param {string} baseline @param {Goal} [goal] */
  const line = (baseline, goal) => {
    const comparison = baseline
      ? [baseline, costsOf(results, baseline).map(compact).join("; "), compact(medianRatio(results[results.length - 1], baseline))]
      : ["", "", ""];
    const outcome = goal && hasBothSizes && figureOf(row, goal, results);
    const verdict = outcome ? [outcome.text, outcome.figure <= goal.max ? "met" : "NOT met"] : ["", ""];
    return `| ${[...start, ...comparison, ...verdict].join(" | ")} |`;
  };

  const others = Object.keys(results[0]).filter((side) => side !== "ours" && !row.goals.some((goal) => goal.baseline === side));
  return [...row.goals.map((goal) => line(goal.baseline, goal)), ...others.map((side) => line(side))];
}

/** Returns the lines of `shapes.jsonl`, in the format of the other areas. @param {Row} row @param {Readings[]} results */
export function jsonLines(row, results) {
  return results.flatMap((readings, index) => {
    const name = `shapes/${row.name}/${row.sizes[index]}`;
    const line = { name, metric: "cost", ours: median(readings.ours), runs: readings.ours.length, unit: row.unit ?? "µs" };
    const peers = Object.keys(readings).filter((side) => side !== "ours");
    const comparisons = peers.map((peer) => ({ ...line, peer, theirs: median(readings[peer]), ratio: medianRatio(readings, peer) }));
    return (peers.length > 0 ? comparisons : [line]).map((each) => `${JSON.stringify(each)}\n`);
  });
}
