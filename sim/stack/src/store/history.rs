//! The items of the stored channel, in the same database as the rooms and with its faults.

use std::sync::Mutex;
use std::time::Duration;

use dunlin_channels::{
    Appended, Changes, HistoryStore, Item, Position, Published, StoreError, StoreFuture, StoredPage,
};
use dunlin_client::ChannelPosition;
use tokio::time::sleep;

use super::{DOWN, State, Store};
use crate::application::chat::CHANNEL;
use crate::balancer::lock;
use crate::bug::Bug;
use crate::observation::Observation;
use crate::trace;

/// The position before the first item. It is in the year 2100, so that nothing expires by any clock.
const START: Position = Position { number: 0, time_us: 4_102_444_800_000_000 };

/// Items in a page of new ones. They are few, so that a channel needs several pages after an outage.
const PAGE_COUNT: usize = 8;

/// A connection to the database. A run has one stored channel.
pub(crate) struct Histories {
    store: Store,
    /// The newest position at the last poll that was answered.
    polled: Mutex<Option<Position>>,
}

impl Histories {
    pub(crate) fn new(store: &Store) -> Self {
        Self { store: store.clone(), polled: Mutex::default() }
    }

    /// A read, whose result may be out of date when it arrives.
    async fn read<T>(&self, query: impl FnOnce(&[Published]) -> T) -> Result<T, StoreError> {
        let result = {
            let state = lock(&self.store.state);
            if state.outages > 0 { Err(DOWN.into()) } else { Ok(query(&state.items)) }
        };
        sleep(self.store.latency).await;
        result
    }
}

fn newest(items: &[Published]) -> Position {
    items.last().map_or(START, |item| item.position)
}

fn insert(items: &mut Vec<Published>, mut item: Item) -> Appended {
    if let Some(earlier) = items.iter().find(|earlier| item.id.is_some() && earlier.item.id == item.id) {
        return Appended { position: earlier.position, previous: None };
    }
    item.from.take_if(|_| Bug::SenderNotStored.is_planted());
    let previous = newest(items);
    let position = previous.next(previous.time_us);
    trace::observe(Observation::Appended {
        position: ChannelPosition { number: position.number, time_us: position.time_us },
        line: serde_json::from_slice(item.body.as_bytes()).expect("the body of a line"),
    });
    items.push(Published { position, item });
    Appended { position, previous: Some(previous) }
}

impl HistoryStore for Histories {
    fn append<'a>(&'a self, _: &'a str, item: &'a Item) -> StoreFuture<'a, Appended> {
        let (item, delay) = (item.clone(), std::mem::take(&mut lock(&self.store.state).next_append_delay));
        Box::pin(async move {
            let statement = move |state: &mut State| Ok(insert(&mut state.items, item));
            let appended = self.store.execute(delay, statement).await?;
            // Answers overtake each other, and an outage loses those of items that were added.
            sleep(self.store.latency.mul_f64(fastrand::f64())).await;
            if lock(&self.store.state).outages > 0 { Err(DOWN.into()) } else { Ok(appended) }
        })
    }

    fn read_before<'a>(&'a self, _: &'a str, number: u64, count_max: usize) -> StoreFuture<'a, StoredPage> {
        Box::pin(self.read(move |items| {
            let end = items.partition_point(|item| item.position.number < number);
            let (older, page) = items[..end].split_at(end.saturating_sub(count_max));
            StoredPage { before: newest(older), items: page.to_vec() }
        }))
    }

    fn read_after<'a>(&'a self, _: &'a str, position: Position) -> StoreFuture<'a, Option<Vec<Published>>> {
        Box::pin(self.read(move |items| {
            let (older, newer) = items.split_at_checked(usize::try_from(position.number).ok()?)?;
            (newest(older) == position).then(|| newer.iter().take(PAGE_COUNT).cloned().collect())
        }))
    }

    fn poll(&self) -> StoreFuture<'_, Changes> {
        Box::pin(async move {
            let newest = self.read(newest).await?;
            Ok(match lock(&self.polled).replace(newest) {
                None => Changes::Unknown,
                Some(last) if last == newest || Bug::PollMissesItems.is_planted() => {
                    Changes::Known(Vec::new())
                }
                Some(_) => Changes::Known(vec![(CHANNEL.to_owned(), newest)]),
            })
        })
    }

    /// No item of a run is old enough.
    fn expire<'a>(&'a self, _: &'a str, _: Duration) -> StoreFuture<'a, ()> {
        Box::pin(self.read(|_| ()))
    }
}
