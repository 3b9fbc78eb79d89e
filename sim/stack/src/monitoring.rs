//! The operator's monitoring in a run with a trouble. It reports the metrics, and the readiness, for
//! which `packaging/prometheus/alerts.yaml` has an alert. The durations of those alerts are left out.

use std::sync::Arc;

use metrics::{
    Counter, CounterFn, Gauge, GaugeFn, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder,
    SharedString, Unit,
};

use crate::bug::Bug;
use crate::node::SimulatedNode;
use crate::observation::Observation;
use crate::trace;

/// Histograms in which a value of more than a second is an alarm.
const SLOW: [&str; 3] = ["dunlin_call_seconds", "dunlin_call_wait_seconds", "dunlin_store_seconds"];

/// Installs the recorder of all nodes.
pub(crate) fn begin() {
    metrics::set_global_recorder(Alerts).expect("a process has one run");
}

/// Reads what the admin port of a node would show.
pub(crate) fn scrape(node: &mut SimulatedNode) {
    let Some(serving) = node.serving() else { return };
    if serving.check_state().is_err() {
        raise("dunlin_ready");
    }
    if serving.unfit_reason().is_some() {
        raise("dunlin_unfit");
    }
    let stats = serving.stats();
    let rejected = stats.timeouts + stats.overloads + stats.calls_expired;
    if rejected > std::mem::replace(&mut node.rejected_at_scrape, rejected) {
        raise("dunlin_timeouts_total, dunlin_overloads_total or dunlin_calls_expired_total");
    }
}

fn raise(name: &'static str) {
    if !Bug::AlarmsLost.is_planted() {
        trace::observe(Observation::Alarm(name));
    }
}

struct Alerts;

impl Recorder for Alerts {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        const SAVES: &str = "dunlin_room_saves_total";
        let counts_errors = key.name() == SAVES && key.labels().any(|label| label.value() == "error");
        if counts_errors { Counter::from_arc(Arc::new(Watched(SAVES))) } else { Counter::noop() }
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        const UP: &str = "dunlin_channel_store_up";
        if key.name() == UP { Gauge::from_arc(Arc::new(Watched(UP))) } else { Gauge::noop() }
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        let name = SLOW.into_iter().find(|name| *name == key.name());
        name.map_or_else(Histogram::noop, |name| Histogram::from_arc(Arc::new(Watched(name))))
    }
}

/// A metric with an alert: a counter that grows, a gauge that is 0, or a histogram with a value above 1.
struct Watched(&'static str);

impl CounterFn for Watched {
    fn increment(&self, _: u64) {
        raise(self.0);
    }

    fn absolute(&self, _: u64) {}
}

impl GaugeFn for Watched {
    fn increment(&self, _: f64) {}

    fn decrement(&self, _: f64) {}

    fn set(&self, value: f64) {
        if value == 0.0 {
            raise(self.0);
        }
    }
}

impl HistogramFn for Watched {
    fn record(&self, seconds: f64) {
        if seconds > 1.0 {
            raise(self.0);
        }
    }
}
