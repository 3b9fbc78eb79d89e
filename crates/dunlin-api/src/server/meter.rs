//! Metrics for API requests.

use std::time::Duration;

use hyper::StatusCode;
use metrics::{Counter, Histogram, counter, histogram};
use parking_lot::RwLock;

/// Counts one key's requests. It caches the metric handles for each method and status seen, because a lookup
/// by labels costs as much as parsing a request.
#[derive(Default)]
pub(crate) struct Meter(RwLock<Vec<Series>>);

struct Series {
    labels: (&'static str, StatusCode),
    requests: Counter,
    seconds: Histogram,
}

impl Meter {
    /// Records a request made with the named key.
    pub(crate) fn record(&self, key: &str, method: &'static str, status: StatusCode, time: Duration) {
        let is_meant = |series: &&Series| series.labels == (method, status);
        let record = |series: &Series| {
            series.requests.increment(1);
            series.seconds.record(time);
        };

        if let Some(series) = self.0.read().iter().find(is_meant) {
            record(series);
            return;
        }

        let key = key.to_owned();
        let code = status.as_str().to_owned();
        let series = Series {
            labels: (method, status),
            requests: counter!("dunlin_api_requests_total", "key" => key, "method" => method, "status" => code),
            seconds: histogram!("dunlin_api_seconds", "method" => method),
        };
        record(&series);
        // Another thread may have added the same series. The first one wins.
        self.0.write().push(series);
    }
}
