//! Estimates which commands would block the store for a long time by deleting many keys.
//!
//! The estimate decides how a member applies a command, and never affects the result.

use super::Store;
use super::command::{KeyRange, Operation, TxnStep};
use crate::limits::QUICK_REMOVALS_MAX;

impl Store {
    /// Whether an operation may delete more than [`QUICK_REMOVALS_MAX`] keys.
    pub(crate) fn removes_many(&self, operation: &Operation) -> bool {
        let count = match operation {
            Operation::Delete(range) => self.removed_by(range),
            Operation::LeaseRevoke(revoke) => self.leases.keys_count(revoke.lease.into()),
            Operation::Txn(txn) => {
                let steps =
                    txn.then.iter().chain(&txn.otherwise).filter_map(|operation| match &operation.step {
                        Some(TxnStep::Delete(range)) => Some(self.removed_by(range)),
                        _ => None,
                    });
                steps.sum()
            }
            _ => 0,
        };
        count > QUICK_REMOVALS_MAX
    }

    /// Counts the keys in a range, stopping one past the limit.
    fn removed_by(&self, range: &KeyRange) -> usize {
        if range.end.is_none() { 1 } else { self.keys.names(range).take(QUICK_REMOVALS_MAX + 1).count() }
    }
}
