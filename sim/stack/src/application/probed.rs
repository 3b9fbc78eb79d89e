//! The services that witnesses call in a run with a trouble. Two of them can be slow.

use std::sync::Arc;
use std::time::Duration;

use dunlin::{App, Msg, Result, State, service};
use dunlin_channels::{ChannelRules, Grant, WithChannels as _};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::bug::Bug;
use crate::plan::Fault;

/// Time that a call of the mill takes, unless its handler is slow.
pub(crate) const MILL_TIME: Duration = Duration::from_millis(150);

/// The current trouble, if it is one of the application or its clients.
#[derive(Clone, Default)]
pub(crate) struct Load {
    trouble: Arc<Mutex<Option<Fault>>>,
    /// Held while the mill works. Only a planted bug lets others wait for it.
    millstone: Arc<tokio::sync::Mutex<()>>,
}

impl Load {
    /// Begins a trouble. The future ends it.
    pub(crate) fn lasting(&self, fault: Fault) -> impl Future<Output = ()> + use<> {
        let trouble = self.trouble.clone();
        *trouble.lock() = Some(fault);
        let time = if Bug::SlownessStays.is_planted() { 2 * fault.time() } else { fault.time() };
        async move {
            sleep(time).await;
            *trouble.lock() = None;
        }
    }

    pub(crate) fn trouble(&self) -> Option<Fault> {
        *self.trouble.lock()
    }
}

/// Payload of all calls of rooms.
#[derive(Serialize, Deserialize)]
pub(crate) struct Visit {
    pub(crate) key: String,
    /// A text that is unique in a run.
    pub(crate) mark: String,
}

#[derive(Default)]
struct Booth;

#[service(room, ephemeral, idle = "1s")]
impl Booth {
    #[request(enter = key)]
    async fn visit(&mut self, Msg(_visit): Msg<Visit>) -> Result<()> {
        Ok(())
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Locker {
    mark: String,
}

#[service(room, many, saved = "500ms", idle = "1s")]
impl Locker {
    #[request(enter = key)]
    async fn visit(&mut self, Msg(visit): Msg<Visit>) -> Result<()> {
        self.mark = visit.mark;
        Ok(())
    }
}

#[derive(Default)]
struct Mill;

#[service(room, ephemeral, idle = "1s")]
impl Mill {
    #[request(enter = key)]
    async fn visit(&mut self, State(load): State<Load>, Msg(_visit): Msg<Visit>) -> Result<()> {
        let _working = load.millstone.lock().await;
        sleep(if let Some(Fault::SlowHandler { delay, .. }) = load.trouble() { delay } else { MILL_TIME })
            .await;
        Ok(())
    }
}

struct Echo;

#[service]
impl Echo {
    #[request]
    async fn ping(&self, State(load): State<Load>) -> Result<()> {
        if Bug::EchoWaitsForMill.is_planted() {
            drop(load.millstone.lock().await);
        }
        Ok(())
    }
}

pub(super) fn add_to(app: App, load: &Load) -> App {
    let checked = load.clone();
    let news = ChannelRules::allow(move |_, _, _| {
        let trouble = checked.trouble();
        async move {
            if let Some(Fault::SlowChecks { delay, .. }) = trouble {
                sleep(delay).await;
            }
            Ok(Grant::new())
        }
    });
    let notes = ChannelRules::anyone().history(100, Duration::from_secs(3_600)).stored();
    let app = app.state(load.clone()).service(Echo).rooms::<Booth>().rooms::<Locker>().rooms::<Mill>();
    app.channels("news", news).channels("notes", notes)
}
