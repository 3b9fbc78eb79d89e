//! Gathering: rooms with `gathers` invite their members to the host's gate. The client probes for that gate
//! and moves its session in a normal handover. `edge/agent/gather.rs` handles probes and the veto.
//!
//! Invariant: a move between two running gates triggers no invitation. The client may be following another
//! room's invitation, and the two rooms would pull it back and forth.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use dunlin_ids::NodeId;
use dunlin_registry::nodes::NodeState;
use dunlin_wire::gather::{INVITED_ROUTE, Invitation, hint};
use tokio::time::sleep;

use super::mesh::{Mesh, is_gate, takes_sessions};
use super::subsystem::Subsystem;
use crate::context::AppContext;
use crate::event::Event;
use crate::room::{LocalService, Membership, Room};
use crate::serializer::{SerializeError, SerializerKind};
use crate::session::Session;

/// Probes allowed per gate. Behind a random load balancer, 0.2% of searches need more.
const TRIES_PER_GATE: usize = 6;
/// Time between sweeps over the members, and so the longest delay of an invitation that no entry triggers.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Stored on a member that this node has invited: the member's gate at the last sweep.
#[derive(Default)]
struct SeenAt(Option<NodeId>);

struct Invited(Invitation);

impl Event for Invited {
    const ROUTE: &'static str = INVITED_ROUTE;

    fn encode(&self, _: &SerializerKind, out: &mut Vec<u8>) -> Result<(), SerializeError> {
        SerializerKind::Json.serialize(&self.0, out)
    }
}

pub(super) struct Gathering {
    mesh: Arc<Mesh>,
    /// The digits of the last routing hint that named this gate and reached it.
    hint_digits: AtomicU32,
}

/// On the room's host.
impl Gathering {
    pub(super) const fn new(mesh: Arc<Mesh>) -> Self {
        Self { mesh, hint_digits: AtomicU32::new(0) }
    }

    /// Invites a session that entered or followed a room. If this node isn't ready, a later sweep does it.
    pub(super) fn invite_member(&self, room: &Room, member: &Session) {
        member.take_scratch::<SeenAt>();
        self.invite_if_due(self.invitation().as_ref(), room, member);
    }

    /// Stores a valid hint that named this gate and reached it. A hashing balancer maps it here again.
    pub(crate) fn learn_hint(&self, hint: &str) {
        if let Some(Ok(digits)) = hint.split_once('.').map(|(_, digits)| u32::from_str_radix(digits, 16)) {
            self.hint_digits.store(digits, Ordering::Relaxed);
        }
    }

    /// Returns the fields shared by this node's invitations, or `None` unless it is a ready gate.
    fn invitation(&self) -> Option<Invitation> {
        let app = self.mesh.app.upgrade()?;
        let nodes = self.mesh.nodes();
        app.check_state().ok()?;
        if !takes_sessions(nodes.get(self.mesh.id())?) {
            return None;
        }

        let gates = nodes.iter().filter(|node| is_gate(node)).count();
        let mut invitation = Invitation::default();
        invitation.gate = self.mesh.id().to_string();
        invitation.hint = hint(&invitation.gate, self.hint_digits.load(Ordering::Relaxed));
        invitation.tries = u32::try_from(gates * TRIES_PER_GATE).unwrap_or(u32::MAX);
        invitation.dictionary = dictionary_of(&app);
        invitation.url.clone_from(&app.gate.resume_url);
        Some(invitation)
    }

    /// Invites a member that this node hasn't invited yet, or that just left a draining gate. Its search may
    /// have paused there, after a veto or during a rollout.
    fn invite_if_due(&self, invitation: Option<&Invitation>, room: &Room, member: &Session) {
        let invitation = match invitation {
            Some(invitation) if member.can_gather() => invitation,
            _ => {
                member.take_scratch::<SeenAt>();
                return;
            }
        };

        let gate = member.gate().unwrap_or_else(|| self.mesh.id());
        let Some(before) = member.with_scratch(SeenAt::default, |seen| seen.0.replace(gate)) else { return };
        let is_up =
            |gate: NodeId| self.mesh.nodes().get(gate).is_some_and(|node| node.state() == NodeState::Up);
        if before.is_none_or(|before| before != gate && !is_up(before)) {
            let mut invitation = invitation.clone();
            invitation.service = room.service().to_string();
            invitation.room = room.key().to_owned();
            // A member that misses this keeps playing through its gate, and counts as remote.
            member.push(&Invited(invitation)).ok();
        }
    }

    /// Sweeps the rooms until the node stops. Polling catches moves and readiness changes without any events.
    async fn run_sweeps(self: Arc<Self>) {
        let mut counts = BTreeMap::<Arc<str>, u32>::new();
        loop {
            sleep(SWEEP_INTERVAL).await;
            for (name, service) in self.services() {
                let gauge = metrics::gauge!("dunlin_room_members_remote", "service" => name.to_string());
                let remote = self.sweep(&*service);
                // Add the difference, because nodes in one process may share the gauge.
                gauge.increment(
                    f64::from(remote) - f64::from(counts.insert(name, remote).unwrap_or_default()),
                );
            }
        }
    }

    /// Sends the invitations that are due in the rooms of a service. Returns the number of remote members.
    fn sweep(&self, service: &dyn LocalService) -> u32 {
        let invitation = self.invitation();
        let mut rooms = service.rooms();
        let mut remote = 0;
        // Hash table order varies between runs, and simulations must be reproducible.
        rooms.sort_unstable_by_key(Room::token);
        for room in &rooms {
            for member in room.members().iter().filter(|member| !member.is_closed()) {
                remote += u32::from(member.is_remote());
                self.invite_if_due(invitation.as_ref(), room, member);
            }
        }
        remote
    }

    pub(super) fn services(&self) -> BTreeMap<Arc<str>, Arc<dyn LocalService>> {
        self.mesh.router.parts().rooms.services(|service| service.table().options.gathers)
    }
}

/// On the session's gate.
impl Gathering {
    /// Whether the invitation's gate hosts the session's room, and could resume the session without loss.
    pub(crate) fn may_move_to(&self, session: &Session, invitation: &Invitation) -> bool {
        let Some(app) = self.mesh.app.upgrade() else { return false };
        let nodes = self.mesh.nodes();
        let other = u64::from_str_radix(&invitation.gate, 16).ok().and_then(|id| nodes.get(NodeId(id)));
        let (Some(own), Some(other)) = (nodes.get(self.mesh.id()), other) else { return false };
        let id = other.node_id();

        // A claim that can't reach this gate closes the session. Gates without services link on demand.
        let is_linked = self.mesh.links.peer(id).is_some_and(|peer| peer.takes_new())
            && self.mesh.gate(id).is_none_or(|link| link.is_connected());
        // A canary must not attract players, but those on a draining gate have to leave anyway.
        let is_stopping = *app.is_stop_asked.borrow();

        // Room changes aren't pushed, so the invitation may be stale. Following a stale one would undo every
        // move that balancing makes.
        let is_inviting = |membership: &Membership| match membership {
            Membership::Away(room) => {
                room.host == id && *room.service == *invitation.service && *room.key == *invitation.room
            }
            Membership::Here(_) => false,
        };

        session.has_membership(is_inviting)
            && is_linked
            && takes_sessions(other)
            && nodes.unfit_reason(id).is_none()
            && invitation.dictionary == dictionary_of(&app)
            && (is_stopping || own.labels.get("version") == other.labels.get("version"))
    }

    /// Returns a predicate for sessions whose gate is chosen by a room. Balancing leaves those alone.
    pub(crate) fn gathered(&self) -> impl Fn(&Session) -> bool + use<> {
        let services = self.services();
        let nodes = self.mesh.nodes();
        let own = self.mesh.id();
        move |session: &Session| {
            let gathers = |membership: &Membership| {
                services.contains_key(membership.service())
                    && nodes.get(membership.host().unwrap_or(own)).is_some_and(is_gate)
            };
            !services.is_empty() && session.has_membership(gathers) && session.can_gather()
        }
    }

    /// Counts this gate's [`gathered`](Self::gathered) sessions. This visits every session that is in a room.
    pub(super) fn count_gathered(&self) -> usize {
        let is_gathered = self.gathered();
        let mut sessions = Vec::new();
        for room in self.services().values().flat_map(|service| service.rooms()) {
            sessions.extend(room.members().into_iter().chain(room.spectators()));
        }
        sessions.extend(self.mesh.nodes().iter().flat_map(|node| self.mesh.copied.on_node(node.node_id())));
        let gathered = sessions.iter().filter(|session| !session.is_remote() && is_gathered(session));
        gathered.map(Session::id).collect::<HashSet<_>>().len()
    }
}

impl Subsystem for Arc<Gathering> {
    fn begin(&self) {
        if !self.services().is_empty() {
            self.mesh.links.spawn(self.clone().run_sweeps());
        }
    }
}

/// The fingerprint as text, because JavaScript would round the number.
fn dictionary_of(app: &AppContext) -> String {
    format!("{:016x}", app.dictionary_fingerprint)
}
