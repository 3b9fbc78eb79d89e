//! A node of the directory: gate and owner. Messages between the two on the same node are delivered here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use dunlin_ids::{NodeId, SessionId};

use crate::local_logins::{Lease, LocalLogins, LocalOutput};
use crate::login::{Login, LoginKey, LoginOptions, Outcome, Time};
use crate::message::Message;
use crate::owner::Owner;
use crate::placement::{Partition, Placement};
use crate::token::LoginToken;

/// What the user of a [`Directory`] has to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Send a message to another node, after all earlier ones.
    Send {
        /// The node.
        to: NodeId,
        /// The message.
        message: Message,
    },
    /// Report the outcome of a login to the program of the session.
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
    /// End a session, because its user has logged in elsewhere: start no further calls, let running calls finish, end the session, and then call
    /// [`Directory::log_out`].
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
    /// There is no owner, or this node has just become the owner and cannot tell yet that the user is offline.
    Nowhere,
}

/// A node of the directory. After each other call, [`poll_output`](Self::poll_output) must be called until it returns `None`. At
/// [`next_timeout`](Self::next_timeout), [`handle_timeout`](Self::handle_timeout) must be called.
#[derive(Debug)]
pub struct Directory {
    node: NodeId,
    placement: Arc<Placement>,
    now: Time,
    logins: LocalLogins,
    owner: Owner,
}

impl Directory {
    /// A node without a view. Logins wait a limited time for one, and then succeed without a token.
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

    /// A node of a cluster whose logins are strict: a token is greater than those of the user's earlier logins, also while the network is split.
    ///
    /// As a gate, the node accepts tokens only under a lease, see [`handle_renewed`](Self::handle_renewed). As an owner, it gives tokens only after all gates
    /// in the registry have reported for its view, or have [published](Self::handle_published_views) that
    /// they use it. So a gate that could still ask the previous owner has lost its lease by then.
    #[must_use]
    pub fn strict(node: NodeId) -> Self {
        let mut directory = Self::new(node);
        directory.logins.lease = Some(Lease::default());
        directory.owner.is_strict = true;
        directory
    }

    /// The record of this node in the registry was renewed until `until`, which has to be before the record could expire. After that the sessions of a
    /// [`strict`](Self::strict) node cannot log in, and any node gives tokens only while most owners have links to it. If the node
    /// [`is_cut_off`](Self::is_cut_off), `view` is the number of the view that the registry had after the renewal; otherwise it may be 0.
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

    /// Takes over the login of a session that has moved to this gate. It has no outcome: the session stays logged in while its owner cannot be reached, also
    /// if it is strict, and is reported with its token. If the user has logged in elsewhere during the move, the session ends.
    pub fn take_over(&mut self, now: Time, login: Login, options: LoginOptions, token: LoginToken) {
        self.now = now;
        // A move is a reconnect. As the first connection of its client it would displace the later login.
        let login = Login { connection: login.connection.max(2), ..login };
        self.logins.begin(now, login, options, Some(token));
    }

    /// Ends the login of a session: the session has ended, its user has logged out, or the caller no longer waits for the outcome. Has no effect without a login.
    pub fn log_out(&mut self, now: Time, session: SessionId) {
        self.now = now;
        self.logins.log_out(session);
    }

    /// Drops the login of a session that continues on another gate, which [takes it over](Self::take_over).
    pub fn forget(&mut self, session: SessionId) {
        self.logins.forget(session);
    }

    /// Takes a new view. Earlier views are ignored.
    pub fn handle_view(&mut self, now: Time, placement: &Arc<Placement>) {
        self.now = now;
        if placement.view() > self.placement.view() {
            self.placement = placement.clone();
        }
        self.owner.handle_view(now, placement);
        self.logins.handle_view(now, placement);
    }

    /// Takes the list of all gates, including this node. Must be called before the first view.
    pub fn handle_gates(&mut self, now: Time, gates: &BTreeSet<NodeId>) {
        self.now = now;
        self.owner.handle_gates(now, gates);
    }

    /// Takes the [`view`](Self::view) that each gate has published in the registry for lack of links. An
    /// owner does not wait for the report of a gate that has no link to it and knows that it is the owner.
    pub fn handle_published_views(&mut self, now: Time, views: BTreeMap<NodeId, u64>) {
        self.now = now;
        self.owner.handle_published_views(now, views);
    }

    /// A link from this node to another one has begun or ended. It carries messages with [`Message::is_for_owner`], and their answers.
    pub fn handle_link(&mut self, now: Time, node: NodeId, is_up: bool) {
        self.now = now;
        self.logins.handle_owner(now, node, is_up);
    }

    /// A link from another node to this one has begun, or has ended and may come back.
    pub fn handle_gate_link(&mut self, now: Time, gate: NodeId, is_up: bool) {
        self.now = now;
        if is_up {
            self.owner.handle_gate_up(gate);
        } else {
            self.owner.handle_gate_down(gate);
        }
    }

    /// The link from another node to this one has ended and did not come back in time.
    pub fn handle_gate_lost(&mut self, now: Time, gate: NodeId) {
        self.now = now;
        self.owner.handle_gate_lost(gate);
    }

    /// Takes a message of another node.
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

    /// The next thing to do.
    pub fn poll_output(&mut self) -> Option<Output> {
        loop {
            if let Some(output) = self.logins.out.pop_front() {
                match output {
                    LocalOutput::Send { owner, message } if owner == self.node => {
                        self.owner.handle_message(self.now, self.node, message);
                    }
                    LocalOutput::Send { owner: to, message } => return Some(Output::Send { to, message }),
                    LocalOutput::Finished { session, outcome } => {
                        return Some(Output::Finished { session, outcome });
                    }
                    LocalOutput::Renewed { session, token } => {
                        return Some(Output::Renewed { session, token });
                    }
                    LocalOutput::End { session } => return Some(Output::End { session }),
                }
            } else {
                match self.owner.out.pop_front()? {
                    (gate, message) if gate == self.node => {
                        self.logins.handle_message(self.now, gate, message);
                    }
                    (to, message) => return Some(Output::Send { to, message }),
                }
            }
        }
    }

    /// Finds the sessions of a user whose logins have succeeded.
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

    /// All sessions in the partitions of this node.
    pub fn sessions(&self) -> impl Iterator<Item = (&LoginKey, Place)> {
        self.owner.sessions().map(|(key, gate, session)| (key, Place { gate, session }))
    }

    /// Number of sessions in the partitions of this node.
    #[must_use]
    pub fn session_count(&self) -> u64 {
        self.owner.session_count()
    }

    /// Number of the view; 0 if there is none.
    #[must_use]
    pub fn view(&self) -> u64 {
        self.placement.view()
    }

    /// Number of differences between this owner's table and those of gates that were repaired.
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
