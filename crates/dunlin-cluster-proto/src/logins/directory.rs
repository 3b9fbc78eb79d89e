//! One node's login directory, which combines the gate and owner roles and routes local messages between
//! them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use dunlin_ids::{NodeId, SessionId};

use super::local_logins::{Lease, LocalLogins, LocalOutput};
use super::login::{Login, LoginKey, LoginOptions, Outcome};
use super::message::Message;
use super::owner::Owner;
use crate::Time;
use crate::directory::token::LoginToken;
use crate::directory::{Partition, Placement};

/// An action that a [`Directory`] asks its caller to perform.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Send a message to another node, preserving order.
    Send {
        /// The destination.
        to: NodeId,
        /// The message.
        message: Message,
    },
    /// Report a login's outcome to the session's application.
    Finished {
        /// The session.
        session: SessionId,
        /// The outcome.
        outcome: Outcome,
    },
    /// Store the token of a session that was logged in without one.
    Renewed {
        /// The session.
        session: SessionId,
        /// Its token.
        token: LoginToken,
    },
    /// End a session, because its user has logged in elsewhere: start no further calls, let running calls
    /// finish, end the session, and then call [`Directory::log_out`].
    End {
        /// The session.
        session: SessionId,
    },
}

/// A session and its gate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Place {
    /// The gate.
    pub gate: NodeId,
    /// The session.
    pub session: SessionId,
}

/// The sessions of a user, or the node that knows them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Located {
    /// This node is the owner, and these are the sessions.
    Here(Vec<Place>),
    /// Another node is the owner.
    At(NodeId),
    /// There is no owner, or this node just became the owner and can't yet be sure that the user is offline.
    Nowhere,
}

/// One node's login directory. After any other call, call [`poll_output`](Self::poll_output) until it returns
/// `None`. Call [`handle_timeout`](Self::handle_timeout) when [`next_timeout`](Self::next_timeout) is
/// reached.
#[derive(Debug)]
pub struct Directory {
    node: NodeId,
    placement: Arc<Placement>,
    now: Time,
    logins: LocalLogins,
    owner: Owner,
}

impl Directory {
    /// Creates a directory with no view. Logins wait for one until they time out, then succeed without a
    /// token.
    #[must_use]
    pub fn new(node: NodeId) -> Self {
        Self {
            node,
            placement: Arc::default(),
            now: Time::ZERO,
            logins: LocalLogins::new(node),
            owner: Owner::new(node),
        }
    }

    /// Creates a directory with strict logins: a user's tokens always increase, even during a network
    /// partition.
    ///
    /// As a gate, the node only accepts tokens while it holds a lease; see
    /// [`handle_renewed`](Self::handle_renewed). As an owner, it only issues tokens once every registered
    /// gate has either reported for its view or [published](Self::handle_published_views) that it uses that
    /// view. By then, any gate that could still ask the previous owner has lost its lease.
    #[must_use]
    pub fn strict(node: NodeId) -> Self {
        let mut directory = Self::new(node);
        directory.logins.lease = Some(Lease::default());
        directory.owner.is_strict = true;
        directory
    }

    /// Notes that this node's registry record was renewed until `until`, which must precede the record's
    /// earliest possible expiry. Past that time, a [`strict`](Self::strict) node's sessions cannot log in,
    /// and any node only issues tokens while a majority of owners are linked to it. If the node
    /// [`is_cut_off`](Self::is_cut_off), `view` is the registry's view number after the renewal; otherwise it
    /// may be 0.
    pub fn handle_renewed(&mut self, now: Time, until: Time, view: u64) {
        self.now = now;
        self.owner.registered_until = self.owner.registered_until.max(Some(until));
        self.logins.handle_renewed(now, until, view);
    }

    /// Whether this node is [`strict`](Self::strict) and has no lease, so that its sessions cannot log in.
    #[must_use]
    pub fn is_cut_off(&self, now: Time) -> bool {
        self.logins.is_cut_off(now)
    }

    /// Starts the login of a session. [`Output::Finished`] reports the outcome.
    pub fn log_in(&mut self, now: Time, login: Login, options: LoginOptions) {
        self.now = now;
        self.logins.begin(now, login, options, None);
    }

    /// Takes over the login of a session that moved to this gate. No outcome is emitted: even a strict
    /// session stays logged in while its owner is unreachable, and is reported with its token. The session
    /// ends if the user logged in elsewhere during the move.
    pub fn take_over(&mut self, now: Time, login: Login, options: LoginOptions, token: LoginToken) {
        self.now = now;
        // Treat the move as a reconnect. A client's first connection would displace the newer login.
        let login = Login { connection: login.connection.max(2), ..login };
        self.logins.begin(now, login, options, Some(token));
    }

    /// Logs a session out because it ended, its user logged out, or the caller stopped waiting for the
    /// outcome. Does nothing if the session has no login.
    pub fn log_out(&mut self, now: Time, session: SessionId) {
        self.now = now;
        self.logins.log_out(session);
    }

    /// Drops the login of a session that continues on another gate, which [takes it over](Self::take_over).
    pub fn forget(&mut self, session: SessionId) {
        self.logins.forget(session);
    }

    /// Applies a new view. Older views are ignored.
    pub fn handle_view(&mut self, now: Time, placement: &Arc<Placement>) {
        self.now = now;
        if placement.view() > self.placement.view() {
            self.placement = placement.clone();
        }
        self.owner.handle_view(now, placement);
        self.logins.handle_view(now, placement);
    }

    /// Sets the list of gates, including this node. Must be called before the first view.
    pub fn handle_gates(&mut self, now: Time, gates: &BTreeSet<NodeId>) {
        self.now = now;
        self.owner.handle_gates(now, gates);
    }

    /// Sets the [`view`](Self::view) that each gate with missing links has published in the registry. An
    /// owner doesn't wait for a report from an unlinked gate that already knows it to be the owner.
    pub fn handle_published_views(&mut self, now: Time, views: BTreeMap<NodeId, u64>) {
        self.now = now;
        self.owner.handle_published_views(now, views);
    }

    /// Handles an outbound link going up or down. The link carries [`Message::is_for_owner`] messages and
    /// their responses.
    pub fn handle_link(&mut self, now: Time, node: NodeId, is_up: bool) {
        self.now = now;
        self.logins.handle_owner(now, node, is_up);
    }

    /// Handles an inbound link going up or down. A link that is down may still reconnect.
    pub fn handle_gate_link(&mut self, now: Time, gate: NodeId, is_up: bool) {
        self.now = now;
        if is_up {
            self.owner.handle_gate_up(gate);
        } else {
            self.owner.handle_gate_down(gate);
        }
    }

    /// Handles an inbound link that failed to reconnect in time.
    pub fn handle_gate_lost(&mut self, now: Time, gate: NodeId) {
        self.now = now;
        self.owner.handle_gate_lost(gate);
    }

    /// Handles a message from another node.
    pub fn handle_message(&mut self, now: Time, from: NodeId, message: Message) {
        self.now = now;
        if message.is_for_owner() {
            self.owner.handle_message(now, from, message);
        } else {
            self.logins.handle_message(now, from, message);
        }
    }

    /// Handles timeouts.
    pub fn handle_timeout(&mut self, now: Time) {
        self.now = now;
        self.owner.handle_timeout(now);
        self.logins.handle_timeout(now);
    }

    /// When [`handle_timeout`](Self::handle_timeout) must be called next.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Time> {
        self.owner.next_timeout().into_iter().chain(self.logins.next_timeout()).min()
    }

    /// Returns the next action to perform.
    pub fn poll_output(&mut self) -> Option<Output> {
        loop {
            // A message between this node's two roles is handled here, and may produce more output.
            if let Some(output) = self.logins.out.pop_front() {
                return Some(match output {
                    LocalOutput::Send { owner, message } if owner == self.node => {
                        self.owner.handle_message(self.now, self.node, message);
                        continue;
                    }
                    LocalOutput::Send { owner, message } => Output::Send { to: owner, message },
                    LocalOutput::Finished { session, outcome } => Output::Finished { session, outcome },
                    LocalOutput::Renewed { session, token } => Output::Renewed { session, token },
                    LocalOutput::End { session } => Output::End { session },
                });
            }

            let (gate, message) = self.owner.out.pop_front()?;
            if gate != self.node {
                return Some(Output::Send { to: gate, message });
            }
            self.logins.handle_message(self.now, gate, message);
        }
    }

    /// Finds a user's logged-in sessions.
    #[must_use]
    pub fn locate(&self, uid: &Arc<str>) -> Located {
        match self.placement.owner(Partition::of(uid)) {
            Some(owner) if owner == self.node => {
                let sessions = self.owner.sessions_of(uid);
                let places: Vec<Place> = sessions.map(|(gate, session)| Place { gate, session }).collect();
                if places.is_empty() && !self.owner.knows_all_of(uid) {
                    Located::Nowhere
                } else {
                    Located::Here(places)
                }
            }
            Some(owner) => Located::At(owner),
            None => Located::Nowhere,
        }
    }

    /// All sessions in this node's partitions.
    pub fn sessions(&self) -> impl Iterator<Item = (&LoginKey, Place)> {
        self.owner.sessions().map(|(key, gate, session)| (key, Place { gate, session }))
    }

    /// Number of sessions in this node's partitions.
    #[must_use]
    pub fn session_count(&self) -> u64 {
        self.owner.session_count()
    }

    /// The view number, or 0 if there is no view.
    #[must_use]
    pub fn view(&self) -> u64 {
        self.placement.view()
    }

    /// Number of repaired mismatches between this owner's table and the gates' tables.
    #[must_use]
    pub const fn repairs(&self) -> u64 {
        self.owner.repairs
    }

    /// Number of sessions that this owner has displaced.
    #[must_use]
    pub const fn displaced(&self) -> u64 {
        self.owner.displaced
    }
}
