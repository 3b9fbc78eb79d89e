//! [`finish_match`]: records a match's result outside its room. It knows nothing of queues or databases.
//!
//! Invariant: the room is saved before the result is recorded, and ends only afterward.

use dunlin::{Deferred, Error, Result, Room};

use crate::limits::FINISH_PAUSE;

/// Saves the match, runs `record` to store its result, and then ends the room.
///
/// Return it from a `#[request(internal, deferred)]` handler without a payload, and pass that handler's
/// `route`. It is called again every 5 seconds until all steps have succeeded, even after a crash. So freeze
/// the result first, and make `record` idempotent.
///
/// # Errors
///
/// Same as [`Room::set_deadline`]. The response fails with 503 if the save does, or with `record`'s error.
pub fn finish_match(
    room: &Room,
    route: &str,
    record: impl Future<Output = Result<()>> + Send + 'static,
) -> Result<Deferred<()>> {
    room.set_deadline("$finish", FINISH_PAUSE, route, &())?;
    let saved = room.save();
    let room = room.clone();
    Ok(Deferred::new(async move {
        // Otherwise a crash could reopen the match, and its players could reach a different result.
        if room.is_saved() && !saved.await {
            return Err(Error::unavailable("cannot save the match"));
        }
        record.await?;
        // If the room has moved meanwhile, the retry ends it on its new host.
        room.end();
        Ok(())
    }))
}
