//! Asks a node through the registry whether it is alive, and removes it if it does not respond.
//!
//! Closed links prove nothing, because a proxy or firewall can close a running node's links. But only a
//! running node can delete the question's key.

use std::time::Duration;

use bytes::Bytes;
use dunlin_files::chain;
use dunlin_ids::NodeId;
use tokio::time::sleep;

use super::removal::note;
use super::stop::wait_for;
use super::table::key_of;
use crate::error::RegistryError;
use crate::registry::{Consistency, Registry, RegistryExt as _};
use crate::store::{Compare, Compared, KeyRange, Put, Relation, Txn, TxnStep};

/// Delay before a node restarts the watch on its key after a failure. Well below the response deadline.
const PAUSE: Duration = Duration::from_millis(100);

/// A pending liveness probe for a node with the [`RESPONDS`](super::features::RESPONDS) feature.
#[derive(Debug, Clone, Copy)]
pub struct Question {
    node: NodeId,
    /// The lease of the question's key, which no other question shares.
    lease: u64,
}

impl Question {
    /// Asks a node. The question expires after `ttl`. Returns `None` if another node is already asking.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, the node may be asked, but it is not removed.
    pub async fn ask(
        registry: &impl Registry,
        node: NodeId,
        ttl: Duration,
    ) -> Result<Option<Self>, RegistryError> {
        let lease = registry.grant_lease(ttl).await?;
        let compares = vec![compare(question_key(node), Relation::Equal, Compared::CreateRevision(0))];
        let put = TxnStep::Put(Put { key: question_key(node).into(), value: Bytes::new(), lease });
        let asked = registry.txn(Txn { compares, then: vec![put.into()], otherwise: Vec::new() }).await?;
        Ok(if asked.has_held { Some(Self { node, lease }) } else { None })
    }

    /// Whether a node has a record and no pending question. If so, removing it requires a new question.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn spares(registry: &impl Registry, node: NodeId) -> Result<bool, RegistryError> {
        // The order of these reads matters, because a removal deletes both keys.
        let is_asked = registry.get(question_key(node), Consistency::Linearizable).await?.is_some();
        Ok(!is_asked && registry.get(key_of(node), Consistency::Linearizable).await?.is_some())
    }

    /// Deletes the node's record, unless the node has responded or `asker` has lost its own record.
    /// Returns whether it was deleted. The node learns who removed it when it returns.
    ///
    /// # Errors
    ///
    /// [`RegistryError`].
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, the record may or may not be deleted.
    pub async fn remove_node(self, registry: &impl Registry, asker: NodeId) -> Result<bool, RegistryError> {
        let exists = |node| compare(key_of(node), Relation::Greater, Compared::CreateRevision(0));
        let is_open = compare(question_key(self.node), Relation::Equal, Compared::Lease(self.lease));
        let delete = |key: String| TxnStep::Delete(KeyRange::key(key)).into();
        let note = TxnStep::Put(note(registry, self.node, asker).await?).into();
        let txn = Txn {
            compares: vec![is_open, exists(asker), exists(self.node)],
            then: vec![delete(question_key(self.node)), delete(key_of(self.node)), note],
            otherwise: Vec::new(),
        };
        Ok(registry.txn(txn).await?.has_held)
    }
}

/// Responds to all questions to a node, and calls `on_asked` after each: the response may have been too late.
pub(super) async fn respond(registry: &impl Registry, node: NodeId, on_asked: impl Fn()) {
    let key = question_key(node);
    loop {
        let responding = async {
            wait_for(registry, &key).await?;
            registry.delete(KeyRange::key(key.clone())).await
        };
        match responding.await {
            Ok(_) => on_asked(),
            Err(error) => {
                tracing::debug!(
                    error = chain(&error),
                    "cannot watch the registry for queries to this node; retrying"
                );
                sleep(PAUSE).await;
            }
        }
    }
}

fn compare(key: String, relation: Relation, compared: Compared) -> Compare {
    Compare { key: key.into(), relation: relation.into(), compared: Some(compared) }
}

fn question_key(node: NodeId) -> String {
    format!("asked/{node}")
}

#[cfg(test)]
mod tests {
    use super::super::{Announced, NodeRecord, Nodes, removed_early};
    use super::*;
    use crate::memory::MemoryRegistry;

    const TTL: Duration = Duration::from_secs(5);
    const ASKER: NodeId = NodeId(1);
    const ASKED: NodeId = NodeId(2);

    async fn announce(registry: &MemoryRegistry, id: NodeId) -> Announced {
        let features = vec![crate::nodes::features::RESPONDS.to_owned()];
        let record = NodeRecord { id: id.0, features, ..NodeRecord::default() };
        Announced::announce(registry.clone(), record, TTL).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_node_that_does_not_respond_is_removed_and_only_by_a_listed_one() {
        let registry = MemoryRegistry::new();
        let (_asker, asked) = (announce(&registry, ASKER).await, announce(&registry, ASKED).await);
        let question = Question::ask(&registry, ASKED, TTL).await.unwrap().unwrap();
        sleep(PAUSE).await;
        assert_eq!(question.remove_node(&registry, ASKER).await, Ok(false));

        drop(asked);
        let later = Question::ask(&registry, ASKED, TTL).await.unwrap().unwrap();
        assert!(Question::ask(&registry, ASKED, TTL).await.unwrap().is_none());
        sleep(PAUSE).await;
        assert_eq!(question.remove_node(&registry, ASKER).await, Ok(false), "that question was answered");
        assert_eq!(later.remove_node(&registry, NodeId(3)).await, Ok(false));
        assert_eq!(later.remove_node(&registry, ASKER).await, Ok(true));
        assert!(Nodes::read(&registry, Consistency::Linearizable).await.unwrap().get(ASKED).is_none());

        assert_eq!(removed_early(&registry).await.unwrap()[0].node_id(), ASKED);
        sleep(2 * TTL).await;
        let _heir_of_its_number = announce(&registry, NodeId(3)).await;
        assert_eq!(removed_early(&registry).await.unwrap(), [], "its lease has ended");
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_responds_too_late_notes_its_absence_and_returns_with_its_number() {
        let registry = MemoryRegistry::new();
        let (_asker, asked) = (announce(&registry, ASKER).await, announce(&registry, ASKED).await);
        let number = asked.record().number;
        sleep(PAUSE).await;
        let question = Question::ask(&registry, ASKED, TTL).await.unwrap().unwrap();
        assert_eq!(question.remove_node(&registry, ASKER).await, Ok(true));
        sleep(PAUSE).await;
        let table = Nodes::read(&registry, Consistency::Linearizable).await.unwrap();
        assert_eq!(table.get(ASKED).map(|record| record.number), Some(number));
        assert!(asked.absences().borrow().is_some());
    }
}
