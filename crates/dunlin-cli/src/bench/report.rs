//! The report of a run, as text and JSON.

use std::fmt;
use std::time::Duration;

use serde_json::{Value, json};

use super::args::Kind;
use super::chart::{Chart, format_time};
use super::counts::Counts;
use super::plan::Plan;

/// The reported quantiles with their names.
const QUANTILES: [(&str, f64); 4] = [("p50", 0.5), ("p90", 0.9), ("p99", 0.99), ("p99.9", 0.999)];

/// The report of a run.
#[derive(Debug)]
pub(super) struct Report<'a> {
    pub(super) url: &'a str,
    pub(super) plan: &'a Plan,
    pub(super) counts: &'a Counts,
}

impl Report<'_> {
    /// Whether no request and no client was lost.
    pub(super) fn is_whole(&self) -> bool {
        self.counts.lost() == 0 && self.counts.dropped == 0
    }

    /// Responses or notifications per second during the measurement.
    #[expect(clippy::cast_precision_loss, reason = "a rate is rounded anyway")]
    fn rate(&self) -> f64 {
        let count =
            if self.plan.kind == Kind::Notify { self.counts.sent } else { self.counts.responses_in_time };
        if count == 0 { 0.0 } else { count as f64 / self.plan.duration.as_secs_f64() }
    }

    /// All figures as a JSON object, with times in microseconds.
    pub(super) fn json(&self) -> Value {
        let Self { url, plan, counts } = self;
        let mut errors: serde_json::Map<String, Value> =
            counts.errors.iter().map(|(code, count)| (code.to_string(), (*count).into())).collect();
        if counts.other_errors > 0 {
            errors.insert("other".to_owned(), counts.other_errors.into());
        }

        let mut latency = serde_json::Map::new();
        for (name, quantile) in QUANTILES {
            latency.insert(name.to_owned(), counts.times_us.value_at_quantile(quantile).into());
        }
        latency.insert("max".to_owned(), counts.times_us.max().into());
        latency.insert("mean".to_owned(), counts.times_us.mean().round().into());

        let latency = if counts.times_us.is_empty() { None } else { Some(latency) };

        json!({
            "url": url,
            "kind": plan.kind.name(),
            "route": plan.route,
            "clients": plan.clients,
            "in_flight": plan.in_flight,
            "rate_wanted": plan.schedule.map(|schedule| schedule.rate),
            "seconds": plan.duration.as_secs_f64(),
            "sent": counts.sent,
            "answered": counts.responses,
            "rate": (self.rate() * 10.0).round() / 10.0,
            "errors": errors,
            "timed_out": counts.timed_out,
            "disconnected": counts.disconnected,
            "unsent": counts.unsent,
            "unsent_disconnected": counts.unsent_disconnected,
            "clients_dropped": counts.dropped,
            "pushes": counts.pushes,
            "body_bytes_out": counts.bytes_out,
            "body_bytes_in": counts.bytes_in,
            "latency_us": latency,
        })
    }

    fn write_head(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { url, plan, .. } = self;
        let clients = counted(plan.clients.into(), "client", "clients");
        let kind = plan.kind.name();
        match (plan.kind, plan.schedule) {
            (Kind::Idle, _) => writeln!(f, "{url}: {clients}, idle")?,
            (_, Some(schedule)) => writeln!(
                f,
                "{url}: {clients}, {kind} {}, {} per second on a fixed schedule",
                plan.route, schedule.rate
            )?,
            (Kind::Notify, None) => {
                writeln!(f, "{url}: {clients}, {kind} {}, as fast as the connections accept", plan.route)?;
            }
            (_, None) => writeln!(
                f,
                "{url}: {clients}, {kind} {}, {} in flight per client",
                plan.route, plan.in_flight
            )?,
        }

        row(
            f,
            "measured",
            format_args!("{} after {} of warm-up", format_time(plan.duration), format_time(plan.warmup)),
        )
    }

    fn write_counts(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { plan, counts, .. } = self;
        let rate = self.rate();
        match plan.kind {
            Kind::Request => {
                row(
                    f,
                    "answers",
                    format_args!("{} of {} requests, {rate:.1} per second", counts.responses, counts.sent),
                )?;
                row(f, "errors", Errors(counts))?;
                let lost = Lost(counts);
                row(f, "lost", lost)?;
            }
            Kind::Notify => {
                row(
                    f,
                    "sent",
                    format_args!("{}, {rate:.1} per second; notifications have no responses", counts.sent),
                )?;
                row(f, "lost", Lost(counts))?;
            }
            Kind::Idle => {}
        }

        if counts.unsent > 0 {
            let unsent = counts.unsent;
            row(
                f,
                "unsent",
                format_args!(
                    "{unsent} scheduled requests, because their client already had {} in flight",
                    plan.in_flight
                ),
            )?;
        }
        if counts.unsent_disconnected > 0 {
            let unsent = counts.unsent_disconnected;
            row(f, "unsent", format_args!("{unsent} scheduled requests, because the connection had closed"))?;
        }

        let held = u64::from(plan.clients).saturating_sub(counts.dropped);
        row(f, "clients", format_args!("{held} of {} connected until the end", plan.clients))?;
        row(f, "bodies", format_args!("{} out, {} in", bytes(counts.bytes_out), bytes(counts.bytes_in)))?;
        row(f, "pushes", counts.pushes)
    }

    fn write_times(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let times = &self.counts.times_us;
        if times.is_empty() {
            return Ok(());
        }
        let time = |us| format_time(Duration::from_micros(us));
        let mut line = String::new();
        for (name, quantile) in QUANTILES {
            line.push_str(&format!("{name} {}   ", time(times.value_at_quantile(quantile))));
        }
        let since = if self.plan.schedule.is_some() { "the scheduled time" } else { "sending a request" };
        row(f, "latency", format_args!("{line}max {}", time(times.max())))?;
        writeln!(f, "\n  from {since} to its response:\n\n{}", Chart(times))
    }
}

impl fmt::Display for Report<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_head(f)?;
        self.write_counts(f)?;
        self.write_times(f)
    }
}

fn row(f: &mut fmt::Formatter<'_>, name: &str, value: impl fmt::Display) -> fmt::Result {
    writeln!(f, "  {name:<9} {value}")
}

struct Errors<'a>(&'a Counts);

impl fmt::Display for Errors<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Counts { errors, other_errors, .. } = self.0;
        if errors.is_empty() {
            return write!(f, "none");
        }
        let mut parts: Vec<String> =
            errors.iter().map(|(code, count)| format!("{count} with code {code}")).collect();
        if *other_errors > 0 {
            parts.push(format!("{other_errors} with other codes"));
        }
        write!(f, "{}", parts.join(", "))
    }
}

struct Lost<'a>(&'a Counts);

impl fmt::Display for Lost<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Counts { timed_out, disconnected, .. } = self.0;
        match (timed_out, disconnected) {
            (0, 0) => write!(f, "none"),
            _ => write!(f, "{timed_out} timed out, {disconnected} cut off by a disconnect"),
        }
    }
}

fn counted(count: u64, one: &str, many: &str) -> String {
    if count == 1 { format!("1 {one}") } else { format!("{count} {many}") }
}

#[expect(clippy::cast_precision_loss, reason = "an amount is rounded anyway")]
fn bytes(count: u64) -> String {
    match count {
        0..1024 => format!("{count} B"),
        1024..1_048_576 => format!("{:.1} KiB", count as f64 / 1024.0),
        _ => format!("{:.1} MiB", count as f64 / 1_048_576.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::counts::Outcome;
    use crate::bench::schedule::Schedule;

    fn plan(kind: Kind) -> Plan {
        Plan {
            kind,
            route: "Echo.ping".to_owned(),
            body: bytes::Bytes::from_static(b"{}"),
            clients: 2,
            in_flight: 1,
            warmup: Duration::from_secs(1),
            duration: Duration::from_secs(10),
            schedule: None,
        }
    }

    fn counts() -> Counts {
        let mut counts = Counts::new().unwrap();
        for ms in 1..=100 {
            counts.send(2);
            counts.responses_in_time += 1;
            counts.end(Outcome::Responded { len: 2 }, Duration::from_millis(ms), true);
        }
        counts
    }

    #[test]
    fn a_run_without_losses_is_whole_and_one_with_any_is_not() {
        let (plan, mut counts) = (plan(Kind::Request), counts());
        let is_whole = |counts: &Counts| Report { url: "ws://a/", plan: &plan, counts }.is_whole();
        counts.end(Outcome::Rejected { code: 404 }, Duration::ZERO, true);
        assert!(is_whole(&counts), "an error is an answer");
        counts.end(Outcome::TimedOut, Duration::ZERO, true);
        assert!(!is_whole(&counts));
        counts.timed_out = 0;
        counts.dropped = 1;
        assert!(!is_whole(&counts));
    }

    #[test]
    fn the_json_has_every_figure() {
        let (plan, counts) = (plan(Kind::Request), counts());
        let json = Report { url: "ws://a/", plan: &plan, counts: &counts }.json();
        assert_eq!((&json["rate"], &json["answered"]), (&json!(10.0), &json!(100)));
        assert_eq!((&json["latency_us"]["p50"], &json["errors"]), (&json!(50015), &json!({})));
        let idle = Report { url: "ws://a/", plan: &plan, counts: &Counts::new().unwrap() }.json();
        assert_eq!(idle["latency_us"], Value::Null);
    }

    #[test]
    fn the_text_has_the_plan_and_the_results() {
        let (mut plan, mut counts) = (plan(Kind::Request), counts());
        insta::assert_snapshot!(Report { url: "ws://a/", plan: &plan, counts: &counts });
        plan.schedule = Some(Schedule { rate: 50, clients: 2 });
        counts.end(Outcome::Rejected { code: 503 }, Duration::from_millis(2), true);
        counts.end(Outcome::TimedOut, Duration::ZERO, true);
        (counts.unsent, counts.unsent_disconnected, counts.dropped) = (7, 3, 1);
        insta::assert_snapshot!(Report { url: "ws://a/", plan: &plan, counts: &counts });
        for kind in [Kind::Notify, Kind::Idle] {
            let counts = Counts { sent: 3, ..Counts::new().unwrap() };
            insta::assert_snapshot!(Report { url: "ws://a/", plan: &self::plan(kind), counts: &counts });
        }
    }
}
