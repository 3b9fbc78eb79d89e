//! Keeps commands that use a copy of a cluster's database away from the original cluster's nodes.
//!
//! A dump or branch lists those nodes until a node starts on it. It also copies every ID, so only a fresh
//! write tells it from the original.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use dunlin::internal::Operator;
use dunlin::{NodeTable, TlsConfig};
use dunlin_files::chain;
use dunlin_registry::{Registry, RegistryExt as _};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;

use super::members::read_nodes;
use super::rooms::url;

/// How long the probe key outlives a command that is killed.
const PROBE_TTL: Duration = Duration::from_secs(60);

/// Fails if the listed nodes use another registry. If that can't be determined, the command warns and
/// proceeds, because operators need it during outages.
pub(super) async fn reject_copy(
    registry: &impl Registry,
    tls: Option<&TlsConfig>,
    timeout: Duration,
) -> Result<()> {
    let (nodes, _) = read_nodes(registry, false).await.context("cannot list the nodes")?;
    let operator = Operator::new(tls, timeout.min(PROBE_TTL / 2)).context("cannot set up TLS")?;
    match is_copy(registry, &nodes, &operator).await {
        Ok(true) => bail!(
            "the nodes that this database lists use another one, so it is probably a dump or branch; \
             check `store.postgres_url`, or start a node on the copy first"
        ),
        Ok(false) => {}
        Err(error) => tracing::warn!(error = chain(&*error), "cannot check whether the database is a copy"),
    }
    Ok(())
}

async fn is_copy(registry: &impl Registry, nodes: &NodeTable, operator: &Operator) -> Result<bool> {
    if nodes.is_empty() {
        return Ok(false);
    }
    let lease = registry.grant_lease(PROBE_TTL).await?;
    let key = format!("operator-probes/{lease}");
    registry.put(key.clone(), "", lease).await?;
    let requests: FuturesUnordered<_> =
        nodes.iter().map(|node| operator.has_registry_key(url(nodes, node), &key)).collect();
    // The first response decides, so that a frozen node doesn't delay the command.
    let has_key = requests.filter_map(|response| std::future::ready(response.ok())).next().await;
    registry.revoke_lease(lease).await.ok();
    Ok(!has_key.context("the listed nodes are unreachable")?)
}

#[cfg(test)]
mod tests {
    use dunlin::{App, ClusterConfig};
    use dunlin_registry::nodes::key_of;
    use dunlin_registry::{Consistency, MemoryRegistry};

    use super::*;

    #[tokio::test]
    async fn a_copy_that_lists_a_running_node_is_rejected_and_the_original_is_not() {
        let (original, copy, timeout) =
            (MemoryRegistry::new(), MemoryRegistry::new(), Duration::from_secs(30));
        let mut config = ClusterConfig::new("one", "127.0.0.1:0").registry(original.clone());
        // A busy machine must not cost the node its lease.
        config.timing.lease_ttl = Duration::from_secs(60);
        let node = App::for_tests().cluster(config).listen("127.0.0.1:0").start().await.unwrap();
        let key = key_of(node.record().unwrap().id);
        let record = original.get(key, Consistency::Linearizable).await.unwrap().unwrap();
        copy.put(record.key, record.value, 0).await.unwrap();

        reject_copy(&original, None, timeout).await.unwrap();
        let error = reject_copy(&copy, None, timeout).await.unwrap_err();
        assert!(error.to_string().contains("a dump or branch"), "{error}");

        // Without a response, the copy must not pass for the original.
        node.stop().await;
        let (nodes, _) = read_nodes(&copy, false).await.unwrap();
        let operator = Operator::new(None, Duration::from_millis(200)).unwrap();
        let error = is_copy(&copy, &nodes, &operator).await.unwrap_err();
        assert!(error.to_string().contains("unreachable"), "{error}");
        assert!(!is_copy(&MemoryRegistry::new(), &NodeTable::default(), &operator).await.unwrap());
    }
}
