// Figures from metrics: sums, rates between two moments, and quantiles of histograms. Pure.

/** Metrics at one moment. */
export class Figures {
  /**
   * @param {{name: string, labels: Record<string, string>, value: number}[]} samples
   * @param {number} atMs
   * @param {Map<string, number>} ageMs For nodes whose samples are from an earlier poll, the age of these.
   */
  constructor(samples, atMs, ageMs = new Map()) {
    /** When the samples of each node were measured. */
    this.measuredAtMs = new Map(samples.map(({ labels: { node } }) => [node, atMs - (ageMs.get(node) ?? 0)]));
    this.byName = new Map();
    for (const sample of samples) {
      const same = this.byName.get(sample.name);
      if (same) same.push(sample);
      else this.byName.set(sample.name, [sample]);
    }
  }

  /** The samples of a metric that have these labels. */
  of(name, labels = {}) {
    const wanted = Object.entries(labels);
    return (this.byName.get(name) ?? []).filter((sample) => wanted.every(([key, value]) => sample.labels[key] === value));
  }

  /** The sum of these samples; null if there are none. */
  sum(name, labels) {
    const samples = this.of(name, labels);
    return samples.length ? samples.reduce((sum, { value }) => sum + value, 0) : null;
  }

  /**
   * How much each sample of a counter has grown since an earlier moment, and in what time. Nodes that were not measured at both moments are left out: the
   * sum of all would jump when one joins or leaves.
   * @param {Figures | undefined} before
   * @param {string} name
   * @param {Record<string, string>} [labels]
   * @returns {{labels: Record<string, string>, growth: number, ms: number}[]}
   */
  growths(before, name, labels) {
    const earlier = new Map(before?.of(name, labels).map((sample) => [JSON.stringify(sample.labels), sample.value]));
    return this.of(name, labels).flatMap(({ labels: of, value }) => {
      const ms = (this.measuredAtMs.get(of.node) ?? NaN) - (before?.measuredAtMs.get(of.node) ?? NaN);
      // The counters of a restarted process begin at 0.
      return ms > 0 ? [{ labels: of, growth: Math.max(0, value - (earlier.get(JSON.stringify(of)) ?? 0)), ms }] : [];
    });
  }

  /** How much a counter grew per second since an earlier moment. */
  rate(before, name, labels) {
    const growths = this.growths(before, name, labels);
    return growths.length ? growths.reduce((sum, { growth, ms }) => sum + (growth * 1000) / ms, 0) : null;
  }

  /** The upper bound of the bucket that has quantile `q` of a histogram since an earlier moment, or since the start, in seconds. */
  quantile(before, name, q, labels) {
    const counts = new Map();
    const buckets = before ? this.growths(before, `${name}_bucket`, labels) : this.of(`${name}_bucket`, labels);
    for (const { labels: of, growth, value } of buckets) {
      const bound = of.le === "+Inf" ? Infinity : Number(of.le);
      counts.set(bound, (counts.get(bound) ?? 0) + (growth ?? value));
    }
    const bounds = [...counts.keys()].sort((a, b) => a - b);
    const all = counts.get(bounds.at(-1)) ?? 0;
    if (all <= 0) return null;
    let below = 0;
    for (const bound of bounds) {
      if (counts.get(bound) >= q * all) return Number.isFinite(bound) ? bound : below;
      below = bound;
    }
    return below;
  }
}

/** Formats a number for people. */
export function short(number) {
  if (number === null || number === undefined) return "–";
  if (number >= 1e6) return `${(number / 1e6).toFixed(1)} M`;
  if (number >= 1e4) return `${(number / 1e3).toFixed(1)} k`;
  return number >= 100 || Number.isInteger(number) ? String(Math.round(number)) : number.toFixed(1);
}

/** Formats a share for people. @param {number} share */
export const percent = (share) => `${Math.round(share * 100)}%`;

/** Formats a time in seconds for people; `bound` is a prefix such as "≤ ". */
export function time(seconds, bound = "") {
  if (seconds === null || seconds === undefined) return "–";
  if (seconds < 1e-3) return `${bound}${Math.max(1, Math.round(seconds * 1e6))} µs`;
  if (seconds < 1) return `${bound}${+(seconds * 1e3).toPrecision(3)} ms`;
  return seconds < 120 ? `${bound}${+seconds.toPrecision(3)} s` : span(seconds);
}

/** Shortens a text to this many characters. Start and end are kept, since names of pods differ at their ends. */
export function cut(text, lengthMax) {
  const letters = [...text];
  if (letters.length <= lengthMax) return text;
  const end = Math.floor((lengthMax - 1) / 2);
  return `${letters.slice(0, lengthMax - 1 - end).join("")}…${letters.slice(-end).join("")}`;
}

/** Formats a duration in seconds for people. */
export function span(seconds) {
  if (seconds < 120) return `${Math.round(seconds)} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  return seconds < 172800 ? `${Math.round(seconds / 3600)} h` : `${Math.round(seconds / 86400)} d`;
}
