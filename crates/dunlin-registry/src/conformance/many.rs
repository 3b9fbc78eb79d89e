//! Claims about many concurrent commands and events.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::try_join_all;
use futures_util::stream::{StreamExt as _, TryStreamExt as _, iter};

use super::place::{Place, next};
use super::violation::{Done, Violation, holds, same};
use crate::registry::RegistryExt as _;
use crate::store::{Compare, Compared, KeyRange, Relation, Txn};

/// Number of concurrent commands.
const AT_A_TIME: usize = 32;

pub(super) async fn commands(place: &Place) -> Result<(), Violation> {
    let puts = (0..200).map(|n| {
        let registry = if n % 2 == 0 { &place.one } else { &place.other };
        async move { registry.put(place.key(&format!("shared-{}", n % 10)), "x", 0).await.done("a put") }
    });
    let revisions: Vec<u64> = iter(puts).buffer_unordered(AT_A_TIME).try_collect().await?;

    let mut different = revisions.clone();
    different.sort_unstable();
    different.dedup();
    same("the number of revisions of concurrent puts", different.len(), revisions.len())?;
    for n in 0..10 {
        same("the number of puts of a key", place.must_get(&format!("shared-{n}")).await?.version, 20)?;
    }

    // When several clients race to create a key, only one succeeds.
    let take = || Txn {
        compares: vec![Compare {
            key: place.key("taken"),
            relation: Relation::Equal.into(),
            compared: Some(Compared::CreateRevision(0)),
        }],
        then: vec![place.put_step("taken", "x")],
        ..Txn::default()
    };
    let takes = (0..20).map(async |_| place.one.txn(take()).await.done("a transaction"));
    let taken = try_join_all(takes).await?;
    same(
        "the number of clients that created the key",
        taken.iter().filter(|response| response.has_held).count(),
        1,
    )
}

pub(super) async fn puts(place: &Place) -> Result<(), Violation> {
    const PUTS: usize = 1_000;
    let mut watch = place.watch(0).await?;

    let putting = async {
        let puts = (0..PUTS).map(|n| async move {
            place
                .put(&format!("key-{}", n % 50), &n.to_string())
                .await
                .map(|revision| (n.to_string(), revision))
        });
        iter(puts).buffer_unordered(AT_A_TIME).try_collect::<BTreeMap<_, _>>().await
    };

    let watching = async {
        let mut seen = BTreeMap::new();
        let mut last = 0;
        while seen.len() < PUTS {
            let event = next(&mut watch).await?;
            let value = String::from_utf8_lossy(&event.entry.value).into_owned();
            holds("events are in the order of their revisions", event.revision() > last)?;
            last = event.revision();
            holds("no event is repeated", seen.insert(value, last).is_none())?;
        }
        Ok(seen)
    };

    let (put, seen) = futures_util::future::try_join(putting, watching).await?;
    holds("the revision of each event is that of the answer to its put", put == seen)
}

pub(super) async fn watches(place: &Place) -> Result<(), Violation> {
    const WATCHES: usize = 500;
    let begin = (0..WATCHES).map(async |n| {
        let key = KeyRange::key(place.key(&format!("watched-{n}")));
        place.other.watch(key, 0).await.done("the beginning of one of many watches")
    });
    let mut watches = try_join_all(begin).await?;

    let lease =
        place.other.grant_lease(Duration::from_secs(30)).await.done("the grant of a lease beside watches")?;
    place.other.keep_alive(lease).await.done("keeping a lease alive beside watches")?;
    place.other.put(place.key("other"), "", lease).await.done("a put beside watches")?;
    place.other.revoke_lease(lease).await.done("the end of a lease beside watches")?;

    for n in (0..WATCHES).step_by(WATCHES / 10) {
        let put = place.put(&format!("watched-{n}"), "").await?;
        if let Some(watch) = watches.get_mut(n) {
            same("the event of one of many watches", next(watch).await?.revision(), put)?;
        }
    }
    Ok(())
}
