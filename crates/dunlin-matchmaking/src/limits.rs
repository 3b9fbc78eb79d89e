//! Matchmaking's limits and timeouts, each with its reason.

use std::time::Duration;

/// How long a seat stays reserved: enough to reconnect, or to accept a match in a dialog.
pub(crate) const SEAT_TIME: Duration = Duration::from_secs(15);
/// Timeout for a call to a game's room. It's short because a queue or other players wait meanwhile.
pub(crate) const CALL_TIME: Duration = Duration::from_secs(2);
/// Timeout for opening a room for `find`. It outlasts the watchdog of a script, and a silent node's lease.
pub(crate) const OPEN_TIME: Duration = Duration::from_secs(5);
/// The strikes with one cause after which a filter's next room is a trial. A failed trial is then the third
/// strike, which parks a room too.
pub(crate) const SUSPECT_STRIKES: u32 = 2;
/// How long a trial runs without players. It outlasts the watchdog of a script.
pub(crate) const TRIAL_TIME: Duration = Duration::from_secs(3);
/// How long a failed trial parks its filter. The next trial stalls a Node process again.
pub(crate) const FILTER_PARK_TIME: Duration = Duration::from_secs(5 * 60);
/// The failed trials after which a user may only use filters that have worked.
pub(crate) const FAILED_TRIALS_MAX: usize = 3;
/// How long that lasts. It is short, because the user may just have tried several bad maps.
pub(crate) const USER_PARK_TIME: Duration = Duration::from_secs(60);
/// How long the matchmaker remembers what it has opened a room for: as long as a strike counts.
pub(crate) const RECENT_ROOM_TIME: Duration = Duration::from_secs(10 * 60);
/// The most rooms that it remembers, in about 500 KB. A filter that fails does so in its newest rooms.
pub(crate) const RECENT_ROOMS_MAX: usize = 4_096;
/// How many deserted rooms a search tries before it opens a new one. Their players may be back.
pub(crate) const DESERTED_TRIES_MAX: usize = 4;
/// Rooms that a user's record remembers, each for another service or filter. Clients choose filters.
pub(crate) const SEATS_PER_USER_MAX: usize = 8;
/// How often the room list is reread. It doesn't change any faster.
pub(crate) const LIST_INTERVAL: Duration = Duration::from_millis(250);
/// How long after its last reservation a new or moving room may be missing from the room list.
pub(crate) const LIST_LAG: Duration = Duration::from_secs(2);
/// How long a room is skipped after a failed call. By then, a dead node's rooms have left the list.
pub(crate) const FAILURE_PAUSE: Duration = Duration::from_secs(5);
/// How long the matchmaker expects a filter's next room to be as large as its last. Clients choose filters,
/// so it must forget them.
pub(crate) const SIZE_TIME: Duration = Duration::from_secs(60);
/// How long a queue skips a player who may open no room, so that the others are matched without that player.
pub(crate) const LIMITED_PAUSE: Duration = Duration::from_secs(5);
/// How long a user may be absent from the queue before the search is dropped. A reconnect takes less.
pub(crate) const RETURN_TIME: Duration = Duration::from_secs(5);
/// When an unstarted match cancels itself. This is a fallback: a live queue cancels it sooner.
pub(crate) const GATHER_TIME: Duration = Duration::from_secs(20);
/// The failed returns to a match that free a player. After the first, a retry or a new token may succeed.
pub(crate) const FAILED_RETURNS_MAX: u8 = 2;
/// Maximum matches that a queue opens per tick. It opens them concurrently.
pub(crate) const MATCHES_PER_TICK_MAX: usize = 256;
/// Maximum length of a party ID in bytes. The ID may come from a client.
pub(crate) const PARTY_ID_LEN_MAX: usize = 128;
/// Maximum length of a room key in bytes, as enforced by `dunlin`.
pub(crate) const ROOM_KEY_LEN_MAX: usize = 128;
/// Maximum current-match lookups per tick. They run concurrently.
pub(crate) const LOOKUPS_PER_TICK_MAX: usize = 1_024;
/// Delay before a user's match record first checks for expiry. Players who requeue sooner reuse it.
pub(crate) const CLAIM_CHECK_TIME: Duration = Duration::from_secs(300);
/// How long a party keeps a friend's place after their session closes: enough to reload a page.
pub(crate) const PARTY_RETURN_TIME: Duration = Duration::from_secs(10);
/// How long a seat search is retried. By then, a dead node's rooms can open elsewhere.
pub(crate) const RETRY_TIME: Duration = Duration::from_secs(6);
/// Pause between those retries.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Pause between attempts to record a match's result. A healthy database responds well within it.
pub(crate) const FINISH_PAUSE: Duration = Duration::from_secs(5);
