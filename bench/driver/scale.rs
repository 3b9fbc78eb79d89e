//! The area `scale`: costs at 1, 10 and 100 times a common size. There are no peers; the growth is measured.

use std::io::{self, BufWriter, Write};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use super::programs::{Programs, run_load};
use super::results::compact;

/// Timeout for a run with its preparation.
const LIMIT: Duration = Duration::from_secs(400);
/// A cost grows if it is more than this many times as high at a hundred times the size.
const GROWTH_MAX: f64 = 3.0;
/// Longest delay of other clients in milliseconds.
const OTHERS_MAX_MS: f64 = 10.0;

/// A measurement: its name in the table, its name in the arguments of the binary, and the sizes.
struct Row {
    name: &'static str,
    case: &'static str,
    sizes: &'static [usize],
    /// Limit of the memory of one at the greatest size.
    bytes_max: f64,
    /// Limit of the time of one at the greatest size.
    us_max: f64,
    /// Limit of the runs for each size.
    runs_max: usize,
    /// Whether it runs only if `--only` is its whole name.
    is_optional: bool,
}

const fn row(name: &'static str, case: &'static str, sizes: &'static [usize]) -> Row {
    Row {
        name,
        case,
        sizes,
        bytes_max: f64::INFINITY,
        us_max: f64::INFINITY,
        runs_max: usize::MAX,
        is_optional: false,
    }
}

const ROWS: [Row; 20] = [
    row("sessions open", "sessions", &[100, 1_000, 10_000]),
    row("sessions are cut at once", "cut", &[100, 1_000, 10_000]),
    row("the same, all of one user", "cut-of-one-user", &[100, 1_000, 10_000]),
    row("clients are cut at once and return", "return", &[100, 1_000, 10_000]),
    Row {
        bytes_max: 700.0,
        ..row("sessions are cut at once and wait for their clients", "detached", &[100, 1_000, 10_000])
    },
    row("groups, beside metrics and the cluster page", "groups", &[1_000, 10_000, 100_000]),
    row("groups of one session: leaving one", "memberships", &[100, 1_000, 10_000]),
    row("members of a group: a delivery", "members", &[100, 1_000, 10_000]),
    row("members that never read: a delivery to others", "slow-readers", &[1, 10, 100]),
    Row { bytes_max: 3_000.0, ..row("channels with one member open", "channels", &[1_000, 10_000, 100_000]) },
    Row {
        // Together the default `stop_timeout`.
        us_max: 100.0,
        runs_max: 1,
        ..row("a node stops and moves channels with 10 items", "channels-move", &[1_000, 10_000, 100_000])
    },
    Row { runs_max: 1, ..row("the same with 100 items", "histories-move", &[100, 1_000, 10_000]) },
    Row {
        bytes_max: 100.0,
        runs_max: 1,
        is_optional: true,
        ..row("channels at the limit end; memory that is not reused", "channels-end", &[1_000_000])
    },
    row("routes in the dictionary: a handshake", "routes", &[100, 1_000, 10_000]),
    row("timers", "timers", &[600, 6_000, 60_000]),
    row("keys of the registry: a put", "keys", &[1_000, 10_000, 100_000]),
    row("keys of the registry: a restart, for each", "restart", &[1_000, 10_000, 100_000]),
    row("watches of other keys: a put", "watches", &[100, 1_000, 10_000]),
    row("leases", "leases", &[100, 1_000, 10_000]),
    row("nodes: one more joins", "nodes", &[3, 10, 30]),
];

/// Arguments of `cargo xtask bench scale`.
#[derive(Debug, clap::Args)]
pub(super) struct ScaleArguments {
    /// Measure only cases whose name contains this. `channels-end` takes minutes and gigabytes, and runs only
    /// with its whole name.
    #[arg(long)]
    only: Option<String>,
    /// Number of runs for each size, of which the median counts.
    #[arg(long, default_value_t = 3)]
    runs: usize,
}

/// Output of the binary.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
struct Cost {
    us_each: f64,
    bytes_each: Option<f64>,
    others_max_ms: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lost: Option<usize>,
}

/// A line of the results.
#[derive(Debug, Serialize)]
struct Line {
    name: String,
    size: usize,
    runs: usize,
    #[serde(flatten)]
    cost: Cost,
}

/// Measures everything and prints the table.
pub(super) fn run(arguments: &ScaleArguments) -> Result<()> {
    let begin = Instant::now();
    ensure!(arguments.runs > 0, "no runs");

    let is_wanted = |row: &&Row| match arguments.only.as_deref() {
        Some(part) => part == row.case || (row.case.contains(part) && !row.is_optional),
        None => !row.is_optional,
    };
    let rows: Vec<&Row> = ROWS.iter().filter(is_wanted).collect();
    ensure!(!rows.is_empty(), "no case has such a name");

    let programs = Programs::build(&["edge"], "")?;
    let path = programs.file("scale.jsonl");
    let mut lines = BufWriter::new(std::fs::File::create(&path).context("cannot write the results")?);

    let (mut table, mut lost) = (Vec::new(), 0);
    for row in rows {
        let (mut costs, runs) = (Vec::new(), arguments.runs.min(row.runs_max));
        for &size in row.sizes {
            let cost = measure(&programs, row.case, size, runs)?;
            let line = Line { name: format!("scale/{}", row.case), size, runs, cost };
            writeln!(lines, "{}", serde_json::to_string(&line)?)?;
            lost += cost.lost.unwrap_or(0);
            costs.push(cost);
        }
        table.push(cells(row, &costs));
    }

    lines.flush()?;
    print(&table)?;
    writeln!(io::stdout(), "\n{} after {:.0} s", path.display(), begin.elapsed().as_secs_f64())?;
    ensure!(lost == 0, "dunlin failed the benchmark: {lost} lost channels or matches");
    Ok(())
}

/// The medians of several runs of a case with one size.
fn measure(programs: &Programs, case: &str, size: usize, runs: usize) -> Result<Cost> {
    let mut costs: Vec<Cost> = Vec::new();
    for run in 1..=runs {
        let mut command = programs.command(programs.binary("edge"));
        command.args(["scale", case, &size.to_string()]);
        let line = run_load(command, LIMIT).with_context(|| format!("{case} at {size}"))?;
        let cost: Cost = serde_json::from_str(&line).with_context(|| format!("it printed {line:?}"))?;
        writeln!(io::stderr(), "{case} {size} run {run} of {runs}: {}", line.trim())?;
        costs.push(cost);
    }
    let median =
        |figure: fn(&Cost) -> Option<f64>| super::results::median(costs.iter().filter_map(figure).collect());
    Ok(Cost {
        us_each: median(|cost| Some(cost.us_each)).context("no run")?,
        bytes_each: median(|cost| cost.bytes_each),
        others_max_ms: median(|cost| cost.others_max_ms),
        lost: costs.iter().filter_map(|cost| cost.lost).max(),
    })
}

/// Cells of the table: name, sizes, times, memory, delays of others, and the verdict.
fn cells(row: &Row, costs: &[Cost]) -> [String; 6] {
    let each = |figure: fn(&Cost) -> Option<f64>| {
        let shown = costs.iter().map(|cost| figure(cost).map_or_else(|| "-".to_owned(), compact));
        let shown = shown.collect::<Vec<_>>();
        if shown.iter().all(|figure| figure == "-") { "-".to_owned() } else { shown.join(" / ") }
    };
    [
        row.name.to_owned(),
        row.sizes.iter().map(|size| compact(*size as f64)).collect::<Vec<_>>().join(" / "),
        each(|cost| Some(cost.us_each)),
        each(|cost| cost.bytes_each),
        each(|cost| cost.others_max_ms),
        if costs.iter().any(|cost| cost.lost > Some(0)) {
            format!("**loses {}**", each(|cost| cost.lost.map(|lost| lost as f64)))
        } else if costs.last().is_some_and(|cost| cost.us_each > row.us_max) {
            "**too slow**".to_owned()
        } else {
            verdict(costs, row.bytes_max).to_owned()
        },
    ]
}

/// Whether the cost stays about the same at a hundred times the size, without delays of other clients, and
/// the memory within its limit.
fn verdict(costs: &[Cost], bytes_max: f64) -> &'static str {
    let (Some(first), Some(last)) = (costs.first(), costs.last()) else { return "" };
    let grows = last.us_each > GROWTH_MAX * first.us_each;
    let delays = costs.iter().filter_map(|cost| cost.others_max_ms).any(|waited| waited > OTHERS_MAX_MS);
    if last.bytes_each.is_some_and(|bytes| bytes > bytes_max) {
        return "**too large**";
    }
    match (grows, delays) {
        (false, false) => "flat",
        (true, false) => "**grows**",
        (false, true) => "**delays others**",
        (true, true) => "**grows, delays others**",
    }
}

fn print(table: &[[String; 6]]) -> Result<()> {
    let mut out = io::stdout().lock();
    writeln!(out, "\n| what | sizes | time of one, us | memory of one, B | longest delay of others, ms | |")?;
    writeln!(out, "|---|---|---:|---:|---:|---|")?;
    for cells in table {
        writeln!(out, "| {} |", cells.join(" | "))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growing_cost_and_long_delay_are_reported() {
        let cost = |us_each, waited| Cost { us_each, others_max_ms: Some(waited), ..Cost::default() };
        let verdict = |costs: &[Cost]| verdict(costs, 700.0);
        assert_eq!(verdict(&[cost(1.0, 2.0), cost(1.5, 2.0), cost(2.0, 9.0)]), "flat");
        assert_eq!(verdict(&[cost(1.0, 2.0), cost(5.0, 2.0), cost(50.0, 2.0)]), "**grows**");
        assert_eq!(verdict(&[cost(1.0, 2.0), cost(1.0, 12.0), cost(1.0, 50.0)]), "**delays others**");
        assert_eq!(verdict(&[Cost { bytes_each: Some(701.0), ..cost(1.0, 2.0) }]), "**too large**");
    }
}
