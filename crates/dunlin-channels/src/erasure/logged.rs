//! Erasures as records of the revocation log, for the channels of a node that was absent from its cluster.
//!
//! A record names what to erase, and covers only older items. It never contains an item's text.

use std::time::Duration;

use dunlin::internal::revocations::{KEEP_TIME, Revocation, Revocations, Span};

use super::Erase;
use crate::entry::Entry;
use crate::history::History;
use crate::limits::{ERASED_COUNT_MAX, ERASURE_SKEW};
use crate::position::Position;
use crate::shared::microseconds;

/// The subject of a user's erasure in all channels. This is a stored format.
const OF_USER: &str = "erase";
/// Precedes the name in the subject of an erasure in one channel, whose `uid` is the [`Erase`] as JSON.
const IN_CHANNEL: &str = "erase=";

pub(crate) fn of_user(uid: &str, now_us: u64) -> Revocation {
    Revocation { subject: OF_USER.to_owned(), uid: uid.to_owned(), span: span(now_us, KEEP_TIME) }
}

pub(crate) fn in_channel(name: &str, what: &Erase, now_us: u64, history_age: Duration) -> Revocation {
    let uid = serde_json::to_string(what).expect("an erasure has only texts");
    Revocation { subject: [IN_CHANNEL, name].concat(), uid, span: span(now_us, history_age.min(KEEP_TIME)) }
}

fn span(now_us: u64, keep_time: Duration) -> Span {
    Span { from_us: now_us, until_us: now_us.saturating_add(microseconds(keep_time)) }
}

pub(crate) fn is_of_user(record: &Revocation) -> bool {
    record.subject == OF_USER
}

pub(crate) fn channel_of(record: &Revocation) -> Option<&str> {
    record.subject.strip_prefix(IN_CHANNEL)
}

/// Returns the first batch of a history's items that the log has erased.
pub(crate) fn positions(log: &Revocations, name: &str, history: &History) -> Vec<Position> {
    let parse = |record: Revocation| Some((serde_json::from_str(&record.uid).ok()?, record.span));
    let erasures: Vec<(Erase, Span)> =
        log.list(&[IN_CHANNEL, name].concat()).into_iter().filter_map(parse).collect();

    let margin_us = if log.is_behind() { 0 } else { microseconds(ERASURE_SKEW) };
    let is_erased = |entry: &&Entry| {
        let covers = |span: &Span| entry.position.time_us.saturating_add(margin_us) < span.from_us;
        let user = entry.user();
        let is_selected = |what: &Erase| match what {
            Erase::At(position) => entry.position == *position,
            Erase::Id(id) => entry.id.as_deref() == Some(id),
            Erase::User(uid) => user.as_ref() == Some(uid),
            Erase::All => true,
        };
        user.as_ref().and_then(|uid| log.find(OF_USER, uid)).is_some_and(|span| covers(&span))
            || erasures.iter().any(|(what, span)| covers(span) && is_selected(what))
    };
    let entries = history.entries().iter().filter(|entry| entry.has_content());
    entries.filter(is_erased).map(|entry| entry.position).take(ERASED_COUNT_MAX).collect()
}
