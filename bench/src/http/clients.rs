//! The clients: a common trait, and a file for each client.

mod dunlin;
mod hyper;
mod hyper_util;
#[cfg(feature = "reqwest")]
mod reqwest;

use std::future::Future;

use anyhow::{Result, ensure};
use bytes::Bytes;

pub use self::dunlin::Dunlin;
pub use self::hyper::Hyper;
pub use self::hyper_util::HyperUtil;
#[cfg(feature = "reqwest")]
pub use self::reqwest::Reqwest;

/// Idle connections that a client may keep: more than there are tasks, so that none is closed for this reason.
const IDLE_MAX: usize = 4096;

/// A client, shared by all tasks.
pub trait Client: Send + Sync + 'static {
    /// Sender of one task.
    type Session: Session;

    /// Creates the sender of another task.
    fn session(&self) -> impl Future<Output = Result<Self::Session>> + Send;
}

/// Sends the requests of one task.
pub trait Session: Send + 'static {
    /// Sends a GET request and reads the body of the response.
    fn get(&mut self) -> impl Future<Output = Result<Bytes>> + Send;
}

/// When the request fails, or the status is not a success.
fn check(status: http::StatusCode) -> Result<()> {
    ensure!(status.is_success(), "the server answered {status}");
    Ok(())
}
