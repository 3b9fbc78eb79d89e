//! Nodes of a cluster, all in this process.

use std::time::Instant;

use anyhow::Result;
use dunlin::{App, Error, Raw, TestCluster};

use super::Cost;

/// Time until a new node is connected to all others.
pub(super) async fn join(size: usize) -> Result<Cost> {
    let mut cluster = TestCluster::new();
    for number in 1..size {
        cluster.start(&format!("node-{number}"), app()).await?;
    }
    let begin = Instant::now();
    cluster.start("last", app()).await?;
    Ok(Cost::new(begin.elapsed(), 1))
}

fn app() -> App {
    App::new().route("Scale.echo", |Raw(body): Raw| async move { Ok::<_, Error>(Raw(body)) })
}
