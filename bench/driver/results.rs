//! Medians over the runs, one line for each figure and peer, as JSON lines and as a table.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use super::sides::Side;
use super::trials::{Figure, Trial};

/// Report of the load for one run.
#[derive(Debug, Deserialize)]
#[serde(transparent)]
pub(crate) struct Reading(BTreeMap<String, serde_json::Value>);

impl Reading {
    /// A field of the report. Wrong responses count as lost.
    fn field(&self, field: &str) -> Option<f64> {
        let value = self.number(field)?;
        let wrong = self.number("wrong").unwrap_or(0.0);
        Some(if field == "lost" { value + wrong } else { value })
    }

    fn number(&self, field: &str) -> Option<f64> {
        self.0.get(field).and_then(serde_json::Value::as_f64)
    }

    /// The main figures, printed after each run.
    pub(crate) fn summary(&self) -> String {
        let shown = [
            "players",
            "instructions",
            "l1_misses",
            "l2_misses",
            "allocations",
            "server_cpu_us_per_op",
            "client_cpu_us_per_op",
            "client_in_place_cpu_us_per_op",
            "node_cpu_us_per_s",
            "remote_share",
            "rate",
            "p50_us",
            "p99_us",
            "pause_p99_ms",
            "total_ms",
            "detect_ms",
            "refused",
            "lost",
            "wrong",
        ];
        let memory = [
            "bytes_per_conn_fresh",
            "bytes_per_conn_after16k",
            "bytes_per_member",
            "bytes_per_closed",
            "bytes_per_channel",
            "bytes_per_room",
            "server_bytes",
            "peak_bytes",
        ];

        let part = |field: &&str| self.number(field).map(|value| format!("{field} {}", compact(value)));
        shown.iter().chain(&memory).filter_map(part).collect::<Vec<_>>().join(", ")
    }
}

/// The reports of all runs.
#[derive(Debug, Default)]
pub(crate) struct Results {
    /// By trial and side.
    pub(crate) readings: BTreeMap<(String, Side), Vec<Reading>>,
    /// Failed runs with their reasons.
    pub(crate) failures: Vec<(Side, String)>,
}

/// A JSON line: a figure of dunlin, and of one peer.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Line {
    /// For example `edge/echo/ws/64`.
    pub(crate) name: String,
    /// For example `server_cpu_us_per_op`.
    pub(crate) metric: &'static str,
    /// dunlin's median; null if it was not measured.
    pub(crate) ours: Option<f64>,
    /// Name of the peer, if the trial has any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) peer: Option<&'static str>,
    /// Its median.
    pub(crate) theirs: Option<f64>,
    /// Median of dunlin's value divided by the peer's in the same turn.
    pub(crate) ratio: Option<f64>,
    /// Number of runs: the smaller one, if both sides were measured and differ.
    pub(crate) runs: usize,
    /// The unit of both figures.
    pub(crate) unit: &'static str,
}

impl Results {
    /// Fails if a dunlin run failed, lost a message or a connection, or received a wrong response.
    pub(crate) fn check(&self) -> Result<()> {
        let failures = self.failures.iter().filter(|(side, _)| side.is_dunlin());
        let mut faults: Vec<String> = failures.map(|(_, failure)| failure.clone()).collect();
        for ((trial, _), readings) in self.readings.iter().filter(|((_, side), _)| side.is_dunlin()) {
            for (field, unit) in [("lost", "messages"), ("wrong", "messages"), ("failed", "connections")] {
                let count: f64 = readings.iter().filter_map(|reading| reading.number(field)).sum();
                if count > 0.0 {
                    faults.push(format!("{trial}: {count} {field} {unit}"));
                }
            }
        }
        ensure!(faults.is_empty(), "dunlin failed the benchmark: {}", faults.join("; "));
        Ok(())
    }

    /// A line for each figure and each of these peers, or one line if the trial has none of them.
    pub(crate) fn lines<S>(&self, trials: &[Trial<S>], peers: &[Side]) -> Vec<Line> {
        let mut lines = Vec::new();
        for trial in trials {
            let mut peers: Vec<Option<Side>> =
                peers.iter().copied().filter(|peer| trial.sides.contains(peer)).map(Some).collect();
            if peers.is_empty() {
                peers.push(None);
            }
            for figure in &trial.figures {
                lines.extend(peers.iter().map(|peer| self.line(&trial.name, figure, *peer)));
            }
        }
        lines
    }

    fn line(&self, trial: &str, figure: &Figure, peer: Option<Side>) -> Line {
        let ours = self.values(trial, figure, Side::Ours);
        let theirs = peer.map_or_else(Vec::new, |peer| self.values(trial, figure, peer));

        let runs = match (ours.len(), theirs.len()) {
            (ours, 0) => ours,
            (0, theirs) => theirs,
            (ours, theirs) => ours.min(theirs),
        };

        let ratio = median_ratio(&ours, &theirs);
        // For lost messages dunlin's worst run counts, and the peer's median.
        let our_value =
            if figure.metric == "lost" { ours.iter().copied().reduce(f64::max) } else { median(ours) };
        let their_value = median(theirs);

        Line {
            name: figure.name.clone(),
            metric: figure.metric,
            ours: our_value.map(round),
            peer: peer.map(Side::name),
            theirs: their_value.map(round),
            ratio: ratio.map(|ratio| (ratio * 10_000.0).round() / 10_000.0),
            runs,
            unit: figure.unit,
        }
    }

    fn values(&self, trial: &str, figure: &Figure, side: Side) -> Vec<f64> {
        let readings = self.readings.get(&(trial.to_owned(), side));
        readings.into_iter().flatten().filter_map(|reading| reading.field(figure.field)).collect()
    }
}

/// The median; for an even number of values the mean of the middle two.
pub(super) fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    let middle = values.len() / 2;
    let upper = *values.get(middle)?;
    if values.len() % 2 == 1 {
        return Some(upper);
    }
    Some(f64::midpoint(values[middle - 1], upper))
}

/// The median of the ratios within the turns. A shared host changes its speed between turns, so the two
/// medians may be from different speeds.
fn median_ratio(ours: &[f64], theirs: &[f64]) -> Option<f64> {
    let turns = ours.iter().zip(theirs).filter(|(_, theirs)| **theirs > 0.0);
    median(turns.map(|(ours, theirs)| ours / theirs).collect())
}

/// Rounds to three decimals.
fn round(value: f64) -> f64 {
    (value * 1000.0).round() / 1000.0
}

/// Formats a number: large ones as integers with separators, small ones with two decimals.
pub(crate) fn compact(value: f64) -> String {
    if value.abs() < 100.0 {
        return format!("{value:.2}").trim_end_matches("00").trim_end_matches('.').to_owned();
    }
    let digits = format!("{:.0}", value.abs());
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index) % 3 == 0 {
            text.push(',');
        }
        text.push(digit);
    }
    if value < 0.0 { format!("-{text}") } else { text }
}

/// Writes the lines, one object each.
pub(crate) fn write_json_lines(lines: &[Line], path: &Path) -> Result<()> {
    let mut out =
        BufWriter::new(File::create(path).with_context(|| format!("cannot write {}", path.display()))?);
    for line in lines {
        writeln!(out, "{}", serde_json::to_string(line)?)?;
    }
    out.flush()?;
    Ok(())
}

/// Prints one row for each figure, with all its peers.
pub(crate) fn print_table(lines: &[Line], peers: &[Side]) -> Result<()> {
    let mut out = BufWriter::new(io::stdout().lock());
    let columns = |text: fn(&Side) -> String| peers.iter().map(text).collect::<String>();
    writeln!(out, "\n| figure | metric | ours |{}", columns(|peer| format!(" {} | ratio |", peer.name())))?;
    writeln!(out, "|---|---|---:|{}", columns(|_| "---:|---:|".to_owned()))?;

    let mut rest = lines;
    while let Some(first) = rest.first() {
        let is_same = |line: &&Line| line.name == first.name && line.metric == first.metric;
        let (row, after) = rest.split_at(rest.iter().take_while(is_same).count());
        rest = after;

        let cell = |value: Option<f64>| value.map_or_else(|| "-".to_owned(), compact);
        write!(out, "| {} | {} | {} |", first.name, first.metric, cell(first.ours))?;
        for peer in peers {
            let line = row.iter().find(|line| line.peer == Some(peer.name()));
            let ratio = line
                .and_then(|line| line.ratio)
                .map_or_else(|| "-".to_owned(), |ratio| format!("{ratio:.3}"));
            write!(out, " {} | {ratio} |", cell(line.and_then(|line| line.theirs)))?;
        }
        writeln!(out)?;
    }

    out.flush()?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_run_with_a_failure_or_a_loss_fails_the_benchmark_unless_it_is_of_a_peer() {
        let clean = r#"{"lost":0,"wrong":0,"failed":0,"refused":9}"#;
        for (side, fails) in [(Side::Ours, true), (Side::Plain, true), (Side::Nano, false)] {
            for report in [clean, r#"{"lost":1}"#, r#"{"wrong":1}"#, r#"{"failed":1}"#] {
                let runs = [clean, report, clean].map(|report| serde_json::from_str(report).unwrap());
                let readings = [(("echo".to_owned(), side), runs.into())].into();
                let results = Results { readings, ..Results::default() };
                assert_eq!(results.check().is_err(), fails && report != clean, "{side:?} {report}");
            }
            let results = Results { failures: vec![(side, "timeout".to_owned())], ..Results::default() };
            assert_eq!(results.check().is_err(), fails);
        }
    }

    #[test]
    fn an_even_number_of_runs_has_its_median_between_the_middle_two() {
        assert_eq!(median(vec![4.0, 1.0, 3.0, 2.0]), Some(2.5));
        assert_eq!(median(vec![3.0, 1.0, 2.0]), Some(2.0));
        assert_eq!(median(Vec::new()), None);
    }

    #[test]
    fn a_host_that_becomes_slow_within_one_turn_does_not_change_the_ratio() {
        assert_eq!(median_ratio(&[10.0, 10.0, 20.0], &[10.0, 20.0, 20.0]), Some(1.0));
        assert_eq!(median_ratio(&[1.0], &[0.0]), None);
        assert_eq!(median_ratio(&[1.0], &[]), None);
    }

    #[test]
    fn large_numbers_have_separators_and_small_ones_decimals() {
        assert_eq!(compact(1_234_567.4), "1,234,567");
        assert_eq!(compact(0.276), "0.28");
        assert_eq!(compact(0.0), "0");
        assert_eq!(compact(-623.1), "-623");
    }
}
