//! Input and output of [`Residence::handle`] and [`KnownGate::follow`](super::KnownGate::follow).
//!
//! These types are internal to dunlin and may change. They are exhaustive so that a shell that misses an
//! effect fails to compile.

use dunlin_ids::NodeId;

use super::{Epoch, Residence, Revocation};
use crate::Time;

/// What a gate knows about a session when installing it.
#[derive(Debug)]
pub struct Origin {
    /// The nodes with copies, according to the previous gate.
    pub copies: Vec<NodeId>,
    /// The gate that this node has been sending the session's pushes to. They keep taking that path as a
    /// detour.
    pub detour: Option<NodeId>,
    /// Whether the previous gate relies on a copy that this node has ended.
    pub has_lost_copy: bool,
    /// The state from the session's last stay at this gate.
    pub last_stay: Option<Residence>,
}

/// An event for a session at one of its gates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// A gate confirms that it has held the session since this epoch.
    Installed(NodeId, Epoch),
    /// A gate holds a copy at this epoch. If a reason is given, it has ended the session.
    Revoked(NodeId, Epoch, Option<String>),
    /// No ordered calls are running here anymore.
    Idle,
    /// [`Facts::are_rooms_held`] may have become `false`.
    RoomsReleased,
    /// A gate's ordered calls have finished. Includes the nodes with copies.
    Done(NodeId, Vec<NodeId>),
    /// A gate sent this node its first call for the session.
    Called(NodeId),
    /// A gate announced its move, but the session has since come here.
    Overtaken(NodeId, Epoch, Announcement),
    /// A node's confirmation arrived, after all pushes that it sent along the old path. Carries the move's
    /// epoch, or 0 for any.
    Confirmed(NodeId, Epoch),
    /// This gate has taken the session back from a claimer, which may have continued without it if `true`.
    TakenBack(NodeId, bool),
    /// The client was notified that a node's pushes may be missing.
    GapReported(NodeId),
    /// The next gate can't reach the given node.
    Unreached(NodeId),
    /// A link to a node came up.
    Linked(NodeId),
    /// A link from a gate went down.
    GateUnlinked(NodeId),
    /// The link from a gate wasn't resumed.
    GateLost(NodeId),
    /// The link to a node wasn't resumed. This is the first of three events for a loss.
    Lost(NodeId),
    /// The shell is about to report that loss to the sessions whose calls it routes to the node, and to
    /// those that are [unannounced](Residence::is_unannounced) there.
    Damaged(NodeId, Damage),
    /// The shell has reported the loss.
    LossReported(NodeId),
    /// A [`Step::WakeAt`] deadline may have passed.
    Timer,
    /// From [`Effect::Then`]: the session has its groups and its notices, so the move can be announced.
    Arrived,
    /// From [`Effect::Then`]: the client was notified, so these nodes can get their late announcement.
    Reached(Vec<NodeId>),
    /// From [`Effect::Then`]: the client was notified that pushes on the detour may be missing.
    DetourLost,
    /// The part of a [`Step::Announce`] that links have accepted.
    Announced(Vec<(NodeId, Announcement)>),
}

/// What sessions lose when a node is lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Damage {
    /// No pushes, because the node shut down gracefully.
    Stopped,
    /// Possibly pushes.
    Pushes,
    /// Their copies there, and possibly pushes.
    Copies,
}

/// What a new gate asks of a node with a copy of the session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Announcement {
    /// Hold pushes, and send a confirmation along the old path.
    Hold,
    /// Send pushes to this gate.
    Release,
}

/// The actions that the shell must perform after an event, in order.
#[derive(Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct Output {
    /// Must run before the state machine is used again, and therefore under its lock.
    pub steps: Vec<Step>,
    /// Must run outside that lock, because they call hooks or trigger events.
    pub effects: Vec<Effect>,
}

/// An effect that must be atomic with the state change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Remind a previous gate that the session was installed here.
    RepeatInstalled(NodeId),
    /// Restore the rooms that the session was in when it was claimed.
    EnterClaimedRooms,
    /// Stop tracking the session as remote.
    TakeOver,
    /// Announce the move, record the copies, and respond with [`Event::Announced`] under the same lock.
    Announce(Vec<(NodeId, Announcement)>),
    /// Send a node the announcement that it may have missed.
    RepeatAnnouncement(NodeId, Announcement),
    /// Send [`Announcement::Release`] to a node that received [`Announcement::Hold`].
    Release(NodeId),
    /// Send a confirmation after the pushes that took the same path.
    Confirm {
        /// The confirming node.
        node: NodeId,
        /// The receiving gate.
        through: NodeId,
        /// The move being confirmed.
        epoch: Epoch,
    },
    /// Route this node's pushes through the given gate.
    Detour(NodeId),
    /// Hold this node's pushes.
    HoldPushes,
    /// End any detour and hold.
    EndDetour,
    /// Transfer the session's rooms to the given gate.
    SendRooms(NodeId),
    /// Trigger [`Event::Timer`] at this time.
    WakeAt(Time),
}

/// An effect that the session's other events may overtake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Send the given gate everything that the session received since the claim, and forward whatever
    /// follows.
    Leave(NodeId),
    /// Transfer the groups to the given gate, and trigger [`Event::Done`] there with these nodes.
    SendDone(NodeId, Vec<NodeId>),
    /// Ask a gate to discard its copy.
    Revoke(Revocation),
    /// Discard this gate's copy.
    Discard,
    /// End the session with this reason.
    End(String),
    /// Join the groups from the claim, and fail the requests that were running at the lost gate.
    ContinueWithout(NodeId),
    /// Start the queued calls.
    BeginCalls,
    /// Notify the client that pushes from one node, or from any node, may be missing.
    ReportGap(Option<NodeId>),
    /// Notify the client that a node, which may be this one, has lost its copy.
    ReportCopyLost(NodeId),
    /// Trigger [`Event::Unreached`] at a previous gate.
    SendUnreached {
        /// The node that this gate can't reach.
        node: NodeId,
        /// The receiving gate.
        to: NodeId,
    },
    /// End the copy on a node, and notify the client.
    EndCopy(NodeId),
    /// Handle this event, now that the effects before it are complete.
    Then(Event),
}

/// An effect on a node with a copy of the session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CopyEffect {
    /// Hold pushes back.
    HoldPushes,
    /// Point the copy at the announcing gate.
    ChangeGate,
    /// Send a confirmation to this gate. If that fails, send a gap and the confirmation to the new one.
    Confirm(NodeId),
    /// End the hold, if there is one.
    ReleasePushes,
}

/// The state machine's read-only view of the session and the cluster.
pub trait Facts {
    /// This node's ID.
    fn own(&self) -> NodeId;
    /// The nodes that have a copy of the session from this gate, or were informed of its move here.
    fn copies(&self) -> Vec<NodeId>;
    /// Whether the session's rooms are currently being changed.
    fn are_rooms_held(&self) -> bool;
    /// Whether a node is in the registry, or its link has outlived its record.
    fn is_registered(&self, node: NodeId) -> bool;
    /// Whether a node may have services. Previous gates without any have no pushes for the session.
    fn may_push(&self, node: NodeId) -> bool;
    /// Whether a node sends and forwards confirmations. A Go nano node doesn't.
    fn confirms(&self, node: NodeId) -> bool;
    /// Whether a node recently shut down gracefully.
    fn has_stopped(&self, node: NodeId) -> bool;
    /// Whether a link to a node accepts frames.
    fn is_linked(&self, node: NodeId) -> bool;
    /// Whether there is no live or resumable link to a node.
    fn is_lost(&self, node: NodeId) -> bool;
}
