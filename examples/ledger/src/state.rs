//! The state machine: accounts and transfers. Rewrite this file to replicate something else.
//!
//! Every member applies the same commands in the same order, and must reach the same state. So don't use a
//! clock, randomness, I/O or a `HashMap`'s order here, and reject a bad command instead of panicking.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The replicated state. Avoid `Option<Option<T>>` and `Option<()>`, because a snapshot stores `Some(None)`
/// and `Some(())` as `None`.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct State {
    balances: BTreeMap<String, u64>,
    /// Outcomes by transfer ID, so that a client can retry after a timeout without paying twice.
    transfers: BTreeMap<String, Outcome>,
}

/// A transfer, or a deposit if it has no `from`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Command {
    id: String,
    from: Option<String>,
    to: String,
    amount: u64,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Outcome {
    Done,
    InsufficientFunds,
    Overflow,
}

/// Asks for an account's balance.
#[derive(Deserialize)]
pub(super) struct Query {
    account: String,
}

impl State {
    pub(super) fn apply(&mut self, command: Command) -> Outcome {
        if let Some(outcome) = self.transfers.get(&command.id) {
            return *outcome;
        }

        let outcome = self.transfer(&command);
        self.transfers.insert(command.id, outcome);
        outcome
    }

    pub(super) fn query(&self, query: &Query) -> u64 {
        self.balance(&query.account)
    }

    fn transfer(&mut self, Command { from, to, amount, .. }: &Command) -> Outcome {
        if self.balance(to).checked_add(*amount).is_none() {
            return Outcome::Overflow;
        }

        if let Some(from) = from {
            let Some(rest) = self.balance(from).checked_sub(*amount) else {
                return Outcome::InsufficientFunds;
            };
            self.balances.insert(from.clone(), rest);
        }
        self.balances.insert(to.clone(), self.balance(to) + amount);
        Outcome::Done
    }

    fn balance(&self, account: &str) -> u64 {
        self.balances.get(account).copied().unwrap_or(0)
    }
}
