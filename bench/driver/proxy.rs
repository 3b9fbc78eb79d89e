//! nginx as a reverse proxy of a web application, under the load of wrk: the same requests as those of a
//! gate.

use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use serde::Deserialize;
use serde_json::json;

use super::nginx;
use super::programs::{Programs, run_load};
use super::results::Reading;

/// Timeout for a run, in addition to its duration.
const LIMIT: Duration = Duration::from_secs(10);

/// Results of wrk, see `call.lua`.
#[derive(Debug, Deserialize)]
struct Load {
    ops: f64,
    seconds: f64,
    p50_us: f64,
    p99_us: f64,
    lost: f64,
}

/// Installs Debian's nginx and wrk, unless they are there.
pub(crate) fn install() -> Result<()> {
    nginx::install()?;
    nginx::install_package("wrk")
}

/// Measures nginx before an application, with as many connections as the load of a gate.
pub(crate) fn measure(programs: &Programs, application: SocketAddr, connections: u32) -> Result<Reading> {
    let nginx = nginx::start_proxy(programs, application)?;
    let load = |seconds: u32| {
        let mut wrk = programs.command("wrk".as_ref());
        wrk.args(["-t", "1", "-c", &connections.to_string(), "-d", &format!("{seconds}s")]);
        wrk.args(["-s", "bench/peers/wrk/call.lua", &format!("http://{}/echo", nginx.addr)]);
        let output = run_load(wrk, LIMIT)?;
        let line = output.lines().last().unwrap_or_default();
        serde_json::from_str::<Load>(line).with_context(|| format!("wrk printed {output:?}"))
    };

    // The first second warms up.
    load(1)?;

    let before_ns = processor_time_ns(nginx.pid())?;
    let Load { ops, seconds, p50_us, p99_us, lost } = load(2)?;
    let used_us = (processor_time_ns(nginx.pid())? - before_ns) / 1e3;

    let report = json!({
        "server_cpu_us_per_op": used_us / ops,
        "rate": ops / seconds,
        "p50_us": p50_us,
        "p99_us": p99_us,
        "lost": lost,
    });
    Ok(serde_json::from_value(report)?)
}

/// Processor time of a process with one thread.
fn processor_time_ns(pid: u32) -> Result<f64> {
    let path = format!("/proc/{pid}/schedstat");
    let text = fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?;
    let first = text.split_whitespace().next().and_then(|number| number.parse().ok());
    first.with_context(|| format!("{path} has no processor time"))
}
