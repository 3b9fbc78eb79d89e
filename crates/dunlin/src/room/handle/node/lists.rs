//! This node's room lists: the `dunlin-cluster-proto` state machine behind a lock, and a timer that updates
//! it while any list is in use.
//!
//! Invariant: messages to another node are sent in the order in which the state machine created them.

use std::sync::Arc;

use dunlin_cluster_proto::Time;
use dunlin_cluster_proto::rooms::limits::LIST_INTERVAL;
use dunlin_cluster_proto::rooms::{ListMessage, RoomList, RoomLists};
use dunlin_ids::NodeId;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::LocalServices;
use crate::context::AppContext;
use crate::room::limits::LIST_TIMEOUT;
use crate::timer::Timer;

#[derive(Default)]
pub(in crate::room) struct Lists {
    state: Mutex<State>,
    /// Wakes callers that are waiting for a list.
    updated: Notify,
}

#[derive(Default)]
struct State {
    lists: RoomLists,
    /// When the first list was used.
    began: Option<Instant>,
    /// Runs while any list is in use.
    timer: Option<Timer>,
}

impl State {
    fn now(&mut self) -> Time {
        self.began.get_or_insert_with(Instant::now).elapsed()
    }
}

impl LocalServices {
    /// Returns a service's rooms on all nodes, and the list's current time. The first caller waits for the
    /// other nodes to send their rooms.
    pub(in crate::room) async fn list(&self, app: &Arc<AppContext>, service: &str) -> (RoomList, Time) {
        let reading = async {
            loop {
                let updated = self.lists.updated.notified();
                if let Some(list) = self.read_list(app, service) {
                    return list;
                }
                updated.await;
            }
        };
        match timeout(LIST_TIMEOUT, reading).await {
            Ok(list) => list,
            Err(_) => {
                let mut state = self.lists.state.lock();
                (state.lists.read_incomplete(service), state.now())
            }
        }
    }

    fn read_list(&self, app: &Arc<AppContext>, service: &str) -> Option<(RoomList, Time)> {
        let mut state = self.lists.state.lock();
        let now = state.now();
        if let Some(list) = state.lists.read(now, service) {
            return Some((list, now));
        }
        self.update(app, &mut state);
        Some((state.lists.read(now, service)?, now))
    }

    pub(crate) fn handle_list_message(&self, app: &Arc<AppContext>, from: NodeId, message: ListMessage) {
        let mut state = self.lists.state.lock();
        let now = state.now();
        match &message {
            ListMessage::List { service, is_end: false } if self.get(service).is_none() => return,
            ListMessage::List { .. } => {
                state.lists.handle_message(now, from, message);
                self.update(app, &mut state);
            }
            ListMessage::Listed(_) => state.lists.handle_message(now, from, message),
        }
        drop(state);
        self.lists.updated.notify_waiters();
    }

    /// Collects the changes since the last update and sends them to other nodes. Also starts or stops the
    /// timer.
    fn update(&self, app: &Arc<AppContext>, state: &mut State) {
        let now = state.now();
        let cluster = app.room_cluster.get();
        let lists = &mut state.lists;

        for service in lists.services() {
            let changes = self.get(&service).map(|local| local.table().take_changes());
            lists.handle_rooms(now, &service, changes.unwrap_or_default());
            let hosts = cluster.map(|cluster| cluster.room_hosts(&service));
            lists.handle_hosts(&service, &hosts.unwrap_or_default());
        }

        for service in lists.handle_tick(now) {
            if let Some(local) = self.get(&service) {
                *local.table().changed.lock() = None;
            }
        }

        while let Some((to, message)) = lists.poll_message() {
            if !cluster.is_some_and(|cluster| cluster.send_list_message(to, message)) {
                lists.forget_reader(to);
            }
        }

        if lists.services().is_empty() {
            if let Some(timer) = state.timer.take() {
                timer.stop();
            }
        } else if state.timer.is_none() {
            state.timer = self.start_timer(app);
        }
    }

    fn start_timer(&self, app: &Arc<AppContext>) -> Option<Timer> {
        let timers = app.own_routes().ok()?.parts().timers();
        let app = Arc::downgrade(app);
        let update = move || {
            let app = app.clone();
            async move {
                if let Some(app) = app.upgrade()
                    && let Ok(routes) = app.own_routes()
                {
                    let services = &routes.parts().rooms;
                    services.update(&app, &mut services.lists.state.lock());
                    services.lists.updated.notify_waiters();
                }
            }
        };
        // This fails while the node is shutting down.
        timers.every(LIST_INTERVAL, update).ok()
    }
}
