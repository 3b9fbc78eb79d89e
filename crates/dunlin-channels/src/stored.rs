//! A namespace's database access outside the room's turn: appending items, and reading old ones.

use dunlin::service::Reply;
use dunlin::{CallOptions, Cluster, Result};
use serde::de::IgnoredAny;

use crate::entry::Entry;
use crate::history::{Capacity, History};
use crate::item::{Item, Published};
use crate::limits::{APPEND_TIMEOUT, LAST_PAGES_MAX, PAGE_COUNT_MAX, START_AGE_MAX};
use crate::pages::{self, HistoryPage, Older, Window};
use crate::payloads::{Append, LiveTables, ReadHistory, Subscribe};
use crate::position::Position;
use crate::rejection;
use crate::shared::{Namespace, call};
use crate::store::{Appended, HistoryStore};

const WHOLE: Capacity = Capacity { count: usize::MAX, len: usize::MAX };
const MINUTE_US: u64 = 60_000_000;

/// The part of a stored history from which a `history` response is selected.
struct Excerpt {
    window: History,
    /// The items from which the window was built, including expired ones.
    items: Vec<Published>,
    /// Whether the store may have more items in the direction of the read.
    continues: bool,
}

impl Namespace {
    /// Writes an item to the store, and delivers it to the channel if that is open.
    pub(crate) async fn append(
        &self,
        store: &dyn HistoryStore,
        cluster: &Cluster,
        key: &str,
        item: Item,
    ) -> Result<Position> {
        let name = self.channel(key);
        let Appended { position, previous } = self.shared.limited(&name, store.append(&name, &item)).await?;
        let Some(previous) = previous else {
            return self.check_duplicate(store, &name, &item, position).await.map(|()| position);
        };

        let item = Published { position, item };
        let added = self.shared.try_with(&name, |channel, room| channel.add_next(room, previous, &item));
        if !matches!(added, Some(Ok(true))) {
            let append = Append { key: key.to_owned(), previous, item };
            let options = CallOptions::default().timeout(APPEND_TIMEOUT).key(key);
            // If this fails, the next poll delivers the item.
            call::<IgnoredAny>(cluster, &self.name, "append", &append, &options).await.ok();
        }
        Ok(position)
    }

    /// Fails if the stored item at `position` has other content than `item`, which has its ID.
    async fn check_duplicate(
        &self,
        store: &dyn HistoryStore,
        name: &str,
        item: &Item,
        position: Position,
    ) -> Result<()> {
        let page = self.shared.limited(name, store.read_before(name, position.number + 1, 1)).await?;
        match page.items.iter().find(|original| original.position == position) {
            Some(original) => item.check_duplicate_of(&original.item),
            // The original has just expired, so a retry adds the item.
            None => Err(rejection::again("the item with this ID expired during the call")),
        }
    }

    /// Whether a position refers to item 0 of a stored channel. For a channel that doesn't exist yet, SQL's
    /// `dunlin.position` returns such a position with the current minute as its time.
    pub(crate) fn is_start(&self, position: Position) -> bool {
        self.store.is_some()
            && position.number == 0
            && position.time_us.is_multiple_of(MINUTE_US)
            && position.time_us >= self.shared.before_us(START_AGE_MAX)
    }

    /// Reads the page with which a `subscribe` response starts, if the store has one.
    pub(crate) async fn read_older(&self, ask: &Subscribe, older: Older) -> Result<Option<Window>> {
        let Some(store) = self.store.as_deref() else { return Ok(None) };
        let name = &self.channel(&ask.key);

        let since = match older.since {
            Some(_) if ask.is_since_start => self.read_start(store, name).await?,
            since => since,
        };
        if let Some(since) = since
            && let Some(history) = self.read_window(store, name, since).await?
        {
            return Ok(Some(Window { history, is_cut: false }));
        }

        // Erased items don't count, so only reading backward reveals where the `last` items start.
        let Older { before: mut start, mut lacking, .. } = older;
        for pages in 0..LAST_PAGES_MAX {
            if lacking == 0 {
                break;
            }
            let count_max = if pages == 0 { lacking.min(PAGE_COUNT_MAX) } else { PAGE_COUNT_MAX };
            let page = self.read_below(store, name, start.number + 1, count_max).await?;
            if page.is_empty() {
                break;
            }
            let (index, still_lacking) = page.last_start(lacking);
            lacking = still_lacking;
            start = page.position_before(index);
        }

        if lacking == older.lacking && start == older.before {
            return Ok(None);
        }
        Ok(self.read_window(store, name, start).await?.map(|history| Window { history, is_cut: lacking > 0 }))
    }

    pub(crate) async fn read_history(&self, store: &dyn HistoryStore, ask: &ReadHistory) -> Result<Reply> {
        let Excerpt { window, continues, .. } = self.read_excerpt(store, ask).await?;
        pages::history(&window, ask, continues)
    }

    /// Same as [`read_history`](Self::read_history), for a caller on this node.
    pub(crate) async fn read_history_page(
        &self,
        store: &dyn HistoryStore,
        ask: &ReadHistory,
    ) -> Result<HistoryPage> {
        let Excerpt { window, items, continues } = self.read_excerpt(store, ask).await?;
        pages::history_page(&window, items, ask, continues)
    }

    async fn read_excerpt(&self, store: &dyn HistoryStore, ask: &ReadHistory) -> Result<Excerpt> {
        let name = &self.channel(&ask.key);
        let expiry_us = self.expiry_us();

        if let Some(after) = ask.after {
            let exact = if self.is_start(after) { self.read_start(store, name).await? } else { Some(after) };
            let exact = exact.ok_or_else(rejection::unknown_position)?;
            let items = self.shared.limited(name, store.read_after(name, exact)).await?;
            let items = items.ok_or_else(rejection::unknown_position)?;
            let mut window = self.window(name, after, &items)?;
            window.expire(expiry_us);
            let continues = !window.is_empty();
            return Ok(Excerpt { window, items, continues });
        }

        let (number, count_max) = ask.range();
        let mut page = self.shared.limited(name, store.read_before(name, number, count_max)).await?;
        let mut window = self.window(name, page.before, &page.items)?;
        if count_max < PAGE_COUNT_MAX && !window.entries().iter().all(Entry::has_content) {
            // Erased items don't count toward the limit, so read a full page instead.
            page = self.shared.limited(name, store.read_before(name, number, PAGE_COUNT_MAX)).await?;
            window = self.window(name, page.before, &page.items)?;
        }

        window.expire(expiry_us);
        let before = window.position_before(0);
        let continues = before.number > 0 && before.time_us >= expiry_us;
        Ok(Excerpt { window, items: page.items, continues })
    }

    pub(crate) async fn live_tables(&self, name: &str) -> Result<LiveTables> {
        let Some(store) = self.store.as_deref() else {
            return Ok(LiveTables { stored: false, tables: None });
        };
        Ok(LiveTables { stored: true, tables: self.shared.limited(name, store.live_tables(name)).await? })
    }

    /// The position of item 0, unless item 1 has expired.
    async fn read_start(&self, store: &dyn HistoryStore, name: &str) -> Result<Option<Position>> {
        let start = self.read_below(store, name, 2, 1).await?.position_before(0);
        Ok(if start.number == 0 { Some(start) } else { None })
    }

    async fn read_below(
        &self,
        store: &dyn HistoryStore,
        name: &str,
        number: u64,
        count_max: usize,
    ) -> Result<History> {
        let page = self.shared.limited(name, store.read_before(name, number, count_max)).await?;
        self.window(name, page.before, &page.items)
    }

    async fn read_window(
        &self,
        store: &dyn HistoryStore,
        name: &str,
        after: Position,
    ) -> Result<Option<History>> {
        let items = self.shared.limited(name, store.read_after(name, after)).await?;
        items.map(|items| self.window(name, after, &items)).transpose()
    }

    fn window(&self, name: &str, before: Position, items: &[Published]) -> Result<History> {
        self.check_order(name, before, items).map(|()| History::of(before, items, WHOLE))
    }

    /// Rejects a page with nonconsecutive numbers, which is possible because other programs write too.
    pub(crate) fn check_order(&self, name: &str, before: Position, items: &[Published]) -> Result<()> {
        if items.iter().zip(before.number + 1..).all(|(item, number)| item.position.number == number) {
            return Ok(());
        }
        let cause = format!("the history of {name} has a gap after {before}");
        self.shared.failures.add(name, cause.clone());
        Err(rejection::no_store(cause))
    }
}
