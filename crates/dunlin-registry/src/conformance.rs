//! Conformance tests for implementations of [`Registry`], as a list of claims.
//!
//! To test an implementation, call [`run`], or run the claims in [`CLAIMS`] individually. A claim relies only
//! on the trait, and gets two registry handles, its own keys, and a timeout. All claims can run concurrently
//! against a live registry.
//!
//! - `conformance/place.rs`: the environment of a claim. `conformance/violation.rs`: its error.
//! - `conformance/keys.rs`, `conformance/ranges.rs`, `conformance/txns.rs`, `conformance/rejections.rs`,
//!   `conformance/leases.rs`, `conformance/watches.rs`, `conformance/locks.rs`, `conformance/many.rs`: the
//!   claims.
//!
//! Invariants: a claim touches no key outside of its own prefix, creates no lease without an expiry, and
//! terminates.

mod keys;
mod leases;
mod locks;
mod many;
mod place;
mod ranges;
mod rejections;
mod txns;
mod violation;
mod watches;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use tokio::time::timeout;

pub use self::place::Place;
pub use self::violation::Violation;
use crate::registry::Registry;

/// Per-claim timeout. Allows for several consecutive leases and elections on a busy machine.
pub const CLAIM_TIMEOUT: Duration = Duration::from_secs(60);

/// A claim about a registry.
pub type Claim = fn(Place) -> BoxFuture<'static, Result<(), Violation>>;

/// Result of a claim.
#[derive(Debug)]
pub struct Finding {
    /// Name of the claim: its group and what it states, as in
    /// `leases/keys are deleted when their lease expires`.
    pub claim: &'static str,
    /// Why the claim is false; `None` if it holds.
    pub violation: Option<Violation>,
}

/// Builds the list of claims from names and functions.
macro_rules! claims {
    ($($name:literal => $claim:path,)*) => {
        [$(($name, |place| Box::pin(async move { $claim(&place).await }))),*]
    };
}

/// All claims, with their names.
pub const CLAIMS: [(&str, Claim); 43] = claims! {
    "keys/a put value can be read" => keys::put_is_read,
    "keys/a key has its versions and revisions" => keys::versions,
    "keys/a put reports whether the key existed" => keys::put_says_whether_it_was_there,
    "keys/a key starts at version 1 after its deletion" => keys::deleted_begins_anew,
    "keys/the largest key and value are accepted" => keys::largest,
    "keys/keys and values may contain any bytes" => keys::any_bytes,
    "keys/a read through another handle sees acknowledged writes" => keys::other_handle,
    "keys/a stale read sees a write eventually" => keys::stale,
    "ranges/keys are returned in byte order" => ranges::order,
    "ranges/a limit returns the first keys and reports that more exist" => ranges::limit,
    "ranges/a prefix returns the keys that begin with it" => ranges::prefix,
    "ranges/the end is exclusive and may be before the start" => ranges::ends,
    "ranges/a delete returns the number of deleted keys" => ranges::delete_counts,
    "txns/one of the two branches is executed" => txns::branches,
    "txns/comparisons match their names" => txns::comparisons,
    "txns/a missing key has zero revisions and no value" => txns::absent,
    "txns/an unknown comparison is never true" => txns::never,
    "txns/all changes have one revision" => txns::one_revision,
    "txns/a transaction reads its own writes" => txns::reads_its_own,
    "txns/a transaction that only reads creates no revision" => txns::only_reads,
    "refusals/keys and values that are too long or empty" => rejections::sizes,
    "refusals/an unknown lease" => rejections::unknown_lease,
    "refusals/too many operations" => rejections::too_many,
    "refusals/a lease time out of range" => rejections::lease_time,
    "leases/keys are deleted when their lease expires" => leases::expires,
    "leases/a lease that is kept alive does not expire" => leases::kept_alive,
    "leases/all keys of a lease are deleted at one revision" => leases::revoked,
    "leases/a key belongs to the lease of its latest put" => leases::last_lease,
    "leases/an id is assigned, or can be chosen once" => leases::ids,
    "watches/a watch without a revision returns new changes" => watches::from_now,
    "watches/a watch from an old revision returns all changes since" => watches::from_revision,
    "watches/changes of a transaction are returned together and in order" => watches::txn_order,
    "watches/only changes in the range are returned" => watches::only_its_keys,
    "watches/the end of a lease is returned as deletes" => watches::lease_end,
    "watches/a watch can be resumed where it ended" => watches::resumes,
    "watches/a watch from a revision of the future ends" => watches::never_reached,
    "watches/a slow watch gets a backlog longer than a message" => watches::backlog,
    "locks/a lock has one holder at a time and growing tokens" => locks::exclusion,
    "locks/a client that cancels is skipped" => locks::passed_over,
    "locks/a client whose lease ends while it waits gets an error" => locks::lost_place,
    "many/concurrent commands are applied once each" => many::commands,
    "many/a watch returns each of a thousand puts once" => many::puts,
    "many/commands do not wait for watches" => many::watches,
};

/// Checks all claims concurrently using two handles to the same registry: clones, separate clients, or two
/// members. Results are in the order of [`CLAIMS`].
///
/// # Cancel safety
///
/// Dropping the future cancels the claims. Their keys are left behind, as are their leases until they expire.
pub async fn run(one: Arc<dyn Registry>, other: Arc<dyn Registry>) -> Vec<Finding> {
    let make = |(claim, make): (&'static str, Claim)| {
        let made = make(Place::new(one.clone(), other.clone()));
        async move {
            let made = timeout(CLAIM_TIMEOUT, made).await.unwrap_or(Err(Violation::Endless));
            Finding { claim, violation: made.err() }
        }
    };
    join_all(CLAIMS.map(make)).await
}
