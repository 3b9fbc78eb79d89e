//! Input and output of [`Residence::handle`] and [`KnownGate::follow`](crate::KnownGate::follow).
//!
//! These types are internal to dunlin, and can change. They are exhaustive, so that a shell which
//! lacks an effect does not compile.

use dunlin_ids::NodeId;

use crate::{Epoch, Residence, Revocation, Time};

/// What a gate knows of a session at the moment when it installs it.
#[derive(Debug)]
pub struct Origin {
    /// The nodes with copies, as the previous gate has named them.
    pub copies: Vec<NodeId>,
    /// The gate to which this node has sent the session's pushes so far. They keep that way as a detour.
    pub detour: Option<NodeId>,
    /// Whether the previous gate counts on a copy that this node has ended.
    pub has_lost_copy: bool,
    /// The state from the session's last stay at this gate.
    pub earlier: Option<Residence>,
}

/// What happens to a session at one of its gates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// A gate confirms that it has the session since this epoch.
    Installed(NodeId, Epoch),
    /// A gate has a copy of this epoch. With a reason, it has ended the session.
    Revoked(NodeId, Epoch, Option<String>),
    /// No ordered call runs here any more.
    Idle,
    /// [`Facts::are_rooms_held`] may have become `false`.
    RoomsReleased,
    /// The ordered calls of a gate have ended. It names the nodes with copies.
    Done(NodeId, Vec<NodeId>),
    /// A gate sends its first call of the session to this node.
    Called(NodeId),
    /// A gate announces its move, and the session has come here since.
    Overtaken(NodeId, Epoch, Announcement),
    /// The confirmation of a node has arrived, behind all pushes that it has sent the old way. It names
    /// the epoch of its move, or 0 for any.
    Confirmed(NodeId, Epoch),
    /// This gate has taken the session back from a claimer, which may have continued without it if `true`.
    TakenBack(NodeId, bool),
    /// The client was notified that pushes of a node may be missing.
    GapReported(NodeId),
    /// The next gate does not reach this node.
    Unreached(NodeId),
    /// A link to a node has begun.
    Linked(NodeId),
    /// A link from a gate has ended.
    GateUnlinked(NodeId),
    /// No link continues the last one from a gate.
    GateLost(NodeId),
    /// No link continues the last one to a node. First of the three events of a loss.
    Lost(NodeId),
    /// The shell is about to report that loss to the sessions whose calls it routes to the node, and to
    /// those that are [unannounced](Residence::is_unannounced) there.
    Damaged(NodeId, Damage),
    /// The shell has reported the loss.
    LossReported(NodeId),
    /// The time of a [`Step::WakeAt`] may have come.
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

/// What sessions lose with a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Damage {
    /// No pushes, because it has stopped in order.
    Stopped,
    /// Possibly pushes.
    Pushes,
    /// Their copies there, and possibly pushes.
    Copies,
}

/// What a new gate asks of a node with a copy of the session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Announcement {
    /// Hold pushes back, and send a confirmation the old way.
    Hold,
    /// Send pushes to this gate.
    Release,
}

/// What the shell has to do after an event, in this order.
#[derive(Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct Output {
    /// Carried out before the machine is used again, so under its lock.
    pub steps: Vec<Step>,
    /// Carried out without that lock, because they run hooks or cause events.
    pub effects: Vec<Effect>,
}

/// An effect that must be atomic with the change of state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Tell an earlier gate again that the session was installed here.
    RepeatInstalled(NodeId),
    /// Give the session the rooms that it had at the claim.
    EnterClaimedRooms,
    /// Stop keeping the session as one of other gates.
    TakeOver,
    /// Announce the move, note the copies, and answer with [`Event::Announced`] under the same lock.
    Announce(Vec<(NodeId, Announcement)>),
    /// Send a node the announcement that it may have missed.
    RepeatAnnouncement(NodeId, Announcement),
    /// Send [`Announcement::Release`] to a node that has got [`Announcement::Hold`].
    Release(NodeId),
    /// Send a confirmation, behind the pushes that went the same way.
    Confirm {
        /// The node that confirms.
        node: NodeId,
        /// The receiving gate.
        through: NodeId,
        /// The move that is confirmed.
        epoch: Epoch,
    },
    /// Send the pushes of this node through this gate.
    Detour(NodeId),
    /// Hold the pushes of this node back.
    HoldPushes,
    /// End detour and hold, if there are any.
    EndDetour,
    /// Give the session's rooms to this gate.
    SendRooms(NodeId),
    /// Cause [`Event::Timer`] at this time.
    WakeAt(Time),
}

/// An effect that other events of the session may overtake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Send this gate what the session got since the claim, and forward what follows.
    Leave(NodeId),
    /// Give this gate the groups, and cause [`Event::Done`] there with these nodes.
    SendDone(NodeId, Vec<NodeId>),
    /// Ask a gate to discard its copy.
    Revoke(Revocation),
    /// Discard the copy of this gate.
    Discard,
    /// End the session with this reason.
    End(String),
    /// Join the groups of the claim, and fail the requests that ran at this lost gate.
    ContinueWithout(NodeId),
    /// Start the calls that wait.
    BeginCalls,
    /// Notify the client that pushes of a node, or of any node, may be missing.
    ReportGap(Option<NodeId>),
    /// Notify the client that a node, which may be this one, has lost its copy.
    ReportCopyLost(NodeId),
    /// Cause [`Event::Unreached`] at an earlier gate.
    SendUnreached {
        /// The node that this gate does not reach.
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
    /// Make the announcing gate that of the copy.
    ChangeGate,
    /// Send a confirmation to this gate. If that fails, send a gap and the confirmation to the new one.
    Confirm(NodeId),
    /// End the hold, if there is one.
    ReleasePushes,
}

/// What the machine reads of the session and the cluster.
pub trait Facts {
    /// The ID of this node.
    fn own(&self) -> NodeId;
    /// The nodes that have a copy of the session from this gate, or were informed of its move here.
    fn copies(&self) -> Vec<NodeId>;
    /// Whether something changes the session's rooms at this moment.
    fn are_rooms_held(&self) -> bool;
    /// Whether a node is in the registry, or its link has outlived its record.
    fn is_registered(&self, node: NodeId) -> bool;
    /// Whether a node may have services. Earlier gates without any have no pushes for the session.
    fn may_push(&self, node: NodeId) -> bool;
    /// Whether the version of a node sends and forwards confirmations.
    fn confirms(&self, node: NodeId) -> bool;
    /// Whether a node has stopped in order a short time ago.
    fn has_stopped(&self, node: NodeId) -> bool;
    /// Whether a link to a node accepts frames.
    fn is_linked(&self, node: NodeId) -> bool;
    /// Whether no link to a node exists or may be continued.
    fn is_lost(&self, node: NodeId) -> bool;
}
