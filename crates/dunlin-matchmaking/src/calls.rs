//! What the matchmaker and queues need to call the rooms of a game.

use dunlin::{Error, Result};

use crate::limits::CALL_TIME;

/// A key for a new room: unique, but no secret. A route with `create` would open all rooms on this node.
pub(crate) fn new_key() -> String {
    format!("{:032x}", fastrand::u128(..))
}

/// Runs a call to a game's room within [`CALL_TIME`].
pub(crate) async fn in_time<T>(call: impl Future<Output = Result<T>>) -> Result<T> {
    let outcome = tokio::time::timeout(CALL_TIME, call).await;
    outcome.map_err(|late| Error::timeout("the room of the game does not answer").with_cause(late))?
}
