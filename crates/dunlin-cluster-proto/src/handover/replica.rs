//! The replicated state of a session: its login, its presence and its shared values.
//!
//! Any node with a copy can write, and changes travel over several links, so they arrive in any order. Each
//! field therefore has a version, and [`Replica::merge`] keeps the greater one.
//!
//! Invariants: replicas that have merged the same states are equal, whatever the order; a write has a greater
//! version than everything that its node has seen.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use dunlin_ids::NodeId;

use super::Epoch;

/// Maximum bytes that a replica spends on the names of removed values, which are sent with every change.
const REMOVED_LEN_MAX: usize = 4096;

/// Orders the writes to a session. The default precedes all writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Version {
    /// The latest move that the writer knew of.
    pub epoch: Epoch,
    /// A hybrid logical clock, in Unix microseconds. Wall-clock time only orders concurrent writes.
    pub counter: u64,
    /// Breaks ties.
    pub writer: NodeId,
}

/// A last-writer-wins register.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Versioned<T>(pub T, pub Version);

impl<T> Versioned<T> {
    fn merge(&mut self, other: Self) {
        if other.1 > self.1 {
            *self = other;
        }
    }
}

/// A login, or the absence of one. `B` is an encoded value, and `T` is what the login directory grants.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Login<B, T> {
    /// The number of logouts before it.
    pub logouts: u32,
    /// The user's ID.
    pub user: Versioned<Option<Arc<str>>>,
    /// The gate can replace it while a backend sets the claims, so each has its own version.
    pub token: Versioned<T>,
    /// The default means no claims.
    pub claims: Versioned<B>,
    /// The client's last renewal.
    pub renewal: Version,
    /// The latest approval wins.
    pub approval: Approval,
}

/// When the application last approved a login. The default means that this is unknown.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Approval {
    /// Unix milliseconds.
    pub at_ms: u64,
    /// Names of the shared values that this approval didn't write.
    pub kept: Vec<String>,
    /// The time that applies to those values.
    pub kept_since_ms: u64,
}

impl<B, T> Login<B, T> {
    /// A login or logout after a move beats those that a lost gate reports late. Within an epoch, logouts
    /// count first, so a logout beats a renewal that crosses it, and never ends a later login.
    const fn rank(&self) -> (Epoch, u32, bool, Version) {
        (self.user.1.epoch, self.logouts, self.user.0.is_some(), self.user.1)
    }

    fn merge(&mut self, other: Self) {
        if other.rank() > self.rank() {
            *self = other;
        } else if other.rank() == self.rank() {
            self.token.merge(other.token);
            self.claims.merge(other.claims);
            self.renewal = self.renewal.max(other.renewal);
            if other.approval > self.approval {
                self.approval = other.approval;
            }
        }
    }
}

/// One node's view of a session's state.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Replica<B, T> {
    /// The current login.
    pub login: Login<B, T>,
    /// Whether the client is disconnected. Only its gate writes this.
    pub is_detached: Versioned<bool>,
    /// How many logouts the client hasn't asked for. The greater count wins.
    pub imposed_logouts: u32,
    /// How many users have left the session. The fields below belong to one generation, and end with it.
    pub generation: u32,
    /// What the latest validation has granted. The default means nothing.
    pub grants: Versioned<B>,
    /// Shared values by name. `None` marks a removal.
    pub values: BTreeMap<String, Versioned<Option<B>>>,
    /// Every name that isn't in `values` counts as removed with this version.
    pub forgotten: Version,
}

/// What differs between two states of a replica. A field is `true` if that part was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Changes {
    /// The previous login has ended, even if the same user has logged in again.
    pub logout: bool,
    /// A user has logged in.
    pub login: bool,
    /// The user's token.
    pub token: bool,
    /// The claims, other than by a logout.
    pub claims: bool,
    /// The client has renewed its login.
    pub renewal: bool,
    /// The client has disconnected or resumed.
    pub presence: bool,
    /// Any shared value.
    pub values: bool,
    /// A user has left, so everything that the session was granted ends.
    pub generation: bool,
    /// What the validators have granted.
    pub grants: bool,
}

impl<B: Clone + Default + PartialEq, T: Default> Replica<B, T> {
    /// Returns the version for a write by a node whose own epoch and clock are `now`.
    #[must_use]
    pub fn next_version(&self, now: Version) -> Version {
        let Login { user, token, claims, renewal, .. } = &self.login;
        let fields = [user.1, token.1, claims.1, *renewal, self.is_detached.1, self.grants.1, self.forgotten];
        fields.into_iter().chain(self.values.values().map(|value| value.1)).fold(now, |next, seen| Version {
            epoch: next.epoch.max(seen.epoch),
            counter: next.counter.max(seen.counter.saturating_add(1)),
            ..next
        })
    }

    /// Ends the login, along with its token and claims. If it had a user, the generation ends too.
    pub fn log_out(&mut self, version: Version) {
        if self.login.user.0.is_some() {
            self.end_generation();
        }
        self.login = Login {
            logouts: self.login.logouts.saturating_add(1),
            user: Versioned(None, version),
            ..Login::default()
        };
    }

    /// Drops the values and grants, including those that other nodes write before they learn of this.
    pub fn end_generation(&mut self) {
        self.begin_generation(self.generation.saturating_add(1));
    }

    fn begin_generation(&mut self, generation: u32) {
        self.generation = generation;
        self.grants = Versioned::default();
        self.values.clear();
        self.forgotten = Version::default();
    }

    /// Sets or removes a shared value.
    pub fn set_value(&mut self, name: &str, value: Option<B>, version: Version) {
        self.values.insert(name.to_owned(), Versioned(value, version));
        self.limit_removals();
    }

    /// Past the limit, the oldest removals lose their names. They still beat all older writes, but now also
    /// an older write to another name that this node hasn't received yet.
    fn limit_removals(&mut self) {
        let removed = self.values.iter().filter(|(_, value)| value.0.is_none());
        let mut removed: Vec<_> =
            removed.map(|(name, value)| (value.1, name.len() + size_of::<Version>())).collect();
        removed.sort_unstable();
        let mut len = 0;
        for (version, entry_len) in removed.into_iter().rev() {
            len += entry_len;
            if len > REMOVED_LEN_MAX {
                return self.forget_until(version);
            }
        }
    }

    fn forget_until(&mut self, version: Version) {
        self.forgotten = self.forgotten.max(version);
        self.values.retain(|_, value| value.0.is_some() || value.1 > self.forgotten);
    }

    fn written_values(&self) -> impl Iterator<Item = (&String, &Versioned<Option<B>>)> {
        self.values.iter().filter(|(_, value)| value.0.is_some())
    }

    /// Returns the shared values that exist.
    #[must_use]
    pub fn live_values(&self) -> BTreeMap<String, B> {
        let mut live = BTreeMap::new();
        live.extend(self.values.iter().filter_map(|(name, value)| Some((name.clone(), value.0.clone()?))));
        live
    }

    /// Takes each field of `other` that is newer.
    pub fn merge(&mut self, other: Self) {
        self.login.merge(other.login);
        self.is_detached.merge(other.is_detached);
        self.imposed_logouts = self.imposed_logouts.max(other.imposed_logouts);
        if other.generation < self.generation {
            return;
        }
        if other.generation > self.generation {
            self.begin_generation(other.generation);
        }

        self.grants.merge(other.grants);
        for (_, own) in self.values.iter_mut().filter(|(name, _)| !other.values.contains_key(*name)) {
            own.merge(Versioned(None, other.forgotten));
        }
        for (name, value) in other.values {
            self.values.entry(name).or_insert(Versioned(None, self.forgotten)).merge(value);
        }
        self.forget_until(other.forgotten);
    }

    /// Compares this state with an earlier one.
    #[must_use]
    pub fn changes_since(&self, before: &Self) -> Changes {
        let old = &before.login;
        let new = &self.login;
        let logout = new.logouts != old.logouts || (old.user.0.is_some() && new.user.0 != old.user.0);
        let login = new.user.0.is_some() && (logout || old.user.0.is_none());
        Changes {
            logout,
            login,
            token: login || (new.user.0.is_some() && new.token.1 != old.token.1),
            claims: if logout { new.claims.0 != B::default() } else { new.claims != old.claims },
            renewal: new.renewal > old.renewal,
            presence: self.is_detached != before.is_detached,
            values: !self.written_values().eq(before.written_values()),
            generation: self.generation != before.generation,
            grants: self.grants.0 != before.grants.0,
        }
    }
}
