//! The part of a client that acquires, holds and releases a lock, like `lock.rs` of the registry.
//!
//! Each step is one request. The lease is renewed between the steps. A paused client renews it too late, and must not take the lock then.

use bytes::Bytes;
use dunlin_registry::store::{Answer, KeyRange, KeyValue, LeaseGrant, LeaseRevoke, Operation, Outcome, Put};

use crate::bug::Bug;
use crate::environment::Environment;
use crate::plan::{Time, UNIT_MS};

/// Name of the lock.
pub(crate) const LOCK: &str = "lock/";

/// An entry in the queue of the lock, from its lease to the release.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Place {
    lease: u64,
    ttl_ms: u64,
    renewed_at: Time,
    /// Whether the lease is known to have expired.
    is_lost: bool,
    /// Revision at which the entry was created.
    token: u64,
    /// Time of the release; 0 while the lock is not held.
    held_until: Time,
}

/// Next step of a client of the lock.
#[derive(Debug)]
pub(super) enum Next {
    /// Execute a command.
    Execute(Operation),
    /// Read the queue of the lock.
    Look,
    /// Hold the lock until this time.
    Work,
}

impl Place {
    pub(super) fn next(&mut self, environment: &mut Environment) -> Next {
        if self.held_until > 0 && self.is_lost {
            *self = Self::default();
        }

        let lease = self.lease;
        let is_renewed = (environment.now - self.renewed_at) * UNIT_MS < self.ttl_ms / 3;
        Next::Execute(match self {
            Self { lease: 0, .. } => {
                self.ttl_ms = environment.rng.u64(1_000..=2_000);
                self.renewed_at = environment.now;
                Operation::LeaseGrant(LeaseGrant { lease: 0, ttl_ms: self.ttl_ms })
            }
            Self { token: 0, .. } => {
                let key = format!("{LOCK}{lease:016x}").into();
                Operation::Put(Put { key, value: Bytes::new(), lease })
            }
            Self { is_lost: false, .. } if !is_renewed => {
                self.renewed_at = environment.now;
                Operation::LeaseKeepAlive(lease)
            }
            Self { held_until: 0, .. } => return Next::Look,
            Self { held_until, .. } if *held_until > environment.now => return Next::Work,
            Self { .. } => Operation::LeaseRevoke(LeaseRevoke { lease, if_renewed_at: None }),
        })
    }

    /// Handles the result of a command.
    pub(super) fn see_done(&mut self, operation: &Operation, outcome: &Outcome) {
        match (operation, outcome) {
            (Operation::LeaseGrant(_), Ok(executed)) => {
                if let Some(Answer::Lease(lease)) = executed.answer {
                    self.lease = lease;
                }
            }
            (Operation::Put(_), Ok(executed)) => self.token = executed.revision,
            (Operation::LeaseKeepAlive(_), Ok(_)) => {}
            (Operation::LeaseKeepAlive(_), Err(_)) => self.is_lost = true,
            _ => *self = Self::default(),
        }
    }

    /// Handles the queue at a revision.
    pub(super) fn see_queue(
        &mut self,
        client: usize,
        queue: &[KeyValue],
        revision: u64,
        environment: &mut Environment,
    ) {
        let is_queued = queue.iter().any(|entry| entry.create_revision == self.token);
        if !is_queued && !environment.has(Bug::LockWithoutOwnEntry) {
            *self = Self::default();
            return;
        }
        if queue.iter().any(|entry| entry.create_revision < self.token) {
            return;
        }
        let found = environment.checker.see_lock_taken(client, self.token, revision);
        environment.check(found);
        self.held_until = environment.now + environment.rng.u64(1..=200);
    }
}

/// Range of the queue's keys.
pub(super) fn queue() -> KeyRange {
    KeyRange::prefix(LOCK)
}
