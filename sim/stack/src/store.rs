//! A database that all nodes share, with the rules of the SQL in the guide. A statement takes effect even if
//! its node has given it up, or has crashed.

mod history;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use dunlin::{Hold, RoomHolder, RoomStore, RoomStoreError, RoomToken, SaveId, TimedSave};
use dunlin_channels::Published;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

pub(crate) use self::history::Histories;
use crate::application::bout::{self, BOUT};
use crate::application::{RoomId, life_in};
use crate::bug::Bug;
use crate::machine::LAG_MAX;
use crate::observation::{InBout, Observation};
use crate::trace;

const DOWN: &str = "the database is down";

struct Row {
    id: SaveId,
    /// `None` for a room that was closed.
    value: Option<Bytes>,
    /// When the room has to be opened for a deadline. Only a room with a value has one.
    wake_at: Option<SystemTime>,
}

/// What is wrong between a node and the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Obstacle {
    Down,
    /// Each statement is late by this time.
    Slow(Duration),
    /// Statements wait until the obstacle ends.
    Hung,
}

#[derive(Default)]
struct State {
    /// By service and key.
    rows: BTreeMap<(String, String), Row>,
    /// The holder of each open room, and its greatest token.
    holds: BTreeMap<(String, String), (u64, RoomToken)>,
    /// Until when each holder is live.
    holders: BTreeMap<u64, Instant>,
    /// By channel.
    items: BTreeMap<String, Vec<Published>>,
    /// Those that have begun and not ended, each with its node; `None` for all.
    obstacles: Vec<(Option<usize>, Obstacle)>,
    next_save_delay: Duration,
    next_append_delay: Duration,
}

impl State {
    fn obstacles(&self, node: Option<usize>) -> impl Iterator<Item = Obstacle> {
        self.obstacles
            .iter()
            .filter(move |(of, _)| of.is_none() || *of == node)
            .map(|(_, obstacle)| *obstacle)
    }

    fn is_hung(&self, node: Option<usize>) -> bool {
        self.obstacles(node).any(|obstacle| obstacle == Obstacle::Hung)
    }

    fn is_down(&self, node: Option<usize>) -> bool {
        self.obstacles(node).any(|obstacle| obstacle == Obstacle::Down)
    }
}

#[derive(Clone)]
pub(crate) struct Store {
    /// The node that has this handle; `None` for another program.
    node: Option<usize>,
    state: Arc<Mutex<State>>,
    latency: Duration,
    machine: Handle,
}

impl Store {
    /// A store on the current runtime.
    pub(crate) fn new(latency: Duration) -> Self {
        Self { node: None, state: Arc::default(), latency, machine: Handle::current() }
    }

    /// The handle of a node.
    pub(crate) fn of(&self, node: usize) -> Self {
        Self { node: Some(node), ..self.clone() }
    }

    /// Lets one node, or all, have an obstacle for a time.
    pub(crate) fn obstruct(&self, node: Option<usize>, obstacle: Obstacle, time: Duration) {
        let state = self.state.clone();
        state.lock().obstacles.push((node, obstacle));
        self.machine.spawn(async move {
            sleep(time).await;
            let obstacles = &mut state.lock().obstacles;
            let index = obstacles.iter().position(|other| *other == (node, obstacle));
            obstacles.remove(index.expect("only this task removes its obstacle"));
        });
    }

    /// Whether the stored value of a room contains a text.
    pub(crate) fn has_text(&self, service: &str, key: &str, text: &str) -> bool {
        let value = self.state.lock().rows.get(&name(service, key)).and_then(|row| row.value.clone());
        value.is_some_and(|value| String::from_utf8_lossy(&value).contains(text))
    }

    /// Duration of a statement that begins now.
    fn statement_time(&self) -> Duration {
        self.latency + self.slowness()
    }

    /// What faults add to that.
    fn slowness(&self) -> Duration {
        let delay = |obstacle| if let Obstacle::Slow(delay) = obstacle { delay } else { Duration::ZERO };
        self.state.lock().obstacles(self.node).map(delay).sum()
    }

    pub(crate) fn delay_next_save(&self, delay: Duration) {
        let mut state = self.state.lock();
        state.next_save_delay = delay;
        state.next_append_delay = delay;
    }

    async fn execute<T: Send + 'static>(
        &self,
        delay: Duration,
        statement: impl FnOnce(&mut State) -> Result<T, RoomStoreError> + Send + 'static,
    ) -> Result<T, RoomStoreError> {
        let state = self.state.clone();
        let node = self.node;
        let delay = delay + self.statement_time();
        let executing = self.machine.spawn(async move {
            sleep(delay).await;
            while state.lock().is_hung(node) {
                sleep(LAG_MAX).await;
            }
            let mut state = state.lock();
            if state.is_down(node) { Err(RoomStoreError::failed(DOWN)) } else { statement(&mut state) }
        });
        executing.await.map_err(RoomStoreError::failed)?
    }

    async fn write(&self, service: &str, key: &str, row: Row) -> Result<(), RoomStoreError> {
        let checked = RoomId::parse(service, key);
        let room = name(service, key);
        let delay = std::mem::take(&mut self.state.lock().next_save_delay);
        let save = move |State { rows, .. }: &mut State| {
            if rows.get(&room).is_some_and(|stored| stored.id > row.id) {
                return Err(RoomStoreError::Superseded);
            }
            if Bug::SaveNotWritten.is_planted() && rows.contains_key(&room) {
                return Ok(());
            }
            if room.0 == BOUT {
                bout::report_save(&room.1, row.id.token, row.value.as_deref());
            }

            let value = row.value.clone();
            let earlier = rows.insert(room, row).and_then(|row| row.value);
            let Some(room) = checked else { return Ok(()) };
            match (value.as_deref().and_then(life_in), earlier.as_deref().and_then(life_in)) {
                (Some(life), _) => trace::observe(Observation::Saved { room, life }),
                (None, Some(life)) => trace::observe(Observation::Removed { room, life }),
                (None, None) => {}
            }
            Ok(())
        };
        self.execute(delay, save).await
    }
}

fn name(service: &str, key: &str) -> (String, String) {
    (service.to_owned(), key.to_owned())
}

impl RoomStore for Store {
    async fn load(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
    ) -> Result<Option<Bytes>, RoomStoreError> {
        let room = name(service, key);
        let load = move |State { rows, .. }: &mut State| match rows.get_mut(&room) {
            Some(row) if row.id.token > token => Err(RoomStoreError::Superseded),
            Some(row) => {
                row.id = row.id.max(SaveId { token, number: 0 });
                if room.0 == BOUT {
                    bout::report(&room.1, InBout::Loaded { token });
                }
                Ok(row.value.clone())
            }
            None => Ok(None),
        };
        self.execute(Duration::ZERO, load).await
    }

    async fn save_in_order(
        &self,
        service: &str,
        key: &str,
        id: SaveId,
        value: Option<Bytes>,
    ) -> Result<(), RoomStoreError> {
        self.write(service, key, Row { id, value, wake_at: None }).await
    }

    fn can_wake(&self) -> bool {
        true
    }

    async fn save_with_wake_time(
        &self,
        service: &str,
        key: &str,
        save: TimedSave,
    ) -> Result<(), RoomStoreError> {
        let row = Row { id: save.id, value: Some(save.value), wake_at: Some(save.wake_at) };
        self.write(service, key, row).await
    }

    async fn claim_due_rooms(
        &self,
        services: &[&str],
        due: SystemTime,
        retry_at: SystemTime,
        count_max: usize,
    ) -> Result<Vec<(String, String)>, RoomStoreError> {
        let services: Vec<String> = services.iter().map(|service| (*service).to_owned()).collect();
        let claim = move |State { rows, .. }: &mut State| {
            let is_due = |row: &Row| row.wake_at.is_some_and(|at| at <= due);
            let mut found: Vec<_> =
                rows.iter_mut().filter(|(room, row)| services.contains(&room.0) && is_due(row)).collect();
            found.sort_by_key(|(_, row)| row.wake_at);
            found.truncate(if Bug::RoomNotWoken.is_planted() { 0 } else { count_max });

            let mut claimed = Vec::new();
            for (room, row) in found {
                row.wake_at = Some(retry_at);
                claimed.push(room.clone());
            }
            Ok(claimed)
        };
        self.execute(Duration::ZERO, claim).await
    }

    async fn contains(&self, service: &str, key: &str) -> Result<bool, RoomStoreError> {
        let room = name(service, key);
        self.execute(Duration::ZERO, move |state| {
            Ok(state.rows.get(&room).is_some_and(|row| row.value.is_some()))
        })
        .await
    }

    async fn sample_rooms(
        &self,
        service: &str,
        count_max: usize,
    ) -> Result<Vec<(String, Bytes)>, RoomStoreError> {
        let service = service.to_owned();
        self.execute(Duration::ZERO, move |state| {
            let rows = state.rows.iter().filter(|(room, _)| room.0 == service);
            Ok(rows
                .filter_map(|(room, row)| Some((room.1.clone(), row.value.clone()?)))
                .take(count_max)
                .collect())
        })
        .await
    }

    async fn check_health(&self, service: &str, _key: Option<&str>) -> Result<(), RoomStoreError> {
        self.contains(service, "$check").await.map(drop)
    }

    async fn stored_token(&self, service: &str, key: &str) -> Result<Option<RoomToken>, RoomStoreError> {
        let room = name(service, key);
        self.execute(Duration::ZERO, move |state| Ok(state.rows.get(&room).map(|row| row.id.token))).await
    }

    async fn hold_room(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
        holder: &RoomHolder,
    ) -> Result<Hold, RoomStoreError> {
        let room = name(service, key);
        let id = holder.id;
        let hold = move |State { holds, holders, .. }: &mut State| {
            let now = Instant::now();
            let held = holds.entry(room).or_insert((id, token));
            if held.0 != id
                && let Some(until) = holders.get(&held.0)
                && *until > now
            {
                return Ok(Hold::Refused { name: held.0.to_string(), time_left: *until - now });
            }

            *held = (id, if held.0 == id { held.1.max(token) } else { token });
            holders.insert(id, now + RoomHolder::TIME);
            Ok(Hold::Granted)
        };
        self.execute(Duration::ZERO, hold).await
    }

    async fn release_room(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
        holder: &RoomHolder,
    ) -> Result<(), RoomStoreError> {
        let room = name(service, key);
        let id = holder.id;
        let release = move |State { holds, .. }: &mut State| {
            holds.retain(|other, held| *other != room || held.0 != id || held.1 > token);
            Ok(())
        };
        self.execute(Duration::ZERO, release).await
    }

    async fn renew_holder(&self, holder: &RoomHolder, time: Duration) -> Result<(), RoomStoreError> {
        let id = holder.id;
        let renew = move |State { holders, .. }: &mut State| {
            holders.insert(id, Instant::now() + time);
            Ok(())
        };
        self.execute(Duration::ZERO, renew).await
    }
}
