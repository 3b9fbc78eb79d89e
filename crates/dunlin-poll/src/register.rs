//! The only unsafe line of the product: registering the poll's descriptor in the runtime. Read the proof
//! before you change it.
//!
//! `AsyncFd::register` is unsafe because an arbitrary `AsRawFd` could close its descriptor, or return another
//! one, while it is registered in the runtime. Here the type is fixed: `OwnedPoll` wraps a `mio::Poll` that
//! is created in [`crate::AwaitablePoll::new`], moved in, and only accessed by mutable reference for the call
//! of `mio::Poll::poll`. `mio::Poll` keeps one descriptor from its creation to its drop, and `AsyncFd`
//! deregisters before it drops its content. So the descriptor stays open and the same while it is registered.
#![expect(unsafe_code, reason = "the proof is in the header of this file")]

use std::io;

use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use crate::OwnedPoll;

/// Registers the poll with the current runtime, for readability.
pub(crate) fn register(poll: OwnedPoll) -> io::Result<AsyncFd<OwnedPoll>> {
    // SAFETY: `OwnedPoll` has the same open descriptor until the `AsyncFd` is dropped; see the header.
    unsafe { AsyncFd::register_with_interest(poll, Interest::READABLE) }.map_err(io::Error::from)
}
