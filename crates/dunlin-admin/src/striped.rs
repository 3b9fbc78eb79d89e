//! Metrics that every call updates. Each thread writes to its own stripe, and a scrape sums the stripes.
//!
//! In the `metrics-exporter-prometheus` recorder, all threads contend for the same counters, and histograms
//! store every sample. That cost 5% of a call's CPU time. The watcher also needs to read two
//! counters, which that recorder can only render. All other metrics still use it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use metrics::{
    Counter, CounterFn, Gauge, GaugeFn, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder,
    SharedString, Unit,
};
use metrics_exporter_prometheus::PrometheusRecorder;
use parking_lot::Mutex;

use crate::families::{Kind, write_head, write_sample};
use crate::limits::SECONDS;

/// The striped metrics. Their counters and gauges change only by integer amounts.
const NAMES: [(&str, Kind); 14] = [
    ("dunlin_api_requests_total", Kind::Counter),
    ("dunlin_api_seconds", Kind::Histogram),
    ("dunlin_call_seconds", Kind::Histogram),
    ("dunlin_call_wait_seconds", Kind::Histogram),
    ("dunlin_calls_running", Kind::Gauge),
    ("dunlin_calls_total", Kind::Counter),
    ("dunlin_http_service_calls_total", Kind::Counter),
    ("dunlin_http_service_running", Kind::Gauge),
    ("dunlin_http_service_seconds", Kind::Histogram),
    ("dunlin_room_sync_seconds", Kind::Histogram),
    ("dunlin_room_tick_seconds", Kind::Histogram),
    ("dunlin_room_turn_seconds", Kind::Histogram),
    ("dunlin_script_process_failures_total", Kind::Counter),
    ("dunlin_script_process_replacements_total", Kind::Counter),
];

/// Threads beyond this number share their stripes.
const STRIPES: usize = 16;

/// Index of a stripe's total: a counter's or gauge's value, or a histogram's sum in microseconds. The bucket
/// counts precede it.
const TOTAL: usize = SECONDS.len() + 1;

/// One thread's values, on their own cache lines.
#[derive(Default)]
#[repr(align(64))]
struct Stripe([AtomicU64; TOTAL + 1]);

/// One metric with one set of labels.
#[derive(Default)]
struct Series([Stripe; STRIPES]);

impl Series {
    fn add(&self, index: usize, step: u64) {
        static THREADS: AtomicUsize = AtomicUsize::new(0);
        thread_local!(static STRIPE: usize = THREADS.fetch_add(1, Ordering::Relaxed) % STRIPES);
        let stripe = self.0.get(STRIPE.with(|stripe| *stripe));
        if let Some(number) = stripe.and_then(|stripe| stripe.0.get(index)) {
            number.fetch_add(step, Ordering::Relaxed);
        }
    }

    fn sum(&self, index: usize) -> u64 {
        let numbers = self.0.iter().filter_map(|stripe| stripe.0.get(index));
        numbers.fold(0, |sum, number| sum.wrapping_add(number.load(Ordering::Relaxed)))
    }

    fn write(&self, text: &mut String, key: &Key, kind: Kind) {
        let mut write = |suffix: &str, bound: Option<&str>, value: f64| {
            let labels = key.labels().map(|label| (label.key(), label.value()));
            let labels = labels.chain(bound.map(|bound| ("le", bound)));
            write_sample(text, &[key.name(), suffix].concat(), labels, value);
        };

        match kind {
            // A gauge's sum can include a decrement but miss the preceding increment from another thread.
            Kind::Counter | Kind::Gauge => write("", None, self.sum(TOTAL).cast_signed().max(0) as f64),
            Kind::Histogram => {
                let mut count = 0;
                let bounds = SECONDS.iter().map(f64::to_string).chain(["+Inf".to_owned()]);
                for (index, bound) in bounds.enumerate() {
                    count += self.sum(index);
                    write("_bucket", Some(&bound), count as f64);
                }
                write("_sum", None, self.sum(TOTAL) as f64 / 1e6);
                write("_count", None, count as f64);
            }
        }
    }
}

impl CounterFn for Series {
    fn increment(&self, step: u64) {
        self.add(TOTAL, step);
    }

    fn absolute(&self, value: u64) {
        self.add(TOTAL, value.saturating_sub(self.sum(TOTAL)));
    }
}

impl GaugeFn for Series {
    fn increment(&self, step: f64) {
        self.add(TOTAL, (step as i64).cast_unsigned());
    }

    fn decrement(&self, step: f64) {
        GaugeFn::increment(self, -step);
    }

    fn set(&self, value: f64) {
        self.add(TOTAL, (value as i64).cast_unsigned().wrapping_sub(self.sum(TOTAL)));
    }
}

impl HistogramFn for Series {
    fn record(&self, seconds: f64) {
        self.add(SECONDS.iter().take_while(|bound| **bound < seconds).count(), 1);
        self.add(TOTAL, (seconds * 1e6 + 0.5) as u64);
    }
}

/// All series of these metrics. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Striped(Arc<Mutex<BTreeMap<Key, Arc<Series>>>>);

impl Striped {
    /// Returns `None` if the metric is not striped.
    fn series(&self, key: &Key) -> Option<Arc<Series>> {
        let is_striped = NAMES.iter().any(|(name, _)| *name == key.name());
        if is_striped { Some(self.0.lock().entry(key.clone()).or_default().clone()) } else { None }
    }

    /// Returns a counter's values, by the value of its only label.
    pub(crate) fn totals(&self, name: &str, label: &str) -> Vec<(String, u64)> {
        let all = self.0.lock();
        let family = all.iter().filter(|(key, _)| key.name() == name);
        let totals = family.filter_map(|(key, series)| {
            let value = key.labels().find(|own| own.key() == label)?.value();
            Some((value.to_owned(), series.sum(TOTAL)))
        });
        totals.collect()
    }

    /// Appends the metrics in the Prometheus text format.
    pub(crate) fn write(&self, text: &mut String) {
        let all = self.0.lock().clone();
        for (name, kind) in NAMES {
            let mut family = all.iter().filter(|(key, _)| key.name() == name).peekable();
            if family.peek().is_some() {
                write_head(text, name, kind);
                for (key, series) in family {
                    series.write(text, key, kind);
                }
                text.push('\n');
            }
        }
    }
}

/// The process-wide recorder.
pub(crate) struct StripedRecorder {
    pub(crate) striped: Striped,
    pub(crate) others: PrometheusRecorder,
}

impl Recorder for StripedRecorder {
    fn describe_counter(&self, name: KeyName, unit: Option<Unit>, text: SharedString) {
        self.others.describe_counter(name, unit, text);
    }

    fn describe_gauge(&self, name: KeyName, unit: Option<Unit>, text: SharedString) {
        self.others.describe_gauge(name, unit, text);
    }

    fn describe_histogram(&self, name: KeyName, unit: Option<Unit>, text: SharedString) {
        self.others.describe_histogram(name, unit, text);
    }

    fn register_counter(&self, key: &Key, metadata: &Metadata<'_>) -> Counter {
        self.striped
            .series(key)
            .map_or_else(|| self.others.register_counter(key, metadata), |series| Counter::from_arc(series))
    }

    fn register_gauge(&self, key: &Key, metadata: &Metadata<'_>) -> Gauge {
        self.striped
            .series(key)
            .map_or_else(|| self.others.register_gauge(key, metadata), |series| Gauge::from_arc(series))
    }

    fn register_histogram(&self, key: &Key, metadata: &Metadata<'_>) -> Histogram {
        self.striped.series(key).map_or_else(
            || self.others.register_histogram(key, metadata),
            |series| Histogram::from_arc(series),
        )
    }
}

#[cfg(test)]
mod tests {
    use metrics::{counter, describe_gauge, gauge, histogram, with_local_recorder};
    use metrics_exporter_prometheus::PrometheusBuilder;

    use super::*;
    use crate::descriptions::description;

    /// Updates each kind of metric from more threads than there are stripes.
    fn record(recorder: &(dyn Recorder + Sync)) {
        let change = |number: u32| {
            let labels = [("node", "a\"b"), ("route", if number.is_multiple_of(2) { "A.b" } else { "A.c" })];
            NAMES.iter().for_each(|(name, _)| describe_gauge!(*name, description(name).unwrap()));
            counter!("dunlin_calls_total", &labels).increment(number.into());
            let running = gauge!("dunlin_calls_running", &labels);
            if number < 30 {
                running.increment(1.0);
            } else {
                running.decrement(1.0);
            }
            // These values sum exactly, and some fall on bucket boundaries.
            histogram!("dunlin_call_seconds", &labels).record(f64::from(number * number) / 64.0);
        };
        for number in 0..40 {
            std::thread::scope(|scope| {
                drop(scope.spawn(|| with_local_recorder(recorder, || change(number))));
            });
        }
    }

    #[test]
    fn the_text_has_the_lines_that_the_exporter_would_write() {
        let exporter = || PrometheusBuilder::new().set_buckets(&SECONDS).unwrap().build_recorder();
        let (theirs, ours) =
            (exporter(), StripedRecorder { striped: Striped::default(), others: exporter() });
        record(&theirs);
        record(&ours);
        let mut text = String::new();
        ours.striped.write(&mut text);
        let lines = |text: &str| text.lines().map(str::to_owned).collect::<std::collections::BTreeSet<_>>();
        assert_eq!(lines(&text), lines(&theirs.handle().render()));
        assert!(text.contains("route=\"A.c\",le=\"+Inf\"} 20\n"), "{text}");
        assert_eq!(ours.others.handle().render(), "");
    }
}
