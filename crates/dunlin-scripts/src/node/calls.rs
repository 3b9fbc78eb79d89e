//! [`Calls`]: orders and counts a room's calls, which its handlers needn't await.
//!
//! Invariants: calls to one room run one at a time, in order. Other calls to one service start in order.

use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use dunlin::Room;
use dunlin_http::BoxError;
use foldhash::HashMap;
use parking_lot::Mutex;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{oneshot, watch};

use super::limits::CALLS_MAX;
use crate::fault::Rejection;

/// Counts calls that have no response yet.
#[derive(Clone, Default)]
pub(crate) struct Unfinished(watch::Sender<usize>);

pub(super) struct Counted(Unfinished);

impl Unfinished {
    pub(super) fn add(&self) -> Counted {
        self.0.send_modify(|count| *count += 1);
        Counted(self.clone())
    }

    /// Waits until there are none.
    pub(crate) async fn finish(&self) {
        self.0.subscribe().wait_for(|count| *count == 0).await.expect("`self` is a sender");
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.0.send_modify(|count| *count -= 1);
    }
}

#[derive(PartialEq, Eq, Hash)]
struct Target {
    service: String,
    key: Option<String>,
}

pub(crate) struct Calls {
    own: Target,
    /// Each receiver closes when the target's latest call lets the next one start.
    latest: Mutex<HashMap<Target, oneshot::Receiver<()>>>,
    of_room: Unfinished,
    /// Those that go to other rooms.
    pub(crate) ordered: Unfinished,
    of_service: Unfinished,
}

impl Calls {
    pub(crate) fn new(room: &Room, of_service: Unfinished) -> Arc<Self> {
        let own = Target { service: room.service().to_string(), key: Some(room.key().to_owned()) };
        Arc::new(Self {
            own,
            latest: Mutex::default(),
            of_room: Unfinished::default(),
            ordered: Unfinished::default(),
            of_service,
        })
    }

    /// Takes the call's place in its target's queue right away, and returns the future that makes it.
    pub(crate) fn queue<T, F: Future<Output = Result<T, Rejection>>>(
        &self,
        service: &str,
        key: Option<&str>,
        call: F,
    ) -> Result<impl Future<Output = F::Output> + use<T, F>, BoxError> {
        if *self.of_room.0.borrow() >= CALLS_MAX {
            return Err(format!("a room can have at most {CALLS_MAX} unanswered requests").into());
        }
        let counted = [self.of_room.add(), self.of_service.add()];
        let target = Target { service: service.to_owned(), key: key.map(str::to_owned) };
        let is_own = target == self.own;
        let is_room = key.is_some();
        let ordered = if is_room { Some(self.ordered.add()) } else { None };

        let (permit, next) = oneshot::channel();
        let mut latest = self.latest.lock();
        latest.retain(|_, call| call.try_recv() == Err(TryRecvError::Empty));
        let previous = latest.insert(target, next);

        Ok(async move {
            let _counted = (counted, ordered);
            if is_own {
                let message = "a room can't call itself: use a method or `setTimer`".to_owned();
                return Err(Rejection { code: 500, message, reason: Some("own_room".to_owned()) });
            }
            if let Some(previous) = previous {
                previous.await.ok();
            }

            let mut call = pin!(call);
            if !is_room {
                let first_poll =
                    std::future::poll_fn(|context| Poll::Ready(call.as_mut().poll(context))).await;
                drop(permit);
                if let Poll::Ready(result) = first_poll {
                    return result;
                }
            }
            call.await
        })
    }
}
