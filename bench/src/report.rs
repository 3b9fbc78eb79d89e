//! The report of a load: one JSON line.

use std::io::Write;
use std::time::Duration;

use anyhow::Context;
use hdrhistogram::Histogram;
use serde::Serialize;

/// Results of a run. Figures that the load does not have are omitted.
#[derive(Debug, Default, Serialize)]
pub struct Report {
    /// Open connections during the measurement, or connections that a wave of requests opened.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connections: Option<usize>,
    /// Connections that could not be opened, or were lost.
    pub failed: usize,
    /// Counted operations: responses, deliveries or connections.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ops: Option<u64>,
    /// Duration of the counted operations.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seconds: Option<f64>,
    /// Processor time of the server for each operation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server_cpu_us_per_op: Option<f64>,
    /// Processor time of the first process for each operation, if the server is a gate with backends.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gate_cpu_us_per_op: Option<f64>,
    /// Processor time of the other processes for each operation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backend_cpu_us_per_op: Option<f64>,
    /// Processor time of the client for each operation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_cpu_us_per_op: Option<f64>,
    /// Processor time of both sides for each operation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu_us_per_op: Option<f64>,
    /// Payload per second, in millions of bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mb_per_s: Option<f64>,
    /// Peak resident bytes of both sides, above their memory before.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peak_bytes: Option<u64>,
    /// Time from the first request of a wave to its last response, or duration of a snapshot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub total_ms: Option<f64>,
    /// Operations per second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<f64>,
    /// Median time of an operation, or of a whole round of a broadcast.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p50_us: Option<f64>,
    /// 99th percentile of that time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p99_us: Option<f64>,
    /// The longest time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_us: Option<f64>,
    /// Requests without a response, or missing deliveries.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost: Option<u64>,
    /// Responses with the body or id of another request, and deliveries out of order or twice.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wrong: Option<u64>,
    /// Error responses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refused: Option<u64>,
    /// Time from the signal to a backend until the first response of another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detect_ms: Option<f64>,
    /// Resident bytes of a connection after the handshake.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_per_conn_fresh: Option<f64>,
    /// Resident bytes of a connection after an echo of 16 KiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_per_conn_after16k: Option<f64>,
    /// Anonymous resident bytes of a client that is in one group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_per_member: Option<f64>,
    /// Resident bytes that remain for each closed connection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_per_closed: Option<f64>,
    /// Resident bytes of a channel with one member, without the connection and the session.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_per_channel: Option<f64>,
    /// Resident KiB after each round of churn, to distinguish a leak from a heap that reaches its size.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rss_kib_by_round: Vec<u64>,
    /// The largest load that a server held.
    #[serde(flatten)]
    pub capacity: Option<Capacity>,
}

/// A step of the search for a server's capacity.
#[derive(Debug, Default, Clone, Copy, Serialize)]
pub struct Capacity {
    /// 0 if the server didn't hold the first load.
    pub players: usize,
    /// The share of a core that the server used.
    pub server_share: f64,
    /// The resident memory of the server and its child processes.
    pub server_bytes: u64,
    /// The share of a core that the load generator used.
    pub load_share: f64,
    /// The 99th percentile of how late the load generator sent its inputs.
    pub load_lag_us: f64,
    /// 1 if the load generator was the limit, otherwise 0.
    pub load_limited: usize,
}

impl Report {
    /// Sets the rate of `ops` operations, and the server's processor time for each.
    pub fn set_server_cost(&mut self, ops: u64, elapsed: Duration, cpu_ns: u64) {
        self.server_cpu_us_per_op = self.set_rate(ops, elapsed, cpu_ns);
    }

    /// Sets the rate of `ops` operations, and the processor time of each process of the server for each, that of the gate first.
    pub fn set_server_costs(&mut self, ops: u64, elapsed: Duration, cpu_ns: &[u64]) {
        if let [gate, backends @ ..] = cpu_ns
            && !backends.is_empty()
        {
            self.gate_cpu_us_per_op = self.set_rate(ops, elapsed, *gate);
            self.backend_cpu_us_per_op = self.set_rate(ops, elapsed, backends.iter().sum());
        }
        self.set_server_cost(ops, elapsed, cpu_ns.iter().sum());
    }

    /// Sets the rate of `ops` operations, and the client's processor time for each.
    pub fn set_client_cost(&mut self, ops: u64, elapsed: Duration, cpu_ns: u64) {
        self.client_cpu_us_per_op = self.set_rate(ops, elapsed, cpu_ns);
    }

    /// Sets the rate of `ops` operations, and the processor time of the sender and the receiver for each.
    pub fn set_both_costs(&mut self, ops: u64, elapsed: Duration, [sender_ns, receiver_ns]: [u64; 2]) {
        self.client_cpu_us_per_op = self.set_rate(ops, elapsed, sender_ns);
        self.server_cpu_us_per_op = self.set_rate(ops, elapsed, receiver_ns);
        self.cpu_us_per_op = self.set_rate(ops, elapsed, sender_ns + receiver_ns);
    }

    /// Prints the report as a JSON line.
    ///
    /// # Errors
    ///
    /// When standard output is closed.
    pub fn print(&self) -> anyhow::Result<()> {
        writeln!(std::io::stdout(), "{}", serde_json::to_string(self)?)?;
        Ok(())
    }

    fn set_rate(&mut self, ops: u64, elapsed: Duration, cpu_ns: u64) -> Option<f64> {
        self.ops = Some(ops);
        self.seconds = Some(elapsed.as_secs_f64());
        if ops == 0 {
            return None;
        }
        self.rate = Some(float(ops) / elapsed.as_secs_f64().max(1e-9));
        Some(float(cpu_ns) / 1000.0 / float(ops))
    }

    /// Sets the median, the 99th percentile and the maximum from a histogram of nanoseconds.
    pub fn set_times(&mut self, times_ns: &Histogram<u64>) {
        if !times_ns.is_empty() {
            self.p50_us = Some(float(times_ns.value_at_quantile(0.5)) / 1000.0);
            self.p99_us = Some(float(times_ns.value_at_quantile(0.99)) / 1000.0);
            self.max_us = Some(float(times_ns.max()) / 1000.0);
        }
    }
}

/// Runs `run` with a timeout in seconds, and prints its report as a JSON line.
///
/// # Errors
///
/// When the run fails or times out.
///
/// # Cancel safety
///
/// Dropping the future drops the run; nothing is printed then.
pub async fn print_within(
    limit_s: u64,
    run: impl Future<Output = anyhow::Result<Report>>,
) -> anyhow::Result<()> {
    let report =
        tokio::time::timeout(Duration::from_secs(limit_s), run).await.context("the time is up")??;
    report.print()
}

/// An empty histogram of nanoseconds, up to a minute.
///
/// # Errors
///
/// Never with these bounds.
pub fn times() -> Result<Histogram<u64>, hdrhistogram::CreationError> {
    Histogram::new_with_bounds(1, 60_000_000_000, 3)
}

/// A count as a floating-point number, which is exact below 2^53.
#[must_use]
pub fn float(count: u64) -> f64 {
    count as f64
}

/// Growth from `before` to `after` for each of `count`, which may be negative.
#[must_use]
pub fn growth_per(before: u64, after: u64, count: u64) -> f64 {
    (float(after) - float(before)) / float(count.max(1))
}
