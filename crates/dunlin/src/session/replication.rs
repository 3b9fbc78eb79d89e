//! Keeps a session's login, presence and shared values equal on all of its nodes.
//!
//! Each node records its writes in a versioned [`Replica`], and sends the whole state. The receiver merges
//! it, and passes on what was new: a gate to its copies, and a copy to its gate. A session has no replica
//! until another node needs its state.
//!
//! Invariant: a change is on the links before the session's lock is released, so no later call overtakes it.

use bytes::Bytes;
use dunlin_cluster_proto::frame::{Altered, Client};
use dunlin_cluster_proto::handover::Epoch;
use dunlin_cluster_proto::handover::replica::{self, Changes, Version, Versioned};
use dunlin_ids::NodeId;
use tokio::time::Instant;

use super::frames::{client_of, replica_of};
use super::handle::{Approval, EndedGrants, Grants, State};
use super::{Claims, Home, Session, SessionChange, SessionId, SessionLogin, Transport};
use crate::context::unix_us;

pub(crate) type Replica = replica::Replica<Bytes, Option<SessionLogin>>;

#[derive(Default)]
pub(super) struct Replication {
    pub(super) replica: Replica,
    /// The epoch in which this node last became the session's gate, or 0.
    epoch: Epoch,
    /// The number of logouts when another node last changed the user, or this one imposed a logout.
    remote_logouts: u32,
}

/// Where a change comes from. It isn't sent back there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    Local,
    /// A node that has a copy from this gate.
    Copy(NodeId),
    /// A gate that has, or had, the session.
    Gate(NodeId),
}

impl Session {
    fn clock(&self, epoch: Epoch) -> Version {
        let writer = self.app().cluster.get().map(|cluster| cluster.id()).unwrap_or_default();
        Version { epoch, counter: unix_us(), writer }
    }

    /// Creates the replica on first use. Only fields that are set get a version, so a new copy has none.
    fn replication<'a>(&self, state: &'a mut State) -> &'a mut Replication {
        let State { replication, uid, login, attributes, shared, approval, grants, imposed, .. } = state;
        replication.get_or_insert_with(|| {
            let mut replica = Replica { imposed_logouts: imposed.count, ..Replica::default() };
            let version = self.clock(0);

            if uid.is_some() {
                replica.login.user = Versioned(uid.clone(), version);
                replica.login.token = Versioned(login.as_deref().cloned(), version);
                replica.login.approval = replicated(approval.as_deref());
            }
            if let claims @ Some(_) = attributes.get() {
                replica.login.claims = Versioned(Claims::encode(claims), version);
            }
            if grants.is_some() {
                replica.grants = Versioned(Grants::encode(grants.as_deref()), version);
            }
            if self.is_detached() {
                replica.is_detached = Versioned(true, version);
            }
            replica.values.extend(
                shared.iter().map(|(name, value)| (name.clone(), Versioned(Some(value.clone()), version))),
            );

            Box::new(Replication { replica, ..Replication::default() })
        })
    }

    /// Returns the session's full state, to send to another node.
    pub(crate) fn description(&self) -> Client {
        self.describe(self.state().get_or_insert_default())
    }

    pub(super) fn describe(&self, state: &mut State) -> Client {
        let Replication { replica, epoch, .. } = self.replication(state);
        let client = client_of(replica, *epoch);
        Client {
            remote_addr: self.remote_addr().map(|addr| addr.to_string()).unwrap_or_default(),
            is_websocket: self.transport() == Transport::WebSocket,
            is_bound_by_handler: state.uid.is_some() && !state.is_bound_by_validator,
            is_manual: state.is_manual,
            alias: self.alias().unwrap_or(SessionId::NONE).get(),
            ..client
        }
    }

    /// Records a change that this node has just made to `state`, and sends it to the session's other nodes.
    pub(super) fn replicate(&self, state: &mut State, change: SessionChange<'_>) {
        if state.is_over || (state.replication.is_none() && !self.is_remote()) {
            return;
        }

        let Replication { replica, epoch, remote_logouts } = &mut **state.replication.get_or_insert_default();
        let version = replica.next_version(self.clock(*epoch));
        let token = Versioned(state.login.as_deref().cloned(), version);

        match change {
            SessionChange::Bound => {
                replica.login.user = Versioned(state.uid.clone(), version);
                replica.login.token = token;
                replica.login.approval = replicated(state.approval.as_deref());
            }
            SessionChange::Approved => replica.login.approval = replicated(state.approval.as_deref()),
            SessionChange::Unbound => {
                replica.log_out(version);
                if state.imposed.count > replica.imposed_logouts {
                    replica.imposed_logouts = state.imposed.count;
                    *remote_logouts = replica.login.logouts;
                }
            }
            SessionChange::Token => replica.login.token = token,
            SessionChange::Claims => {
                replica.login.claims = Versioned(Claims::encode(state.attributes.get()), version);
            }
            SessionChange::Granted => {
                replica.login.claims = Versioned(Claims::encode(state.attributes.get()), version);
                replica.grants = Versioned(Grants::encode(state.grants.as_deref()), version);
            }
            SessionChange::Renewed => replica.login.renewal = version,
            SessionChange::Detached(is_detached) => replica.is_detached = Versioned(is_detached, version),
            SessionChange::SharedValues(values) => {
                for (name, value) in values {
                    // A value that shared its version with a forgotten removal would count as removed.
                    replica.set_value(name, value.clone(), replica.next_version(version));
                }
            }
        }

        self.pass_on(state, Source::Local);
    }

    fn pass_on(&self, state: &mut State, source: Source) {
        let sender = match source {
            Source::Local => None,
            Source::Copy(node) | Source::Gate(node) => Some(node),
        };
        let gate = self.gate();
        let peers = state.copies.iter().flat_map(|copies| copies.peers());
        let peers: Vec<_> =
            peers.filter(|peer| ![sender, gate].contains(&Some(peer.node_id()))).cloned().collect();
        if peers.is_empty() && (gate.is_none() || gate == sender) {
            return;
        }

        let update = self.update_frame(state);
        if let Some(cluster) = self.app().cluster.get() {
            for peer in &peers {
                cluster.update_copy(peer, update.clone());
            }
        }
        if let Home::Gate(gate) = &*self.home()
            && Some(gate.node()) != sender
        {
            let holding = if sender.is_none() { Some(state.begin_write_report().into()) } else { None };
            gate.update(Altered { holding, ..update });
        }
    }

    fn update_frame(&self, state: &mut State) -> Altered {
        let client = Some(Box::new(self.describe(state)));
        Altered { session: self.id().get(), client, ..Altered::default() }
    }

    /// Changes the replica and passes on what was new. `change` receives the version for any write of its
    /// own.
    pub(crate) fn update(&self, source: Source, change: &mut dyn FnMut(&mut Replica, Version)) -> Changes {
        let mut guard = self.state();
        let state = guard.get_or_insert_default();
        if state.is_over {
            return Changes::default();
        }
        let Replication { replica, epoch, remote_logouts } = self.replication(state);
        let before = replica.clone();
        change(replica, replica.next_version(self.clock(*epoch)));
        if *replica == before {
            return Changes::default();
        }
        let mut changes = replica.changes_since(&before);
        let has_user_left = changes.logout && before.login.user.0.is_some();
        // A login that has lost a race was replaced by a node that never saw it. Its grants must end anyway.
        let ends_generation = has_user_left && !changes.generation;
        if ends_generation {
            replica.end_generation();
            changes = replica.changes_since(&before);
        }

        let after = replica.clone();
        let is_remote_change =
            source != Source::Local && (has_user_left || (changes.logout && changes.login));
        // A login in a later epoch can replace one that has more logouts.
        if is_remote_change || after.login.logouts < *remote_logouts {
            *remote_logouts = after.login.logouts;
        }

        let ended = if changes.generation { Some(self.take_grants(state)) } else { None };
        self.show(state, &after, changes);
        self.pass_on(state, if ends_generation { Source::Local } else { source });
        drop(guard);

        // The login directory and rooms lock the session themselves.
        self.apply_changes(&before, &after, changes, ended);
        changes
    }

    fn apply_changes(&self, before: &Replica, after: &Replica, changes: Changes, ended: Option<EndedGrants>) {
        let has_user_left = changes.logout && before.login.user.0.is_some();
        if let Some(logins) = self.own_logins()
            && changes.logout
        {
            logins.log_out(self.id());
        }
        if has_user_left {
            self.clear_expiry();
        }
        if let Some(ended) = ended {
            self.end_grants(ended);
        } else if changes.grants {
            let grants = |replica: &Replica| Grants::decode(&replica.grants.0).unwrap_or_default();
            self.leave_revoked_groups(&grants(before), &grants(after));
        }

        if changes.login {
            self.register_login();
            self.record_seats();
            self.refresh_private_parts();
        }
        // An imposed logout that has crossed another one changes no user, but needs its confirmation.
        if changes.login || has_user_left || after.imposed_logouts > before.imposed_logouts {
            self.push_login_state();
        }
        if changes.presence && self.is_remote() {
            self.report_connection_change();
            if !after.is_detached.0 {
                self.report_resume();
            }
        }
        if changes.values || changes.claims || changes.renewal {
            self.report_login_change(changes.renewal);
        }
        if changes.claims || changes.grants {
            self.review_seats();
        }
    }

    /// Copies the changed fields to where handlers read them.
    fn show(&self, state: &mut State, replica: &Replica, changes: Changes) {
        let login = &replica.login;
        self.raise_imposed(state, replica.imposed_logouts);
        if changes.logout {
            self.clear_user(state);
        }
        if let Some(uid) = login.user.0.as_ref()
            && changes.login
        {
            state.uid = Some(uid.clone());
            state.bound_at = Some(Instant::now());
            self.index_user(state, uid);
            self.begin_proof(state, uid);
        }
        let replica::Approval { at_ms, kept, kept_since_ms } = login.approval.clone();
        state.approval =
            if at_ms > 0 { Some(Box::new(Approval { at_ms, kept, kept_since_ms })) } else { None };

        if changes.token {
            state.login = login.token.0.clone().map(Box::new);
        }
        if changes.claims || changes.generation {
            match Claims::decode(&login.claims.0) {
                Some(claims) => state.attributes.set(claims),
                None => state.attributes.remove::<Claims>(),
            };
        }
        if changes.grants || changes.generation {
            state.grants = Grants::decode(&replica.grants.0);
        }
        if changes.values || changes.generation {
            state.shared = replica.live_values();
        }
        // A gate knows better than any frame whether its client is connected.
        if changes.presence && self.is_remote() {
            self.set_detached(replica.is_detached.0);
        }
    }

    /// Merges another node's state. A bridged gate's has no versions, and changes nothing.
    pub(crate) fn merge(&self, client: &Client, source: Source) -> Changes {
        let Some(mut other) = replica_of(client) else { return Changes::default() };
        self.update(source, &mut |replica, _| replica.merge(std::mem::take(&mut other)))
    }

    /// Sends this copy's state to its gate, if that adds anything to the state that the gate is known to
    /// have.
    pub(crate) fn send_if_ahead_of(&self, known: &Client) {
        let mut guard = self.state();
        let (Some(known), Some(state), Home::Gate(gate)) = (replica_of(known), guard.as_mut(), &*self.home())
        else {
            return;
        };
        if self.replication(state).replica != known {
            gate.update(self.update_frame(state));
        }
    }

    /// Records that this node is the session's gate from this epoch on.
    pub(crate) fn begin_epoch(&self, epoch: Epoch) {
        self.replication(self.state().get_or_insert_default()).epoch = epoch;
    }

    /// Tells the user's owner that the session is on this gate. Does nothing on other nodes.
    pub(crate) fn register_login(&self) {
        if let (Some(logins), Some(uid)) = (self.own_logins(), self.uid()) {
            logins.adopt(self, uid);
        }
    }

    pub(crate) fn logouts(&self) -> u32 {
        let state = self.state();
        let replication = state.as_ref().and_then(|state| state.replication.as_deref());
        replication.map_or(0, |replication| replication.replica.login.logouts)
    }

    /// Returns the replica's generation, which is ahead of [`generation`](Self::generation) in a logout.
    pub(super) fn replicated_generation(&self) -> u32 {
        let state = self.state();
        let replication = state.as_ref().and_then(|state| state.replication.as_deref());
        replication.map_or(0, |replication| replication.replica.generation)
    }

    /// Whether the user was replaced after this many logouts. The logouts of this node's calls don't count,
    /// because they are ordered with the others.
    pub(crate) fn has_next_user_since(&self, logouts: u32) -> bool {
        let state = self.state();
        let Some(state) = state.as_ref() else { return false };
        state.uid.is_some()
            && state.replication.as_ref().is_some_and(|replication| replication.remote_logouts > logouts)
    }
}

fn replicated(approval: Option<&Approval>) -> replica::Approval {
    let Approval { at_ms, kept, kept_since_ms } = approval.cloned().unwrap_or_default();
    replica::Approval { at_ms, kept, kept_since_ms }
}
