//! Pagination: pure functions that build the `subscribe` and `history` responses.
//!
//! Pages come from a [`History`]: either the channel's own, or a *window*, which is one page from the store.
//!
//! A client subscribes again for each page that it recovers, so each has its own permission check.

use std::fmt::Write as _;

use dunlin::Result;
use dunlin::service::Reply;
use serde::{Deserialize, Serialize};

use crate::entry::Entry;
use crate::history::History;
use crate::item::Published;
use crate::limits::PAGE_LEN_MAX;
use crate::payloads::{ReadHistory, Subscribe};
use crate::position::Position;
use crate::rejection;

/// A page of a channel's history, oldest item first.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HistoryPage {
    /// At most 1,000 items and 256 KiB.
    pub items: Vec<Published>,
    /// Pass this as `before` or `after` to read the next page. `None` if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<Position>,
    /// Whether this is the oldest available page, and older items have been dropped.
    #[serde(rename = "cut", default, skip_serializing_if = "std::ops::Not::not")]
    pub is_cut: bool,
}

/// The items that a `subscribe` call needs from before the channel's in-memory history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Older {
    pub(crate) since: Option<Position>,
    /// How many of the `last` items precede `before`, where the in-memory history starts.
    pub(crate) lacking: usize,
    pub(crate) before: Position,
}

/// The page from the store with which a response starts.
pub(crate) struct Window {
    pub(crate) history: History,
    /// Whether the store has fewer than the `last` items.
    pub(crate) is_cut: bool,
}

impl Older {
    /// `None` if the store can't add anything to the history. Items before `expiry_us` have expired.
    pub(crate) fn of(history: &History, ask: &Subscribe, expiry_us: u64) -> Option<Self> {
        let before = history.position_before(0);
        let is_known = ask.since.is_some_and(|since| history.count_after(since).is_some());
        if !ask.pages || is_known || before.number == 0 || before.time_us < expiry_us {
            return None;
        }

        let since = match ask.since {
            Some(since) if since.number < before.number => Some(since),
            _ => None,
        };
        let (_, lacking) = history.last_start(ask.last.unwrap_or(0));
        if since.is_none() && lacking == 0 {
            return None;
        }
        Some(Self { since, lacking, before })
    }
}

/// Builds the `subscribe` response from the channel's history `own`. Also returns the metric's `result`.
///
/// Items before `hidden_us` count as missing.
pub(crate) fn subscription(
    own: &History,
    window: Option<&Window>,
    ask: &Subscribe,
    hidden_us: u64,
) -> (Reply, Option<&'static str>) {
    let history = window.map_or(own, |window| &window.history);
    let newest = own.last();
    let entries = history.entries();
    let before = history.position_before(0);
    let hidden = entries.partition_point(|entry| entry.position.time_us < hidden_us);

    // A client without `pages` receives a single response, which must end with the newest item.
    let fitting_start = |start: usize| {
        let start = start.max(hidden);
        if ask.pages { start } else { entries.len() - page_count(entries.range(start..).rev()) }
    };

    let since = if ask.is_since_start && before.number == 0 { Some(before) } else { ask.since };
    let first_missed = since.and_then(|since| history.count_after(since)).map(|count| entries.len() - count);
    // A client recovers only if it can receive every item that it has missed.
    let recovery_start = match first_missed {
        Some(start) if fitting_start(start) == start => Some(start),
        _ => None,
    };

    let (start, is_cut) = match recovery_start {
        Some(start) => (start, false),
        None => {
            let (wanted, lacking) = history.last_start(ask.last.unwrap_or(0));
            let start = fitting_start(wanted);
            (start, start > wanted || window.map_or(lacking > 0, |window| window.is_cut))
        }
    };
    let end = start + page_count(entries.range(start..));
    let position = history.position_before(end);

    let (recovered, result) = match (since, recovery_start) {
        (None, _) => ("", Some("new")),
        // A recovery that spans several pages counts once.
        (_, Some(_)) if position != newest => ("\"recovered\":true,", None),
        (_, Some(_)) => ("\"recovered\":true,", Some("recovered")),
        (_, None) => ("\"recovered\":false,", Some("reset")),
    };

    let mut head = format!("\"position\":\"{position}\",{recovered}");
    if position != newest {
        head.push_str("\"more\":true,");
    }
    if is_cut {
        head.push_str(CUT);
    }

    // Only a client that already has older items needs the erasure notices.
    let is_sent =
        |entry: &&Entry| if recovery_start.is_some() { !entry.is_erased() } else { entry.has_content() };
    (with_items(&head, entries.range(start..end).filter(is_sent)), result)
}

/// Builds the `history` response. `continues` means that the store may have more items in that direction.
pub(crate) fn history(history: &History, ask: &ReadHistory, continues: bool) -> Result<Reply> {
    let Selection { entries, next, is_cut } = select(history, ask, continues)?;

    let mut head = ask.after.map(|after| format!("\"after\":\"{after}\",")).unwrap_or_default();
    if is_cut {
        head.push_str(CUT);
    }
    if let Some(next) = next {
        write!(head, "\"next\":\"{next}\",").ok();
    }
    Ok(with_items(&head, entries.iter().copied()))
}

/// Same as [`history`], for a caller on this node. It reuses the `items` from which `window` was built,
/// instead of parsing their JSON.
pub(crate) fn history_page(
    window: &History,
    mut items: Vec<Published>,
    ask: &ReadHistory,
    continues: bool,
) -> Result<HistoryPage> {
    let Selection { entries, next, is_cut } = select(window, ask, continues)?;

    items.retain(|item| {
        entries.binary_search_by_key(&item.position.number, |entry| entry.position.number).is_ok()
    });
    // Readers never see these.
    for published in &mut items {
        published.item.id = None;
        published.item.author = None;
    }
    Ok(HistoryPage { items, next, is_cut })
}

/// The contents of a `history` response.
struct Selection<'a> {
    /// Oldest first.
    entries: Vec<&'a Entry>,
    next: Option<Position>,
    is_cut: bool,
}

fn select<'a>(history: &'a History, ask: &ReadHistory, continues: bool) -> Result<Selection<'a>> {
    let entries = history.entries();
    let (number, count_max) = ask.range();
    let (mut page, has_more, is_cut) = if let Some(after) = ask.after {
        let count = history.count_after(after).ok_or_else(rejection::unknown_position)?;
        let later = entries.range(entries.len() - count..);
        let page = take_page(later, count_max, |entry| !entry.is_erased());
        let has_more = continues || page.len() < count;
        (page, has_more, false)
    } else {
        let end = entries.partition_point(|entry| entry.position.number < number);
        let mut page = take_page(entries.range(..end).rev(), count_max, Entry::has_content);
        let is_cleared = page.iter().any(|entry| entry.clears());
        let has_more = !is_cleared && !page.is_empty() && (continues || page.len() < end);
        let is_cut = !is_cleared && !has_more && history.position_before(0).number > 0;
        page.reverse();
        (page, has_more, is_cut)
    };

    let edge = if ask.after.is_some() { page.last() } else { page.first() };
    let next = if has_more { edge.map(|edge| edge.position) } else { None };

    page.retain(|entry| if ask.after.is_some() { !entry.is_erased() } else { entry.has_content() });
    Ok(Selection { entries: page, next, is_cut })
}

const CUT: &str = "\"cut\":true,";

/// Takes the first entries that fit in a page, including at most `count_max` that satisfy `counts`.
fn take_page<'a>(
    entries: impl Iterator<Item = &'a Entry> + Clone,
    count_max: usize,
    counts: impl Fn(&Entry) -> bool,
) -> Vec<&'a Entry> {
    let mut count = 0;
    let is_wanted = move |entry: &&Entry| {
        count += usize::from(counts(entry));
        count <= count_max
    };
    entries.clone().take(page_count(entries)).take_while(is_wanted).collect()
}

/// Counts how many of the first entries fit in a page. The first one always fits.
fn page_count<'a>(entries: impl Iterator<Item = &'a Entry>) -> usize {
    let mut len = 0;
    let fits = |entry: &&Entry| {
        let is_first = len == 0;
        len += entry.json.len();
        is_first || len <= PAGE_LEN_MAX
    };
    entries.take_while(fits).count()
}

/// Builds a response from the fields in `head` and `items`. The entries are already JSON, so it copies them.
fn with_items<'a>(head: &str, entries: impl Iterator<Item = &'a Entry> + Clone) -> Reply {
    let len: usize = entries.clone().map(|entry| entry.json.len() + 1).sum();
    let mut text = String::with_capacity(head.len() + len + 12);
    text.extend(["{", head, "\"items\":["]);
    for (index, entry) in entries.enumerate() {
        text.extend([if index == 0 { "" } else { "," }, &entry.json]);
    }
    text.push_str("]}");
    Reply::text(text)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::{HistoryPage, history, history_page};
    use crate::entry::Notice;
    use crate::history::{Capacity, History};
    use crate::item::{Body, Item, Published};
    use crate::payloads::ReadHistory;
    use crate::position::Position;

    const fn at(number: u64) -> Position {
        Position { number, time_us: 10 * number }
    }

    fn random_item(rng: &mut fastrand::Rng, number: u64) -> Published {
        let item = match rng.u8(..12) {
            0 => Notice { positions: Vec::new(), all: true }.item(),
            1 | 2 => Notice { positions: vec![at(rng.u64(..number))], all: false }.item(),
            3 => Published::erased(at(number)).item,
            _ => {
                Item::new("said", Body::Bytes(Bytes::from_static(b"hi"))).id(number.to_string()).author("ann")
            }
        };
        Published::new(at(number), item)
    }

    #[test]
    fn a_page_of_stored_items_equals_the_parsed_response() {
        for seed in 0..500 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let items: Vec<_> = (4..24).map(|number| random_item(&mut rng, number)).collect();
            let mut window = History::of(at(3), &items, Capacity { count: usize::MAX, len: usize::MAX });
            window.expire(at(rng.u64(..8)).time_us);

            let edge = Some(at(rng.u64(8..24)));
            let (before, after) = if rng.bool() { (edge, None) } else { (None, edge) };
            let ask = ReadHistory { key: "pond".to_owned(), before, after, limit: Some(rng.usize(1..24)) };
            let continues = rng.bool();

            let response = history(&window, &ask, continues).unwrap();
            let parsed: HistoryPage = serde_json::from_slice(response.body()).unwrap();
            let page = history_page(&window, items, &ask, continues).unwrap();
            assert_eq!(format!("{page:?}"), format!("{parsed:?}"), "seed {seed}");
        }
    }
}
