//! What clients, the store, the application's log and an operator can observe. The checker gets nothing else.

use std::collections::BTreeSet;
use std::time::Duration;

use dunlin::{Left, RoomToken, SessionId, Stopped};
use dunlin_client::ChannelPosition;
use dunlin_matchmaking::Status;
use serde_json::Value;

use crate::application::bout::Progress;
use crate::application::{Account, Receipt, RoomId, Snapshot};
use crate::grid;

/// An observation.
#[derive(Debug, Clone)]
pub(crate) enum Observation {
    /// By the client of the user with this number.
    Client(usize, Seen),
    /// The store has accepted a value of the room with this life.
    Saved { room: RoomId, life: String },
    /// The store has removed the room with this life.
    Removed { room: RoomId, life: String },
    /// The store has added an item to the channel.
    Appended { position: ChannelPosition, line: u64 },
    /// An item of the channel will reach the store this late.
    AppendDelayed { line: u64, delay: Duration },
    /// By the client whose user changes.
    Kiosk(AtKiosk),
    /// By the commuter or its service.
    Commuter(grid::Event),
    /// By the contender with this number as a user.
    Contender(usize, InQueue),
    /// About the bout with this key.
    Bout(String, InBout),
    /// A node that keeps seats while its members can't return is cut off from everything until this time.
    Isolated { node: &'static str, until: Duration },
    /// By the guests of the parlor.
    Parlor(InParlor),
    /// By the runner.
    Track(OnTrack),
    /// By the reader of Server-Sent Events.
    Reader(AtReader),
    /// A node begins to serve.
    Serving(&'static str),
    /// A node was asked to stop. It keeps absent members' seats from now on, since they may have no gate.
    Stopping(&'static str),
    /// A node has ended after it was asked to stop.
    Stopped(Stopped),
    /// The node of the channel reports that a user has joined or left.
    Presence { user: usize, is_listed: bool },
    /// The staging node has reached a handler of the cluster.
    Intrusion,
    /// The trouble of the run begins.
    Trouble,
    /// A probe of a witness has ended.
    Probed(Probed),
    /// The metric with this name, or the readiness of a node, has a value for which an alert exists.
    Alarm(&'static str),
}

/// What a witness tries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Probe {
    /// Calls a service without state.
    Echo,
    /// Logs in as a new user.
    Login,
    /// Enters a room with a new key.
    NewRoom,
    /// Changes a stored room, and waits until the store has the change.
    StoredRoom,
    /// Writes an item to the store, and waits until its subscription has it.
    StoredChannel,
    /// Subscribes to 40 channels with permission checks at once.
    Sidebar,
    /// Calls the room that may be slow or overloaded.
    Mill,
}

/// The end of a probe.
#[derive(Debug, Clone)]
pub(crate) struct Probed {
    pub(crate) probe: Probe,
    /// Index of the witness's node.
    pub(crate) gate: usize,
    pub(crate) time: Duration,
    pub(crate) outcome: Result<(), Failure>,
}

/// Why a probe has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The client got an error, or gave up.
    Seen(String),
    /// A subscription has lacked an item until the witness gave up, and was live all the time.
    LiveWithoutItems,
}

/// An observation of the client whose user changes.
#[derive(Debug, Clone, Copy)]
pub(crate) enum AtKiosk {
    /// As [`Seen::Secret`].
    Secret(char),
    /// After the response to a logout, the client has tried to read the history of the earlier user.
    LoggedOut {
        has_history: bool,
    },
    /// The client has got the items of its diary, or its passing event and notices.
    DiaryRead {
        is_in_order: bool,
    },
    DiaryReset,
    /// A user who was removed from their diary has logged in again, and has tried to subscribe.
    ReturnedAfterBan {
        is_admitted: bool,
    },
    /// After the erasure of the user's items, the history of the diary has this many.
    DiaryErased {
        left: usize,
    },
}

/// An observation of the reader of Server-Sent Events.
#[derive(Debug, Clone)]
pub(crate) enum AtReader {
    /// An ID without an item.
    At(ChannelPosition),
    Item {
        position: ChannelPosition,
        line: u64,
    },
    Reset(ChannelPosition),
    /// A status after which a browser would not return.
    Rejected(String),
}

/// An observation of a contender.
#[derive(Debug, Clone)]
pub(crate) enum InQueue {
    /// The user has entered the room from the matchmaker, or one of the two calls has failed.
    Seated(Result<(), String>),
    /// A stay in the queue begins.
    Entering,
    Status(Status),
    /// The user calls the match with this key.
    Coming(String),
    /// Its response.
    Came {
        key: String,
        starts: Result<bool, String>,
    },
    /// The user closes the tied handle of the queue instead of entering the match with this key.
    Declining(String),
    /// The queue has run `#[left]` for a released handle of the user.
    Released,
    /// After a tick without an error, the queue still holds the user for the match with this key.
    Held(String),
    /// The match with this key reports its start.
    Running(String),
    /// The match with this key reports its end.
    Over(String),
}

/// An observation about a bout.
#[derive(Debug, Clone, Copy)]
pub(crate) enum InBout {
    /// The room has made a step after another one.
    Changed { step: u64, after: u64, change: Change },
    /// The session of a seat has not been a member in this many ticks of one room, which runs on `host`.
    Absent { session: SessionId, ticks: u32, host: &'static str },
    /// The store has returned its value to the room with this token.
    Loaded { token: RoomToken },
    /// The store has accepted a value; `None` for a removal.
    Stored { step: Option<u64> },
    /// The store has accepted the end of the room with this token.
    Finished { token: RoomToken },
    /// A player has the response that this step is saved.
    Confirmed { step: u64 },
    /// A player's state comes from another room than before.
    Reopened(Reopening),
    /// A player's handle has ended as `closed`, with this step.
    Closed { user: usize, step: Option<u64> },
    /// A player's handle has ended with `no_room`, and the room is not finished.
    Lost,
}

/// A step of a bout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Change {
    /// The room was created, or it was loaded or moved with the value of `packed_at`.
    Opened {
        token: RoomToken,
        packed_at: Duration,
    },
    /// The deadline of the round is set.
    Begun {
        length: Duration,
    },
    Entered {
        session: SessionId,
        user: usize,
    },
    /// `#[left]`, for a session that was still a member at `seen_at`.
    Left {
        session: SessionId,
        why: Left,
        has_lost_gate: bool,
        seen_at: Duration,
    },
    Scored,
    /// The round has a result.
    Decided,
    Ended,
    ShutDown,
}

/// A player's states before and after a load or a move.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reopening {
    pub(crate) before: Progress,
    /// When `before` arrived.
    pub(crate) received_at: Duration,
    /// The step of the new state.
    pub(crate) step: u64,
    /// What the client reports as undone.
    pub(crate) undone: Option<Duration>,
}

/// An observation of the guests of the parlor.
#[derive(Debug, Clone)]
pub(crate) enum InParlor {
    /// A visit has ended. The error names what the guests have missed.
    Visited(Result<(), String>),
    /// The room reports a timer that has run after it was replaced or cancelled.
    StaleTimer,
}

/// The runner's state of the track.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OnTrack {
    /// Number of the last input that the state confirms.
    pub(crate) applied: u64,
    /// How many inputs the room has had.
    pub(crate) count: u64,
    /// The value of the last one, which is its number.
    pub(crate) last: u64,
}

/// An observation of a client.
#[derive(Debug, Clone)]
pub(crate) enum Seen {
    /// The user begins to connect with a new client, and has given up the previous one.
    NewDevice,
    /// The client is connected again.
    Returned {
        is_same_session: bool,
        has_gap: bool,
    },
    /// The client has closed and will not reconnect.
    Closed {
        reason: String,
    },
    /// A handle shows another room with the same key, or an earlier state of its room.
    Setback {
        room: RoomId,
        what: &'static str,
        is_reported: bool,
    },
    /// The server has rejected a call of `stay` or `sync`, and the error is not transient.
    NotEntered {
        room: RoomId,
        error: String,
    },
    Pushed(RoomId, Snapshot),
    /// `$room.lost`, `$room.ended` or `$room.left`.
    Out {
        room: RoomId,
        reason: String,
    },
    /// `$session.gap`.
    Gap {
        reason: String,
    },
    Called {
        call: u64,
        room: RoomId,
        ends: bool,
    },
    Responded {
        call: u64,
        response: Result<Receipt, String>,
    },
    Account(Account),
    /// The response to `Work.mail`: the number of sessions that its push has reached.
    Mailed {
        mail: u64,
        sessions: usize,
    },
    /// The push of `Work.mail`.
    Mail(u64),
    /// The raw bytes of a connection contain the first secret of this owner.
    Secret(char),
    /// The synchronized value of the client when the response to `peek` arrived.
    Compared {
        room: RoomId,
        value: Option<Value>,
        is_live: bool,
        expected: Value,
    },
    InChannel(InChannel),
}

/// An observation of a client about the channel.
#[derive(Debug, Clone)]
pub(crate) enum InChannel {
    Subscribing,
    /// The first response to a subscription, with the position before its items.
    Subscribed(Option<ChannelPosition>),
    Unsubscribed,
    /// The subscription was removed, or rejected with 403.
    Excluded,
    /// The subscription has ended for another reason.
    Failed(String),
    /// The application has confirmed that it has removed this user.
    Banned,
    Item {
        position: ChannelPosition,
        line: u64,
        from: Option<usize>,
    },
    Reset,
    /// The user asks the application to publish a line.
    Publishing(u64),
    /// The user publishes a line with `send`.
    Sending(u64),
    /// A response to either.
    Published {
        line: u64,
        response: Result<ChannelPosition, String>,
    },
    /// The position that the application reads from the channel.
    Newest(ChannelPosition),
    /// A change of presence.
    Presence(BTreeSet<usize>),
    /// The state of a subscription, about once a second after the faults.
    Status {
        is_live: bool,
        position: Option<ChannelPosition>,
        present: BTreeSet<usize>,
    },
}
