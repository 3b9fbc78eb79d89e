//! Trials: a trial is a run of the load, which may yield several figures.

use std::time::Duration;

use super::sides::Side;

/// A figure: a name, a metric, and the field of the load's report that holds it.
#[derive(Debug, Clone)]
pub(crate) struct Figure {
    /// For example `edge/echo/ws/64`.
    pub(crate) name: String,
    /// For example `server_cpu_us_per_op`.
    pub(crate) metric: &'static str,
    /// The field of the report.
    pub(crate) field: &'static str,
    /// The unit of the figure.
    pub(crate) unit: &'static str,
}

/// A run of the load.
#[derive(Debug, Clone)]
pub(crate) struct Trial<S> {
    /// Common part of the names of its figures.
    pub(crate) name: String,
    /// Options of the servers.
    pub(crate) setting: S,
    /// Sides that can be measured.
    pub(crate) sides: Vec<Side>,
    /// Arguments of the load.
    pub(crate) load: Vec<String>,
    pub(crate) figures: Vec<Figure>,
    /// Default number of runs.
    pub(crate) runs: usize,
    /// Timeout for a run.
    pub(crate) limit: Duration,
}

/// A metric that has the same name as its field in the load's report, with its unit.
pub(crate) type Metric = (&'static str, &'static str);

pub(crate) const RATE: Metric = ("rate", "1/s");
pub(crate) const P50: Metric = ("p50_us", "us");
pub(crate) const P99: Metric = ("p99_us", "us");
pub(crate) const LOST: Metric = ("lost", "messages");

/// Figures with the same name and different metrics.
pub(crate) fn figures(name: &str, metrics: &[Metric]) -> Vec<Figure> {
    let figure = |&(metric, unit)| Figure { name: name.to_owned(), metric, field: metric, unit };
    metrics.iter().map(figure).collect()
}

/// The words of a text as arguments.
pub(crate) fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}
