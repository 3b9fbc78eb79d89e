//! How the registry's commands get their sequence numbers, so that a retried command is applied only once.
//!
//! This relies only on rules that the store has had since its first version. With a new rule, the store would
//! skip commands that older voters apply from the same log, and the members would diverge.

use dunlin_rafthost::numbers::{Fate, NumberedError};
pub(crate) use dunlin_rafthost::numbers::{Numbered, Numbers};

use crate::error::RegistryError;
use crate::store::{Operation, StoreError, Txn};

/// A client's first command, which is a no-op in every version of the store.
pub(crate) fn begin_client() -> Operation {
    Operation::Txn(Txn::default())
}

/// Whether a command came from [`begin_client`].
pub(crate) fn begins_client(sequence: u64, operation: &Operation) -> bool {
    sequence == 1 && *operation == begin_client()
}

impl NumberedError for RegistryError {
    fn fate(&self) -> Fate {
        match self {
            Self::Store(StoreError::ClientForgotten { .. }) => Fate::Forgotten,
            Self::Store(StoreError::SequenceGap { last, .. }) => Fate::Gap { last: *last },
            Self::Store(_) => Fate::Applied,
            Self::Overloaded | Self::TooLarge { .. } => Fate::Unproposed,
            _ => Fate::Unknown,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use parking_lot::Mutex;
    use tokio::sync::Barrier;

    use super::*;
    use crate::limits::CLIENTS_MAX;
    use crate::store::{Answered, Command, KeyRange, Put, Store};

    /// A store that receives the commands of a handle and records their numbers.
    #[derive(Default)]
    struct TestRegistry {
        store: Mutex<Store>,
        last_id: AtomicU64,
        sent: Mutex<Vec<(u64, u64)>>,
        /// Errors to return for the next commands instead of applying them.
        failures: Mutex<Vec<RegistryError>>,
        /// Holds commands back until this many are waiting.
        together: Option<Barrier>,
    }

    impl TestRegistry {
        fn apply(&self, client: u64, sequence: u64, operation: Operation) -> Result<Answered, RegistryError> {
            let mut store = self.store.lock();
            let index = store.applied() + 1;
            let command = Command { client, sequence, operation: Some(operation), request: 0 };
            Ok(store.apply(index, &command)?)
        }

        fn others_write(&self) {
            for client in 0..CLIENTS_MAX as u64 {
                self.apply(1 << 40 | client, 1, put("other")).unwrap();
            }
        }

        fn value(&self) -> bytes::Bytes {
            self.store.lock().range(&KeyRange::key("key"), 1).entries[0].value.clone()
        }
    }

    impl Numbered for TestRegistry {
        type Command = Operation;
        type Output = Answered;
        type Error = RegistryError;

        async fn begin(&self) -> Result<u64, RegistryError> {
            let id = 1 + self.last_id.fetch_add(1, Ordering::Relaxed);
            self.apply(id, 1, begin_client()).map(|_| id)
        }

        async fn send(
            &self,
            client: u64,
            sequence: u64,
            operation: Operation,
        ) -> Result<Answered, RegistryError> {
            self.sent.lock().push((client, sequence));
            if let Some(together) = &self.together {
                together.wait().await;
            }
            if let Some(failure) = self.failures.lock().pop() {
                return Err(failure);
            }
            self.apply(client, sequence, operation)
        }
    }

    fn put(value: &str) -> Operation {
        Operation::Put(Put { key: "key".into(), value: value.to_owned().into(), lease: 0 })
    }

    #[tokio::test]
    async fn a_late_copy_of_a_command_is_not_applied_after_very_many_other_clients() {
        let (numbers, registry) = (Numbers::default(), TestRegistry::default());
        numbers.execute(&registry, put("old")).await.unwrap();
        let (client, sequence) = registry.sent.lock()[0];
        numbers.execute(&registry, put("new")).await.unwrap();
        registry.others_write();
        numbers.execute(&registry, put("newest")).await.unwrap();
        let late = registry.apply(client, sequence, put("old"));
        assert!(matches!(late, Err(RegistryError::Store(StoreError::ClientForgotten { .. }))), "{late:?}");
        assert_eq!(registry.value(), "newest");
    }

    #[tokio::test]
    async fn beginning_a_client_changes_nothing() {
        let registry = TestRegistry::default();
        registry.begin().await.unwrap();
        let store = registry.store.lock();
        assert_eq!((store.revision(), store.len(), store.applied()), (0, 0, 1));
    }

    #[tokio::test]
    async fn a_client_unknown_to_the_store_is_replaced_and_its_command_applied() {
        let (numbers, registry) = (Numbers::default(), TestRegistry::default());
        numbers.execute(&registry, put("first")).await.unwrap();
        registry.others_write();
        numbers.execute(&registry, put("second")).await.unwrap();
        assert_eq!(registry.value(), "second");
        assert_eq!(*registry.sent.lock(), [(1, 2), (1, 3), (2, 2)]);
    }

    #[tokio::test]
    async fn commands_work_after_the_registry_was_restored_from_an_older_state() {
        let (numbers, registry) = (Numbers::default(), TestRegistry::default());
        numbers.execute(&registry, put("1")).await.unwrap();
        let older = registry.store.lock().clone();
        numbers.execute(&registry, put("2")).await.unwrap();
        *registry.store.lock() = older;
        numbers.execute(&registry, put("3")).await.unwrap();
        assert_eq!(registry.value(), "3");
    }

    #[tokio::test]
    async fn a_number_is_reused_only_if_its_command_was_not_proposed() {
        let (numbers, registry) = (Numbers::default(), TestRegistry::default());
        *registry.failures.lock() = vec![RegistryError::TimedOut, RegistryError::Overloaded];
        numbers.execute(&registry, put("1")).await.unwrap_err();
        numbers.execute(&registry, put("1")).await.unwrap_err();
        numbers.execute(&registry, put("2")).await.unwrap();
        numbers.execute(&registry, put("3")).await.unwrap();
        assert_eq!(*registry.sent.lock(), [(1, 2), (1, 2), (2, 2), (2, 3)]);
    }

    #[tokio::test]
    async fn concurrent_commands_use_different_clients_and_later_ones_reuse_them() {
        let together = Some(Barrier::new(2));
        let (numbers, registry) = (Numbers::default(), TestRegistry { together, ..TestRegistry::default() });
        for value in ["1", "2"] {
            let both =
                tokio::join!(numbers.execute(&registry, put(value)), numbers.execute(&registry, put(value)));
            both.0.and(both.1).unwrap();
        }
        let mut sent = registry.sent.lock().clone();
        sent.sort_unstable();
        assert_eq!(sent, [(1, 2), (1, 3), (2, 2), (2, 3)]);
    }
}
