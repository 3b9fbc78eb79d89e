//! The items of stored channels, in the same database as the rooms and with its faults.

use std::collections::BTreeMap;
use std::time::Duration;

use dunlin_channels::{
    Appended, Changes, HistoryStore, Item, Position, Published, StoreError, StoreFuture, StoredPage,
};
use dunlin_client::ChannelPosition;
use parking_lot::Mutex;
use tokio::time::sleep;

use super::{DOWN, State, Store};
use crate::application::chat::CHANNEL;
use crate::bug::Bug;
use crate::observation::Observation;
use crate::trace;

/// The position before the first item. It is in the year 2100, so that nothing expires by any clock.
const START: Position = Position { number: 0, time_us: 4_102_444_800_000_000 };

/// Items in a page of new ones. They are few, so that a channel needs several pages after an outage.
const PAGE_COUNT: usize = 8;

/// A connection to the database.
pub(crate) struct Histories {
    store: Store,
    /// The newest positions at the last successful poll.
    polled: Mutex<Option<BTreeMap<String, Position>>>,
}

impl Histories {
    pub(crate) fn new(store: &Store) -> Self {
        Self { store: store.clone(), polled: Mutex::default() }
    }

    /// A read, whose result may be out of date when it arrives.
    async fn read<T>(&self, query: impl FnOnce(&State) -> T) -> Result<T, StoreError> {
        let result = {
            let state = self.store.state.lock();
            if state.is_down(self.store.node) { Err(DOWN.into()) } else { Ok(query(&state)) }
        };
        sleep(self.store.statement_time()).await;
        result
    }
}

fn items_of<'a>(state: &'a State, channel: &str) -> &'a [Published] {
    state.items.get(channel).map_or(&[], Vec::as_slice)
}

fn newest(items: &[Published]) -> Position {
    items.last().map_or(START, |item| item.position)
}

fn line_of(item: &Item) -> u64 {
    serde_json::from_slice(item.body.as_bytes()).expect("the body of a line")
}

fn insert(state: &mut State, channel: &str, mut item: Item) -> Appended {
    let items = state.items.entry(channel.to_owned()).or_default();
    if let Some(earlier) = items.iter().find(|earlier| item.id.is_some() && earlier.item.id == item.id) {
        return Appended::new(earlier.position, None);
    }
    if Bug::SenderNotStored.is_planted() {
        item.from = None;
    }
    let previous = newest(items);
    let position = previous.next(previous.time_us);
    if channel == CHANNEL {
        trace::observe(Observation::Appended {
            position: ChannelPosition { number: position.number, time_us: position.time_us },
            line: line_of(&item),
        });
    }
    items.push(Published::new(position, item));
    Appended::new(position, Some(previous))
}

impl HistoryStore for Histories {
    fn append<'a>(&'a self, channel: &'a str, item: &'a Item) -> StoreFuture<'a, Appended> {
        let item = item.clone();
        let delay = std::mem::take(&mut self.store.state.lock().next_append_delay);
        let lateness = delay + self.store.slowness();
        if channel == CHANNEL && !lateness.is_zero() {
            trace::observe(Observation::AppendDelayed { line: line_of(&item), delay: lateness });
        }
        Box::pin(async move {
            let channel = channel.to_owned();
            let statement = move |state: &mut State| Ok(insert(state, &channel, item));
            let appended = self.store.execute(delay, statement).await?;
            // Responses overtake each other, and an outage loses those of items that were added.
            sleep(self.store.latency.mul_f64(fastrand::f64())).await;
            if self.store.state.lock().is_down(self.store.node) { Err(DOWN.into()) } else { Ok(appended) }
        })
    }

    fn read_before<'a>(
        &'a self,
        channel: &'a str,
        number: u64,
        count_max: usize,
    ) -> StoreFuture<'a, StoredPage> {
        Box::pin(self.read(move |state| {
            let items = items_of(state, channel);
            let end = items.partition_point(|item| item.position.number < number);
            let (older, page) = items[..end].split_at(end.saturating_sub(count_max));
            StoredPage::new(newest(older), page.to_vec())
        }))
    }

    fn read_after<'a>(
        &'a self,
        channel: &'a str,
        position: Position,
    ) -> StoreFuture<'a, Option<Vec<Published>>> {
        Box::pin(self.read(move |state| {
            let (older, newer) =
                items_of(state, channel).split_at_checked(usize::try_from(position.number).ok()?)?;
            if newest(older) != position {
                return None;
            }
            Some(newer.iter().take(PAGE_COUNT).cloned().collect())
        }))
    }

    fn poll(&self) -> StoreFuture<'_, Changes> {
        Box::pin(async move {
            let positions = |state: &State| -> BTreeMap<_, _> {
                state.items.iter().map(|(channel, items)| (channel.clone(), newest(items))).collect()
            };
            let mut now = self.read(positions).await?;
            let Some(before) = self.polled.lock().replace(now.clone()) else { return Ok(Changes::Unknown) };
            now.retain(|channel, at| before.get(channel) != Some(at) && !Bug::PollMissesItems.is_planted());
            Ok(Changes::Known(now.into_iter().collect()))
        })
    }

    /// No user whose items are erased has one in a stored channel.
    fn channels_of<'a>(&'a self, _: &'a str) -> StoreFuture<'a, Vec<String>> {
        Box::pin(self.read(|_| Vec::new()))
    }

    /// No item of a run is old enough.
    fn expire<'a>(&'a self, _: &'a str, _: Duration) -> StoreFuture<'a, ()> {
        Box::pin(self.read(|_| ()))
    }
}
