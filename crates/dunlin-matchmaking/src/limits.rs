//! All limits of matchmaking, each with its reason.

use std::time::Duration;

/// Time for which a seat is reserved: enough to reconnect, or to accept a match in a dialog.
pub(crate) const SEAT_TIME: Duration = Duration::from_secs(15);
/// Time limit on a call to a game's room. The other players of the matchmaker or queue wait meanwhile.
pub(crate) const CALL_TIME: Duration = Duration::from_secs(2);
/// Time between two reads of the list of rooms, which changes no more often.
pub(crate) const LIST_INTERVAL: Duration = Duration::from_millis(250);
/// Time after its last reservation in which a room may be missing from lists, because it is new or moves.
pub(crate) const LIST_LAG: Duration = Duration::from_secs(2);
/// Time for which a room is not asked after a failure. The rooms of a dead node have left the list by then.
pub(crate) const FAILURE_PAUSE: Duration = Duration::from_secs(5);
/// Time after which a user without a session in the queue has given up. A reconnect takes less.
pub(crate) const RETURN_TIME: Duration = Duration::from_secs(5);
/// Time after which a match that has not started ends by itself. A queue that runs ends it earlier.
pub(crate) const GATHER_TIME: Duration = Duration::from_secs(20);
/// Matches that a queue opens in one tick, all at the same time.
pub(crate) const MATCHES_PER_TICK_MAX: usize = 256;
/// Length of a party's ID in bytes. It may come from a client.
pub(crate) const PARTY_ID_LEN_MAX: usize = 128;
/// Length of a room's key in bytes, which `dunlin` enforces.
pub(crate) const ROOM_KEY_LEN_MAX: usize = 128;
/// Users whose current match a queue looks up in one tick, all at the same time.
pub(crate) const LOOKUPS_PER_TICK_MAX: usize = 1_024;
/// Time after which the record of a user's match first checks whether it can be deleted. Players who queue
/// again sooner reuse it.
pub(crate) const CLAIM_CHECK_TIME: Duration = Duration::from_secs(300);
/// Time for which a party keeps the place of a friend whose session has ended: enough to reload a page.
pub(crate) const PARTY_RETURN_TIME: Duration = Duration::from_secs(10);
/// Time in which a search for seats is retried. The rooms of a dead node can open elsewhere by then.
pub(crate) const RETRY_TIME: Duration = Duration::from_secs(6);
/// Pause before such a retry.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(500);
