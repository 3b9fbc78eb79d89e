//! Singleton services, which only one node in a cluster may run. A node claims each with a registry lock
//! before it registers, and holds the lock until it stops.
//!
//! Invariant: no node announces such a service while another node holds its lock. A node that cannot reach
//! the registry for longer than a lease loses the lock. It continues to serve and claims the service again;
//! if another node has claimed it by then, both log that.

use std::sync::Arc;

use dunlin_registry::{Held, Lock, Registry, RegistryError};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::config::ClusterConfig;
use crate::error::StartError;
use crate::limits::STOP_TIMEOUT;
use crate::retry::retry;

/// Claims services, and holds the claims until the node stops.
pub(crate) async fn claim(
    config: &ClusterConfig,
    registry: &Arc<dyn Registry>,
    services: Vec<String>,
    stop: &CancellationToken,
    tasks: &TaskTracker,
) -> Result<(), StartError> {
    for service in services {
        let claim = Claim::new(config, registry, service).await?;
        tasks.spawn(claim.keep(stop.clone()));
    }
    Ok(())
}

/// This node's claim on a singleton service.
#[derive(Debug)]
struct Claim {
    service: String,
    node: String,
    lock: Lock,
    held: Held,
}

impl Claim {
    /// Claims a service. If its previous holder has just crashed, waits for that node's lease to expire.
    async fn new(
        config: &ClusterConfig,
        registry: &Arc<dyn Registry>,
        service: String,
    ) -> Result<Self, StartError> {
        let ttl = config.timing.lease_ttl;
        let node = config.name.clone();
        let lock = Lock::new(registry.clone(), format!("sole/{service}"), ttl);
        // Voters that start together have no leader at first. Only this first request waits for one.
        let holder = timeout(config.timing.join_timeout, holder(&lock)).await;
        holder.unwrap_or(Err(RegistryError::NoLeader))?;
        match timeout(2 * ttl, campaign(&lock, &node)).await {
            Ok(held) => Ok(Self { held: held?, service, node, lock }),
            Err(_) => {
                let holder = lock.holder().await?.unwrap_or_default();
                Err(StartError::ServiceTaken { service, node: String::from_utf8_lossy(&holder).into_owned() })
            }
        }
    }

    /// Holds the claim until the node stops.
    async fn keep(mut self, stop: CancellationToken) {
        while stop.run_until_cancelled(self.held.lost()).await.is_some() {
            let service = &*self.service;
            let node = &*self.node;
            tracing::warn!(
                service,
                "lost the claim on this service because the registry was unreachable; claiming it again"
            );

            let claiming = async {
                let holder = holder(&self.lock).await?;
                if let Some(other) = holder.filter(|holder| &**holder != node.as_bytes()) {
                    let other = String::from_utf8_lossy(&other);
                    tracing::error!(service, %other, "another node has claimed this service; stop one of the two");
                }
                campaign(&self.lock, node).await
            };
            match stop.run_until_cancelled(claiming).await {
                Some(Ok(held)) => self.held = held,
                Some(Err(error)) => {
                    tracing::error!(service, %error, "cannot claim this service");
                    return;
                }
                None => return,
            }
        }

        // Without a quorum the claim ends with its lease.
        timeout(STOP_TIMEOUT, self.held.release()).await.ok();
    }
}

async fn holder(lock: &Lock) -> Result<Option<bytes::Bytes>, RegistryError> {
    retry(|| lock.holder(), RegistryError::is_retryable).await
}

async fn campaign(lock: &Lock, node: &str) -> Result<Held, RegistryError> {
    retry(|| lock.campaign(node.to_owned()), RegistryError::is_retryable).await
}
