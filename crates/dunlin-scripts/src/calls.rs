//! [`Calls`]: orders, limits and counts the requests of a room, or of the code outside all rooms.
//!
//! Invariants: requests to one room, user or channel run one at a time, in order. Others to one service start
//! in order.

use std::sync::Arc;
use std::task::Poll;

use dunlin::{Error, Room};
use foldhash::HashMap;
use parking_lot::Mutex;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use crate::fault::Rejection;
use crate::limits::{CALLS_MAX, OUTSIDE_CALLS_MAX, OUTSIDE_QUEUE_TIME};
use crate::outside::{Outside, Request, Target};

/// Counts calls that have no response yet.
#[derive(Clone, Default)]
pub(crate) struct Unfinished(watch::Sender<usize>);

pub(crate) struct Counted(Unfinished);

impl Unfinished {
    pub(crate) fn add(&self) -> Counted {
        self.0.send_modify(|count| *count += 1);
        Counted(self.clone())
    }

    fn count(&self) -> usize {
        *self.0.borrow()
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

pub(crate) struct Calls {
    outside: Outside,
    /// `None` for the code outside all rooms.
    room: Option<Caller>,
    queues: Mutex<HashMap<Target, Queue>>,
    pub(crate) all: Unfinished,
    /// Those that go to other rooms, users and channels.
    pub(crate) ordered: Unfinished,
}

struct Caller {
    own: Target,
    of_service: Unfinished,
}

/// The requests to one target.
struct Queue {
    /// Closes when the latest request lets the next one start.
    latest: oneshot::Receiver<()>,
    unfinished: Unfinished,
}

/// A request's place in its queue.
struct Ticket {
    previous: Option<oneshot::Receiver<()>>,
    /// Dropping it lets the next request start.
    permit: oneshot::Sender<()>,
}

impl Calls {
    pub(crate) fn of_room(outside: Outside, room: &Room, of_service: Unfinished) -> Arc<Self> {
        let own = Target::Room { service: room.service().to_string(), key: room.key().to_owned() };
        Self::new(outside, Some(Caller { own, of_service }))
    }

    pub(crate) fn outside_rooms(outside: Outside) -> Arc<Self> {
        Self::new(outside, None)
    }

    fn new(outside: Outside, room: Option<Caller>) -> Arc<Self> {
        let queues = Mutex::default();
        Arc::new(Self { outside, room, queues, all: Unfinished::default(), ordered: Unfinished::default() })
    }

    /// Takes the request's place in its target's queue right away, and returns the future that runs it.
    pub(crate) fn queue(
        self: &Arc<Self>,
        request: Request,
    ) -> Result<impl Future<Output = Result<String, Rejection>> + Send + use<>, Rejection> {
        let target = request.target();
        let is_own = self.room.as_ref().is_some_and(|room| room.own == target);
        let is_serial = target.is_serial();
        let (ticket, mut counted) = self.take_ticket(target)?;
        if is_serial {
            counted.push(self.ordered.add());
        }
        if let Some(room) = &self.room {
            counted.push(room.of_service.add());
        }

        let calls = self.clone();
        Ok(async move {
            let _counted = counted;
            if is_own {
                let message = "a room can't call itself: use a method or `setTimer`";
                return Err(Rejection::new(Error::INTERNAL, message, "own_room"));
            }
            let permit = calls.wait_for(ticket).await?;

            // Boxed to keep the future small while it is queued.
            let mut call = Box::pin(calls.outside.run(request));
            if !is_serial {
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

    fn take_ticket(&self, target: Target) -> Result<(Ticket, Vec<Counted>), Rejection> {
        let mut queues = self.queues.lock();
        // Only a full table is swept, and then has space for as many again, so a request's share is constant.
        if queues.len() == queues.capacity() {
            // A receiver can't be awaited once it has reported its end, so only an idle queue's is asked.
            queues.retain(|_, queue| {
                queue.unfinished.count() > 0 || queue.latest.try_recv() == Err(TryRecvError::Empty)
            });
            let len = queues.len();
            queues.shrink_to(2 * len);
            queues.reserve(len);
        }
        self.check_space(queues.get(&target).map_or(0, |queue| queue.unfinished.count()))?;

        let (previous, unfinished) =
            queues.remove(&target).map(|queue| (queue.latest, queue.unfinished)).unzip();
        let unfinished = unfinished.unwrap_or_default();
        let counted = vec![self.all.add(), unfinished.add()];
        let (permit, latest) = oneshot::channel();
        queues.insert(target, Queue { latest, unfinished });
        Ok((Ticket { previous, permit }, counted))
    }

    /// `queued` counts the requests to the same target, so that one stuck room can't use up all the space.
    fn check_space(&self, queued: usize) -> Result<(), Rejection> {
        if self.room.is_some() && self.all.count() >= CALLS_MAX {
            return Err(Rejection::mistake(format!(
                "a room can have at most {CALLS_MAX} unanswered requests"
            )));
        }
        if queued >= CALLS_MAX || self.all.count() >= OUTSIDE_CALLS_MAX {
            let message = "cannot send a request: too many earlier ones have no response yet";
            return Err(Rejection::new(Error::UNAVAILABLE, message, "overloaded"));
        }
        Ok(())
    }

    /// Returns the ticket's permit once its request may start.
    async fn wait_for(&self, Ticket { previous, permit }: Ticket) -> Result<oneshot::Sender<()>, Rejection> {
        let Some(mut previous) = previous else { return Ok(permit) };
        // A room doesn't await most of its requests, and could not retry one that expired here.
        if self.room.is_some() {
            previous.await.ok();
            return Ok(permit);
        }
        if timeout(OUTSIDE_QUEUE_TIME, &mut previous).await.is_ok() {
            return Ok(permit);
        }

        // The next request must still wait for the running one.
        tokio::spawn(async move {
            previous.await.ok();
            drop(permit);
        });
        let message = "the request was not sent, because earlier ones to the same target took too long";
        Err(Rejection::new(Error::TIMEOUT, message, "not_sent"))
    }
}
