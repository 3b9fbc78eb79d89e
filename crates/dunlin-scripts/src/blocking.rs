//! Lets synchronous code wait for a script: while a program loads, and while dunlin decodes a room.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Instant;

use crate::fault::Thrown;
use crate::limits::BLOCKING_TIME;

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Blocks on a future that needs no tokio runtime. Unlike tokio's function, this works inside one too.
pub(crate) fn block_on<T>(future: impl Future<Output = Result<T, Thrown>>) -> Result<T, Thrown> {
    let deadline = Instant::now() + BLOCKING_TIME;
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    // A task that has used up its budget would only be woken after this function has returned.
    let mut future = pin!(tokio::task::unconstrained(future));

    loop {
        if let Poll::Ready(result) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return result;
        }
        let left = deadline.checked_duration_since(Instant::now());
        thread::park_timeout(left.ok_or_else(|| Thrown::new("waiting for the Node process timed out"))?);
    }
}
