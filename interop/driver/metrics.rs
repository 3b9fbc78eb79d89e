//! `cargo xtask interop metrics`: a node's metrics, parsed by Prometheus's own parser.
//!
//! The node is the chat example. The parser is `interop/go-metrics`, which also checks that the metrics of a
//! served call exist.

use std::io::{Write as _, stderr};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::http::Client;
use crate::lab::{Process, Program, build, build_go, free_addrs, log_file, output, root};

/// Time in which the node must be ready.
const READY_TIME: Duration = Duration::from_secs(30);

/// Timeout for a call.
const CALL_TIME: Duration = Duration::from_secs(30);

/// Arguments of `interop metrics`.
#[derive(Debug, clap::Args)]
pub(crate) struct MetricsArgs {
    /// Succeed if the parser cannot be built here (no Go, no module proxy).
    #[arg(long)]
    allow_missing: bool,
}

/// Serves a call, and parses the metrics.
///
/// # Errors
///
/// When the metrics are malformed, or one is missing.
pub(crate) fn run(args: &MetricsArgs) -> Result<()> {
    let parser = match build_go(&root()?.join("interop/go-metrics"), "read-metrics", ".") {
        Ok(parser) => parser,
        Err(error) if args.allow_missing => {
            writeln!(stderr(), "NOT RUN: {error:#}")?;
            return Ok(());
        }
        Err(error) => return Err(error),
    };
    let program = build(Program::new("chat-example", "chat-example"))?;
    let [clients, admin] = free_addrs()?;
    let mut serve = Command::new(&program);
    serve.args(["serve", "--set", &format!("clients.listen={clients}")]);
    serve.args(["--set", &format!("admin.listen={admin}")]);
    let mut node = Process::start("the node", serve, &log_file("interop-metrics")?)?;
    let client = Client::new(admin);
    node.wait_ready("become ready", READY_TIME, || {
        client.request("GET", "/readyz", "").ok().filter(|response| response.status == 200)
    })?;

    let mut call = Command::new(build(Program::new("dunlin-cli", "dunlin"))?);
    let join = r#"{"room":"pond","name":"ann"}"#;
    call.args(["client", &format!("ws://{clients}"), "request", "Chat.join", join]);
    output(call, CALL_TIME).context("the node did not serve a call")?;

    let metrics = client.request("GET", "/metrics", "")?;
    ensure!(metrics.status == 200, "GET /metrics: status {}", metrics.status);
    let mut parser = Command::new(parser).stdin(Stdio::piped()).spawn().context("cannot start the parser")?;
    parser.stdin.take().context("the parser has no standard input")?.write_all(&metrics.body)?;
    ensure!(parser.wait()?.success(), "Prometheus's parser rejects the metrics");
    Ok(())
}
