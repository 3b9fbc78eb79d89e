//! Converts a session's login and replica to and from the frames that nodes exchange.

use bytes::Bytes;
use dunlin_cluster_proto::frame::{self, Attributes, Client, Versions};
use dunlin_cluster_proto::handover::Epoch;
use dunlin_cluster_proto::handover::replica::{Approval, Login, Version, Versioned};
use dunlin_cluster_proto::logins::{token_bytes, token_of};
use dunlin_ids::NodeId;
use prost::Message as _;

use super::handle::Identity;
use super::proof::{Fingerprint, Proof};
use super::{Replica, Session, SessionLogin};

impl Session {
    /// Returns what the session's next gate needs in order to skip the validators.
    pub(crate) fn proof_frame(&self) -> frame::LoginProof {
        let Identity { proof: Proof { fingerprint, covers, asked }, serial } = self.identity();
        let fingerprint = fingerprint.map(|hash| Bytes::copy_from_slice(&hash.0)).unwrap_or_default();
        let follows_logout = self.follows_logout();
        let login_route = self.login_route().as_deref().unwrap_or_default().to_owned();
        let confirmed_logouts = self.state().as_ref().map_or(0, |state| state.imposed.confirmed);
        frame::LoginProof {
            fingerprint,
            covers,
            asked,
            serial,
            follows_logout,
            login_route,
            confirmed_logouts,
        }
    }

    /// Continues from the previous gate's proof, which belongs to `uid`.
    pub(crate) fn restore_proof(&self, frame: Option<&frame::LoginProof>, uid: Option<&str>) {
        let frame::LoginProof {
            fingerprint,
            covers,
            asked,
            serial,
            follows_logout,
            login_route,
            confirmed_logouts,
        } = frame.cloned().unwrap_or_default();
        let fingerprint = (*fingerprint).try_into().ok().map(Fingerprint);

        let mut guard = self.state();
        let state = guard.get_or_insert_default();
        state.identity = Some(Box::new(Identity { proof: Proof { fingerprint, covers, asked }, serial }));

        // A handler on this node may have changed the user since the claim.
        match state.uid.clone() {
            Some(current) if Some(&*current) == uid => {}
            Some(current) => self.begin_proof(state, &current),
            None => state.identity.get_or_insert_default().proof.handle_logout(),
        }
        self.set_follows_logout(state, follows_logout);
        drop(guard);

        self.confirm_logouts(confirmed_logouts);
        if !login_route.is_empty() {
            self.note_login_route(&login_route);
        }
        self.catch_up_on_rechecks();
    }
}

/// Decodes a frame's login fields. Returns `None` if they are unset.
fn login_of(token: &[u8], class: &str, since_us: u64) -> Option<SessionLogin> {
    let token = token_of(token);
    if token.is_some() || since_us != 0 {
        Some(SessionLogin { token, class: class.into(), since_us })
    } else {
        None
    }
}

/// Fills in the replicated fields. `epoch` is that in which this node became the session's gate.
pub(super) fn client_of(replica: &Replica, epoch: Epoch) -> Client {
    let encode = |Version { epoch, counter, writer }| frame::Version { epoch, counter, writer: writer.0 };
    let field = |version| if version == Version::default() { None } else { Some(encode(version)) };

    let Login { logouts, user, token, claims, renewal, approval } = &replica.login;
    let Approval { at_ms, kept, kept_since_ms } = approval.clone();
    let mut versions = Versions {
        epoch,
        user: field(user.1),
        token: field(token.1),
        claims: field(claims.1),
        renewal: field(*renewal),
        presence: field(replica.is_detached.1),
        forgotten: field(replica.forgotten),
        is_detached: replica.is_detached.0,
        generation: replica.generation,
        imposed_logouts: replica.imposed_logouts,
        grants: field(replica.grants.1),
        ..Versions::default()
    };
    versions.values.extend(replica.values.iter().map(|(name, value)| (name.clone(), encode(value.1))));

    let login = token.0.as_ref();
    Client {
        uid: user.0.as_deref().map(str::to_owned),
        attributes: Attributes { values: replica.live_values() }.encode_to_vec().into(),
        login_token: login.and_then(|login| login.token).map(token_bytes).unwrap_or_default(),
        login_class: login.map(|login| login.class.to_string()).unwrap_or_default(),
        login_since_us: login.map_or(0, |login| login.since_us),
        claims: claims.0.clone(),
        logouts: *logouts,
        grants: replica.grants.0.clone(),
        versions: Some(Box::new(versions)),
        approval: if at_ms > 0 {
            Some(Box::new(frame::Approval { at_ms, kept, kept_since_ms }))
        } else {
            None
        },
        ..Client::default()
    }
}

/// Inverts [`client_of`]. Returns `None` if the state has no versions, or is malformed.
pub(super) fn replica_of(client: &Client) -> Option<Replica> {
    let versions = client.versions.as_deref()?;
    let decode = |version: Option<frame::Version>| {
        let frame::Version { epoch, counter, writer } = version.unwrap_or_default();
        Version { epoch, counter, writer: NodeId(writer) }
    };

    // Writes that crossed can together exceed the limit for shared values, so only the frame's limit applies.
    // Decoding from a slice copies the values, which would otherwise keep the link's whole buffer alive.
    let mut live = Attributes::decode(&*client.attributes).ok()?.values;
    let token = login_of(&client.login_token, &client.login_class, client.login_since_us);
    let frame::Approval { at_ms, kept, kept_since_ms } =
        client.approval.as_deref().cloned().unwrap_or_default();

    let mut replica = Replica {
        login: Login {
            logouts: client.logouts,
            user: Versioned(client.uid.as_deref().map(Into::into), decode(versions.user)),
            token: Versioned(token, decode(versions.token)),
            claims: Versioned(Bytes::copy_from_slice(&client.claims), decode(versions.claims)),
            renewal: decode(versions.renewal),
            approval: Approval { at_ms, kept, kept_since_ms },
        },
        is_detached: Versioned(versions.is_detached, decode(versions.presence)),
        generation: versions.generation,
        imposed_logouts: versions.imposed_logouts,
        grants: Versioned(Bytes::copy_from_slice(&client.grants), decode(versions.grants)),
        forgotten: decode(versions.forgotten),
        ..Replica::default()
    };

    for (name, version) in &versions.values {
        replica.values.insert(name.clone(), Versioned(live.remove(name), decode(Some(*version))));
    }
    Some(replica)
}
