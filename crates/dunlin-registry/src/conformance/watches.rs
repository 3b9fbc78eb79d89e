//! Claims about watches.

use std::time::Duration;

use super::place::{Place, next};
use super::violation::{Done, Violation, holds, same, soon};
use crate::error::RegistryError;
use crate::limits::VALUE_LEN_MAX;
use crate::registry::RegistryExt as _;
use crate::store::EventKind::{Delete, Put};
use crate::store::{Event, KeyRange, KeyValue, Txn, TxnStep};

pub(super) async fn from_now(place: &Place) -> Result<(), Violation> {
    let before = place.put("before", "").await?;
    let mut watch = place.watch(0).await?;
    let first = place.put("key", "value").await?;
    let mut event = next(&mut watch).await?;
    // The member may have started the watch before it had applied that put.
    if event.revision() == before {
        event = next(&mut watch).await?;
    }
    same("the first event", event, Event { kind: Put, entry: place.must_get("key").await? })?;

    place.one.delete(KeyRange::key(place.key("key"))).await.done("a delete")?;
    let event = next(&mut watch).await?;
    let mod_revision = event.revision();
    holds("a delete is later than the put", mod_revision > first)?;
    let entry = KeyValue { key: place.key("key"), mod_revision, ..KeyValue::default() };
    same("the event of a delete", event, Event { kind: Delete, entry })?;

    // Dropping watches doesn't affect other watches.
    for _ in 0..20 {
        drop(place.watch(0).await?);
    }
    let last = place.put("last", "").await?;
    same("an event after others have ended", place.next(&mut watch).await?, (Put, "last".to_owned(), last))
}

pub(super) async fn from_revision(place: &Place) -> Result<(), Violation> {
    let mut revisions = Vec::new();
    for n in 0..5 {
        revisions.push(place.put("key", &n.to_string()).await?);
    }
    for skipped in 0..5 {
        let expected: Vec<u64> = revisions.iter().skip(skipped).copied().collect();
        let mut watch = place.watch(expected.first().copied().unwrap_or_default()).await?;
        for revision in expected {
            same("the revision of an event", next(&mut watch).await?.revision(), revision)?;
        }
        let live = place.put("key", "live").await?;
        same("the event after the backlog", next(&mut watch).await?.revision(), live)?;
        revisions.push(live);
    }
    Ok(())
}

pub(super) async fn txn_order(place: &Place) -> Result<(), Violation> {
    let before = place.put("old", "").await?;
    let mut watch = place.watch(before + 1).await?;
    let then = vec![
        place.put_step("z", ""),
        place.put_step("a", ""),
        TxnStep::Delete(KeyRange::key(place.key("old"))).into(),
    ];
    let done = place.one.txn(Txn { then, ..Txn::default() }).await.done("a transaction")?;
    let revision = done.steps.first().map_or(0, |step| step.revision);
    for (kind, name) in [(Put, "z"), (Put, "a"), (Delete, "old")] {
        same("an event of a transaction", place.next(&mut watch).await?, (kind, name.to_owned(), revision))?;
    }
    let after = place.put("after", "").await?;
    same("the event after it", place.next(&mut watch).await?, (Put, "after".to_owned(), after))
}

pub(super) async fn only_its_keys(place: &Place) -> Result<(), Violation> {
    let watch = |range: KeyRange| place.other.watch(range, 0);
    let mut alone = watch(KeyRange::key(place.key("b"))).await.done("a watch of a key")?;
    let mut prefix = watch(KeyRange::prefix(place.key("b"))).await.done("a watch of a prefix")?;
    let between = KeyRange::between(place.key("b"), place.key("c"));
    let mut between = watch(between).await.done("a watch of a range")?;
    let nothing = KeyRange::between(place.key("z"), place.key("a"));
    let nothing = watch(nothing).await.done("a watch of no key")?;

    for name in ["a", "b", "bb", "c", "ba"] {
        place.put(name, "").await?;
    }
    place.put("b", "last").await?;

    for (watch, expected) in [
        (&mut alone, &["b", "b"][..]),
        (&mut prefix, &["b", "bb", "ba", "b"]),
        (&mut between, &["b", "bb", "ba", "b"]),
    ] {
        for name in expected {
            same("the key of an event", place.next(watch).await?.1, (*name).to_owned())?;
        }
    }
    drop(nothing);
    Ok(())
}

pub(super) async fn lease_end(place: &Place) -> Result<(), Violation> {
    let mut watch = place.watch(0).await?;
    let (_, _, put) = place.put_briefly("key", Duration::from_secs(3)).await?;
    same("the put", place.next(&mut watch).await?, (Put, "key".to_owned(), put))?;
    let (kind, name, _) = place.next(&mut watch).await?;
    same("the event at the end of a lease", (kind, name), (Delete, "key".to_owned()))
}

pub(super) async fn resumes(place: &Place) -> Result<(), Violation> {
    let first = place.put("key-0", "").await?;
    let then = (1..=3).map(|n| place.put_step(&format!("key-{n}"), "")).collect();
    place.one.txn(Txn { then, ..Txn::default() }).await.done("a transaction")?;
    place.put("key-4", "").await?;

    let mut from = first;
    let mut seen = Vec::new();
    // Each watch ends after one event. A revision's events are redelivered until all of them have been
    // received.
    while seen.last().is_none_or(|last| last != "key-4") {
        let mut watch = place.watch(from).await?;
        let skipped = seen.len();
        let (_, name, revision) = place.next(&mut watch).await?;
        holds("a watch returns no event before the requested revision", revision >= from)?;
        if seen.contains(&name) {
            // The watch ended partway through a revision, so that revision's remaining events come next.
            loop {
                let (_, name, _) = place.next(&mut watch).await?;
                if !seen.contains(&name) {
                    seen.push(name);
                    break;
                }
            }
        } else {
            seen.push(name);
        }
        holds("a resumed watch returns new events", seen.len() > skipped)?;
        from = watch.resume_revision();
    }
    same("the events of all watches together", seen.join(" "), "key-0 key-1 key-2 key-3 key-4".to_owned())?;

    let mut watch = place.watch(from).await?;
    let last = place.put("key-5", "").await?;
    same("the event after all others", place.next(&mut watch).await?, (Put, "key-5".to_owned(), last))
}

pub(super) async fn never_reached(place: &Place) -> Result<(), Violation> {
    let last = place.put("key", "").await?;
    // Other claims write concurrently, but far less than this.
    let ended = match place.other.watch(place.all(), last + 1_000_000).await {
        Ok(mut watch) => soon("the end of a watch", watch.next()).await?.map(drop),
        rejected => rejected.map(drop),
    };
    let is_compacted = matches!(ended, Err(RegistryError::Compacted(_)));
    holds("a watch from a revision of the future ends as compacted", is_compacted)?;
    let mut watch = place.watch(last + 1).await?;
    let next = place.put("key", "").await?;
    same("an event after the last revision", place.next(&mut watch).await?, (Put, "key".to_owned(), next))
}

pub(super) async fn backlog(place: &Place) -> Result<(), Violation> {
    const PUTS: usize = 17;
    let before = place.put("first", "").await?;
    let mut watch = place.watch(before + 1).await?;
    let value = "x".repeat(VALUE_LEN_MAX);
    let mut revisions = Vec::new();
    // Alternate between two keys, since the registry's capacity may be smaller than this backlog.
    let key = |n: usize| (n % 2).to_string();
    for n in 0..PUTS {
        revisions.push(place.put(&key(n), &value).await?);
    }
    for (n, revision) in revisions.into_iter().enumerate() {
        same("an event of the backlog", place.next(&mut watch).await?, (Put, key(n), revision))?;
    }
    place.one.delete(place.all()).await.done("a delete").map(drop)
}
