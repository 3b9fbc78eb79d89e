//! Every limit of the Node engine, with its reason. `js/node/watchdog.cjs` limits loops.

use std::time::Duration;

/// The minimum time between two batches of posted jobs. Waking the process costs more than most jobs.
pub(super) const BATCH_TIME: Duration = Duration::from_millis(5);
/// How much longer they wait after a batch with a tick. Rooms tick on beats that are up to 5 ms apart, by
/// timers that round to 1 ms. Without this, posted jobs would often leave just before the next beat's batch.
pub(super) const BEAT_JITTER: Duration = Duration::from_millis(2);
/// A room's posted jobs between two replies. The next one waits, so that a slow script slows its senders.
pub(super) const POSTED_MAX: u32 = 64;
/// A longer message never waits for a tick. With the previous limit, this bounds what a room holds.
pub(super) const HELD_PAYLOAD_LEN_MAX: usize = 512;
/// A request's reply brings the parts if a round can run within this time. Rounds count whole milliseconds.
pub(super) const ROUND_LEAD: Duration = Duration::from_millis(1);
/// The unsent bytes from which no room posts. Each can then add only the one job that it awaits.
pub(super) const OUTBOX_LEN_MAX: usize = 4 << 20;
/// A longer batch is left to the writer thread. The socket would take only a part of it anyway.
pub(super) const DIRECT_LEN_MAX: usize = 64 << 10;
/// A frame from the process. It also stops packing a state at this length, which is more than dunlin saves.
pub(super) const FRAME_LEN_MAX: usize = 128 << 20;
/// The period of the watchdog's heartbeats. The next two limits count such periods instead of reading a
/// clock, so that a pause of the whole machine doesn't count against the process.
pub(super) const CHECK_TIME: Duration = Duration::from_millis(500);
/// Without a heartbeat for 8 s, a process is frozen. Waiting calls then fail before their default timeout.
pub(super) const FROZEN_CHECKS: u32 = 16;
/// Two minutes for importing a large project on a busy machine.
pub(super) const START_CHECKS: u32 = 240;
/// The time that an exiting process has before it is killed. An attached debugger would keep it forever.
pub(super) const EXIT_TIME: Duration = Duration::from_secs(3);
/// A process that has run this long is replaced at once. Otherwise, the pause doubles.
pub(super) const STABLE_TIME: Duration = Duration::from_secs(30);
pub(super) const BACKOFF_MIN: Duration = Duration::from_millis(250);
pub(super) const BACKOFF_MAX: Duration = Duration::from_secs(8);
/// The default time for a project's cleanup. It fits between a server's shutdown and a platform's SIGKILL.
pub(super) const CLEANUP_TIME: Duration = Duration::from_secs(5);
/// How long the rooms wait for a process to end if the memory can't hold them twice.
pub(super) const VACATE_TIME: Duration = Duration::from_secs(3);
/// How long a process keeps space for its predecessor's rooms, after its start or the latest arrival.
pub(super) const ARRIVAL_TIME: Duration = Duration::from_secs(3);
/// How long a room that changes its process waits for the responses to its own calls, as it does in a move.
pub(super) const RESPONSES_TIME: Duration = Duration::from_secs(1);
/// How long a leaving room waits for a `setTimeout`. It leaves time for the calls that the callback makes.
pub(super) const TIMEOUTS_TIME: Duration = Duration::from_millis(800);
/// How often it asks whether the callback has run.
pub(super) const TIMEOUTS_CHECK_TIME: Duration = Duration::from_millis(20);
/// How often a room that can't be saved tries to leave a leaking process.
pub(super) const LEAVE_EVERY: Duration = Duration::from_secs(2);
/// A room with a longer state lets much smaller ones leave a retired process first.
pub(super) const SMALL_STATE_LEN_MAX: usize = 256 << 10;
/// How long it waits for them in all. That covers their [`RESPONSES_TIME`], and fits into [`VACATE_TIME`].
pub(super) const DEPARTURE_TIME: Duration = Duration::from_secs(2);
/// How often it checks whether they have left.
pub(super) const DEPARTURE_CHECK_TIME: Duration = Duration::from_millis(20);
/// The largest state that dunlin saves or moves.
pub(super) const STATE_LEN_MAX: usize = 96 << 20;
/// A larger state is sent in pieces. Node parses one in about 10 ms, while its other rooms wait.
pub(super) const PIECE_LEN_MAX: usize = 512 << 10;
/// A save or load that has taken this long runs several slices with each job, up to the next limit.
pub(super) const SLICING_PATIENCE: Duration = Duration::from_secs(3);
pub(super) const SLICES_PER_JOB_MAX: usize = 16;
/// A save or load of more slices, about 8 MiB, waits for other such ones. Side by side, they would need their
/// memory at the same time, and could all time out.
pub(super) const CONCURRENT_SLICES_MAX: usize = 16;
/// A room whose packed state exceeds this part of the heap is blamed if that fills up. Its objects, and a
/// save's copies, take several times as much.
pub(super) const OVERSIZED_HEAP_PARTS: u64 = 16;
/// A longer line of the process's output is relayed in pieces.
pub(super) const LINE_LEN_MAX: u64 = 64 << 10;
/// How long the last frames and output of an ended process are awaited. A stray child may keep its pipes.
pub(super) const RELAY_TIME: Duration = Duration::from_secs(1);
