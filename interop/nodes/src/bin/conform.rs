//! Runs the conformance tests against a cluster once per input line: `conform http://127.0.0.1:2379 ...`.
//! Used by `cargo xtask interop registry`.
//!
//! Each result is a line of JSON, with a `why` field if the test failed, and `{"done": true}` ends a round.
//! The clients and one watch persist across rounds, so member crashes between rounds are tested too.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use dunlin_etcd::EtcdRegistry;
use dunlin_files::chain;
use dunlin_registry::conformance;
use dunlin_registry::store::KeyRange;
use dunlin_registry::{Consistency, Registry as _, RegistryExt as _, Watch};
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::time::{sleep, timeout};

/// How long to wait for a cluster to respond, or for a watch to report a put.
const PATIENCE: Duration = Duration::from_secs(30);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let urls: Vec<String> = std::env::args().skip(1).collect();
    let client = || EtcdRegistry::new(urls.iter().map(String::as_str));
    let (one, other) = (client()?, client()?);
    until_it_responds(&one).await?;
    let mut watch = other.watch(KeyRange::key("conform"), 0).await?;

    let (mut rounds, mut out) = (BufReader::new(tokio::io::stdin()).lines(), tokio::io::stdout());
    while rounds.next_line().await?.is_some() {
        // Proposals are lost when a leader crashes, so wait for a new leader first.
        until_it_responds(&one).await?;
        until_it_responds(&other).await?;

        let findings = conformance::run(Arc::new(one.clone()), Arc::new(other.clone())).await;
        let mut lines: Vec<_> = findings
            .into_iter()
            .map(|finding| json!({"claim": finding.claim, "why": finding.violation.map(|why| chain(&why))}))
            .collect();

        let held = goes_on(&one, &mut watch).await;
        let why = held.err().map(|error| chain(&*error));
        lines.push(json!({"claim": "watches/one that was there before goes on", "why": why}));
        lines.push(json!({"done": true}));

        for line in lines {
            out.write_all(format!("{line}\n").as_bytes()).await?;
        }
        out.flush().await?;
    }
    Ok(())
}

async fn until_it_responds(registry: &EtcdRegistry) -> Result<(), Box<dyn Error>> {
    let responding = async {
        while registry.get("conform", Consistency::Linearizable).await.is_err() {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(PATIENCE, responding).await.map_err(|_| "the cluster does not answer".into())
}

/// Checks that the watch from a previous round reports the next put and nothing else.
async fn goes_on(registry: &EtcdRegistry, watch: &mut Watch) -> Result<(), Box<dyn Error>> {
    let revision = registry.put("conform", "", 0).await?;
    let event = timeout(PATIENCE, watch.next()).await??;
    if event.revision() == revision {
        return Ok(());
    }
    Err(format!("it gives revision {} after a put at {revision}", event.revision()).into())
}
