//! A database that all nodes share, with the rules of the SQL in the guide. A statement takes effect also if its node has given it up, or has crashed.

mod history;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use dunlin::{RoomStore, RoomStoreError, RoomToken, SaveId};
use dunlin_channels::Published;
use tokio::runtime::Handle;
use tokio::time::sleep;

pub(crate) use self::history::Histories;
use crate::application::{RoomId, life_in};
use crate::balancer::lock;
use crate::bug::Bug;
use crate::observation::Observation;
use crate::trace;

const DOWN: &str = "the database is down";

struct Row {
    id: SaveId,
    /// `None` for a room that was closed.
    value: Option<Bytes>,
}

#[derive(Default)]
struct State {
    rows: BTreeMap<RoomId, Row>,
    items: Vec<Published>,
    /// Number of outages that have begun and not ended.
    outages: usize,
    next_save_delay: Duration,
    next_append_delay: Duration,
}

#[derive(Clone)]
pub(crate) struct Store {
    state: Arc<Mutex<State>>,
    latency: Duration,
    machine: Handle,
}

impl Store {
    /// A store on the current runtime.
    pub(crate) fn new(latency: Duration) -> Self {
        Self { state: Arc::default(), latency, machine: Handle::current() }
    }

    pub(crate) fn fail_for(&self, time: Duration) {
        let state = self.state.clone();
        lock(&state).outages += 1;
        self.machine.spawn(async move {
            sleep(time).await;
            lock(&state).outages -= 1;
        });
    }

    pub(crate) fn delay_next_save(&self, delay: Duration) {
        let mut state = lock(&self.state);
        (state.next_save_delay, state.next_append_delay) = (delay, delay);
    }

    async fn execute<T: Send + 'static>(
        &self,
        delay: Duration,
        statement: impl FnOnce(&mut State) -> Result<T, RoomStoreError> + Send + 'static,
    ) -> Result<T, RoomStoreError> {
        let (state, delay) = (self.state.clone(), delay + self.latency);
        let executing = self.machine.spawn(async move {
            sleep(delay).await;
            let mut state = lock(&state);
            if state.outages > 0 { Err(RoomStoreError::failed(DOWN)) } else { statement(&mut state) }
        });
        executing.await.map_err(RoomStoreError::failed)?
    }
}

fn room(service: &str, key: &str) -> RoomId {
    RoomId::parse(service, key).expect("a room of the application")
}

impl RoomStore for Store {
    async fn load(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
    ) -> Result<Option<Bytes>, RoomStoreError> {
        let room = room(service, key);
        let load = move |State { rows, .. }: &mut State| match rows.get_mut(&room) {
            Some(row) if row.id.token > token => Err(RoomStoreError::Superseded),
            Some(row) => {
                row.id = row.id.max(SaveId { token, number: 0 });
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
        let (room, delay) = (room(service, key), std::mem::take(&mut lock(&self.state).next_save_delay));
        let save = move |State { rows, .. }: &mut State| {
            if rows.get(&room).is_some_and(|row| row.id > id) {
                return Err(RoomStoreError::Superseded);
            }
            if Bug::SaveNotWritten.is_planted() && rows.contains_key(&room) {
                return Ok(());
            }
            let earlier = rows.insert(room, Row { id, value: value.clone() }).and_then(|row| row.value);
            match (value, earlier) {
                (Some(value), _) => trace::observe(Observation::Saved { room, life: life_in(&value) }),
                (None, Some(value)) => trace::observe(Observation::Removed { room, life: life_in(&value) }),
                (None, None) => {}
            }
            Ok(())
        };
        self.execute(delay, save).await
    }

    async fn contains(&self, service: &str, key: &str) -> Result<bool, RoomStoreError> {
        let room = room(service, key);
        self.execute(Duration::ZERO, move |state| {
            Ok(state.rows.get(&room).is_some_and(|row| row.value.is_some()))
        })
        .await
    }

    async fn stored_token(&self, service: &str, key: &str) -> Result<Option<RoomToken>, RoomStoreError> {
        let room = room(service, key);
        self.execute(Duration::ZERO, move |state| Ok(state.rows.get(&room).map(|row| row.id.token))).await
    }
}
