//! Applies the removals and erasures that a node has learned of from the revocation log to its open channels.
//!
//! The node counts as behind until that is done. Read next: `channel/revoking.rs`.

use std::collections::BTreeSet;
use std::sync::Arc;

use dunlin::Cluster;
use dunlin::internal::revocations::{Revocation, Revocations};
use dunlin_files::chain;
use futures_util::{StreamExt as _, stream};
use serde::de::IgnoredAny;

use crate::erasure::logged;
use crate::lasting::Reach;
use crate::limits::PUBLISHES_MAX;
use crate::name::{split_name, wildcard_prefixes};
use crate::payloads::Key;
use crate::shared::{Shared, call_if_open};

pub(crate) async fn apply(shared: Arc<Shared>, cluster: Cluster, records: Vec<Revocation>) {
    let names = affected(&shared, &Revocations::of(&cluster), &records);
    let cluster = &cluster;
    let apply_to = |name: String| async move {
        let Ok((namespace, key)) = split_name(&name) else { return };
        let ask = Key { key: key.to_owned() };
        if let Err(error) = call_if_open::<IgnoredAny>(cluster, namespace, "apply_log", &ask).await {
            // The channel is ending or moving, and reads the log wherever it opens next.
            tracing::debug!(channel = name, error = chain(&error), "cannot apply revocations to a channel");
        }
    };
    stream::iter(names).for_each_concurrent(PUBLISHES_MAX, apply_to).await;
}

fn affected(shared: &Shared, log: &Revocations, records: &[Revocation]) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    let mut prefixes = BTreeSet::new();
    let mut has_erased_user = false;
    for record in records {
        match Reach::of(record).or_else(|| logged::channel_of(record).map(Reach::Channel)) {
            Some(Reach::Channel(name)) => names.extend(shared.open.room(name).map(|_| name.to_owned())),
            Some(Reach::Prefix(prefix)) => _ = prefixes.insert(prefix),
            None => has_erased_user |= logged::is_of_user(record),
        }
    }

    // Only these need a scan of all open channels.
    if has_erased_user || !prefixes.is_empty() {
        for name in shared.open.names(|_| true) {
            let has_erased_items =
                || shared.open.find(&name, |history| !logged::positions(log, &name, history).is_empty());
            if wildcard_prefixes(&name).any(|prefix| prefixes.contains(prefix))
                || (has_erased_user && has_erased_items().is_some())
            {
                names.insert(name.to_string());
            }
        }
    }
    names
}
