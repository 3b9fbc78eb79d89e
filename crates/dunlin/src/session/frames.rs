//! Converts a session's login and replica to and from the frames that nodes exchange.

use bytes::Bytes;
use dunlin_cluster::frame::{self, Attributes, Client, Versions};
use dunlin_directory::LoginToken;
use dunlin_handover::Epoch;
use dunlin_handover::replica::{Login, Version, Versioned};
use dunlin_ids::NodeId;
use prost::Message as _;

use super::{Replica, SessionLogin};

pub(crate) fn token_bytes(token: LoginToken) -> Bytes {
    Bytes::copy_from_slice(&token.to_bytes())
}

pub(crate) fn token_of(bytes: &[u8]) -> Option<LoginToken> {
    bytes.try_into().ok().map(LoginToken::from_bytes)
}

/// Decodes a frame's login fields. Returns `None` if they are unset.
pub(crate) fn login_of(token: &[u8], class: &str, since_us: u64) -> Option<SessionLogin> {
    let token = token_of(token);
    (token.is_some() || since_us != 0).then(|| SessionLogin { token, class: class.into(), since_us })
}

/// Fills in the replicated fields. `epoch` is that in which this node became the session's gate.
pub(super) fn client_of(replica: &Replica, epoch: Epoch) -> Client {
    let encode = |Version { epoch, counter, writer }| frame::Version { epoch, counter, writer: writer.0 };
    let field = |version| (version != Version::default()).then(|| encode(version));
    let Login { logouts, user, token, claims, renewal } = &replica.login;
    let mut versions = Versions {
        epoch,
        user: field(user.1),
        token: field(token.1),
        claims: field(claims.1),
        renewal: field(*renewal),
        presence: field(replica.is_detached.1),
        forgotten: field(replica.forgotten),
        is_detached: replica.is_detached.0,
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
        versions: Some(Box::new(versions)),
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
    let mut replica = Replica {
        login: Login {
            logouts: client.logouts,
            user: Versioned(client.uid.as_deref().map(Into::into), decode(versions.user)),
            token: Versioned(token, decode(versions.token)),
            claims: Versioned(Bytes::copy_from_slice(&client.claims), decode(versions.claims)),
            renewal: decode(versions.renewal),
        },
        is_detached: Versioned(versions.is_detached, decode(versions.presence)),
        forgotten: decode(versions.forgotten),
        ..Replica::default()
    };
    for (name, version) in &versions.values {
        replica.values.insert(name.clone(), Versioned(live.remove(name), decode(Some(*version))));
    }
    Some(replica)
}
