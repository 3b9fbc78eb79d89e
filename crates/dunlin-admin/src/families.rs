//! Writes metrics in the Prometheus text format. Pure.
//!
//! Used for the metrics in `striped.rs`, and for those that the global recorder cannot represent: it keeps
//! every series until the process exits, and its counters are integers.

use std::fmt::Write as _;

use crate::descriptions::description;

/// The type of a metric.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Kind {
    Counter,
    Gauge,
    Histogram,
}

/// Writes a metric's series with their labels. Writes nothing if there are no series.
pub(crate) fn write_family<'a, const N: usize>(
    text: &mut String,
    name: &str,
    kind: Kind,
    series: impl IntoIterator<Item = ([(&'static str, &'a str); N], f64)>,
) {
    let mut series = series.into_iter().peekable();
    if series.peek().is_none() {
        return;
    }
    write_head(text, name, kind);
    for (labels, value) in series {
        write_sample(text, name, labels, value);
    }
    text.push('\n');
}

/// Writes the header lines that precede a metric's samples.
pub(crate) fn write_head(text: &mut String, name: &str, kind: Kind) {
    let kind = match kind {
        Kind::Counter => "counter",
        Kind::Gauge => "gauge",
        Kind::Histogram => "histogram",
    };
    if let Some(help) = description(name) {
        writeln!(text, "# HELP {name} {help}").ok();
    }
    writeln!(text, "# TYPE {name} {kind}").ok();
}

pub(crate) fn write_sample<'a>(
    text: &mut String,
    name: &str,
    labels: impl IntoIterator<Item = (&'a str, &'a str)>,
    value: f64,
) {
    let labels: Vec<_> =
        labels.into_iter().map(|(label, value)| format!("{label}=\"{}\"", escaped(value))).collect();
    let labels = if labels.is_empty() { String::new() } else { format!("{{{}}}", labels.join(",")) };
    writeln!(text, "{name}{labels} {value}").ok();
}

fn escaped(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::samples;

    #[test]
    fn written_series_can_be_parsed() {
        let (mut text, name) = (String::new(), "a\"b\\c\nd");
        write_family::<1>(&mut text, "dunlin_link_up", Kind::Gauge, []);
        assert_eq!(text, "");
        write_family(&mut text, "dunlin_link_up", Kind::Gauge, [([("node", name)], 1.0)]);
        write_family(&mut text, "process_cpu_seconds_total", Kind::Counter, [([], 1.5)]);
        let read = samples(&text);
        assert_eq!((read[0].labels["node"].as_str(), read[0].value), (name, 1.0));
        assert_eq!((read[1].name.as_str(), read[1].value), ("process_cpu_seconds_total", 1.5));
        assert!(
            text.starts_with("# HELP dunlin_link_up 1 while") && text.contains("_total counter\n"),
            "{text}"
        );
    }
}
