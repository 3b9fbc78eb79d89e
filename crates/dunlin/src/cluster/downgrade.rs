//! Frames for and from older nodes. Wherever one takes part, a cluster has only that release's guarantees.
//!
//! - Without the feature `VERSIONED_STATE`, a node exchanges a session's changed fields instead of its whole
//!   state, doesn't confirm pushes to users, and matches pushes to all nodes by their IDs.
//! - Without `READS_FORMAT_2`, it also can't read format 2 of `serializer/exact.rs`.

use std::collections::BTreeMap;

use bytes::Bytes;
use dunlin_cluster::Peer;
use dunlin_cluster::frame::{Altered, Attributes, Claimed, Client, Frame, Said};
use dunlin_cluster::limits::SHARED_ATTRIBUTES_LEN_MAX;
use dunlin_handover::replica::{Changes, Version, Versioned};
use dunlin_registry::nodes::features;
use prost::Message as _;

use crate::room::downgrade_room;
use crate::serializer::exact::{UNREADABLE, downgrade_or_hide, is_tagged, reads_format_2};
use crate::session::{Replica, Session, SessionId, Source, Update, login_of};

/// Builds the frames for an update. If the receiver's release is unknown, they contain both forms.
pub(super) fn frames_of(update: &Update, has_versions: Option<bool>, is_for_gate: bool) -> Vec<Altered> {
    let Update { session, client, changes, source } = update;
    let versioned = has_versions.unwrap_or(true).then(|| Box::new(client.clone()));
    let state = Altered { session: session.get(), client: versioned, ..Altered::default() };
    // An older node can't tell that a change is stale, so it hears of a gate's changes only from that gate.
    if has_versions == Some(true) || matches!(source, Source::Gate(_)) {
        return Vec::from_iter(state.client.is_some().then_some(state));
    }
    let logout = changes.logout.then(|| Altered { uid: Some(String::new()), ..state.clone() });
    let presence = client.versions.as_ref().filter(|_| changes.presence && !is_for_gate);
    let mut change = Altered {
        uid: client.uid.clone().filter(|_| changes.login),
        attributes: changes.values.then(|| client.attributes.clone()),
        claims: (changes.claims || changes.renewal).then(|| client.claims.clone()),
        is_renewed: changes.renewal,
        is_detached: presence.map(|versions| versions.is_detached),
        ..state
    };
    if changes.token && !is_for_gate {
        change.login_token = client.login_token.clone();
        change.login_class = client.login_class.clone();
        change.login_since_us = client.login_since_us;
    }
    logout.into_iter().chain([change]).collect()
}

/// Sends a session's full state to a node with `send`, in a form that the node reads.
pub(super) fn send_client<R>(
    peer: &Peer,
    id: SessionId,
    mut client: Client,
    send: impl FnOnce(Client) -> R,
) -> R {
    let record = peer.record();
    if !reads_format_2(&record) {
        downgrade_shared(&mut client.attributes);
    }
    let omitted = client.versions.take_if(|_| !record.can(features::VERSIONED_STATE));
    let is_detached =
        omitted.filter(|versions| versions.presence.is_some()).map(|versions| versions.is_detached);
    let sent = send(client);
    if is_detached.is_some() {
        // Otherwise the copy could stay detached, and its rooms would skip it forever.
        peer.send(Altered { session: id.get(), is_detached, ..Altered::default() }).ok();
    }
    sent
}

/// Applies an older node's change as this node's own write. `is_from_home` means that the session's gate sent
/// it.
pub(super) fn apply_change(session: &Session, change: &Altered, source: Source, is_from_home: bool) {
    let source = if matches!(source, Source::Gate(_)) { Source::OlderGate } else { source };
    let is_copy = session.is_remote();
    if let (Some(logins), Some("")) = (&session.app().logins, change.uid.as_deref()) {
        // A logout also withdraws a pending login.
        logins.log_out(session.id());
    }
    session.update(source, &mut |replica, version| {
        if let Some(uid) = change.uid.as_deref() {
            write_user(replica, Some(uid).filter(|uid| !uid.is_empty()), version);
        }
        // On the gate, only the login directory sets the token.
        let token = login_of(&change.login_token, &change.login_class, change.login_since_us);
        if token.is_some() && is_copy && replica.login.user.0.is_some() {
            replica.login.token = Versioned(token, version);
        }
        if let Some(claims) = &change.claims {
            replica.login.claims = Versioned(Bytes::copy_from_slice(claims), version);
        }
        if change.is_renewed {
            replica.login.renewal = version;
        }
        // A previous gate can report a disconnect after the client has resumed elsewhere.
        if let Some(is_detached) =
            change.is_detached.filter(|is_detached| is_copy && (is_from_home || !is_detached))
        {
            replica.is_detached = Versioned(is_detached, version);
        }
        change.attributes.iter().for_each(|values| write_values(replica, values, version));
    });
}

/// Applies an older gate's full state as this node's own write. With `keeps_login`, a login that the gate may
/// not have seen yet stays. On a new gate, these writes have the new epoch, so they beat all earlier
/// versions.
pub(super) fn apply_client(session: &Session, client: &Client, keeps_login: bool) -> Changes {
    let is_gate = !session.is_remote();
    session.update(Source::OlderGate, &mut |replica, version| {
        if replica.login.logouts < client.logouts {
            replica.log_out(version);
        }
        if client.uid.is_some() || !keeps_login {
            write_user(replica, client.uid.as_deref(), version);
            replica.login.token =
                Versioned(login_of(&client.login_token, &client.login_class, client.login_since_us), version);
        }
        replica.login.logouts = replica.login.logouts.max(client.logouts);
        replica.login.user.1 = version;
        replica.login.claims = Versioned(Bytes::copy_from_slice(&client.claims), version);
        write_values(replica, &client.attributes, version);
        if is_gate {
            let later = replica.next_version(version);
            replica.is_detached = Versioned(true, version);
            replica.forgotten = version;
            replica.values.values_mut().for_each(|value| value.1 = later);
        }
    })
}

fn write_user(replica: &mut Replica, uid: Option<&str>, version: Version) {
    if replica.login.user.0.as_deref().is_some_and(|before| Some(before) != uid) {
        replica.log_out(version);
    }
    if replica.login.user.0.as_deref() != uid {
        replica.login.user = Versioned(uid.map(Into::into), version);
    }
}

/// Replaces all shared values.
fn write_values(replica: &mut Replica, encoded: &Bytes, version: Version) {
    let mut values = match Attributes::read(encoded) {
        Ok(attributes) => attributes.values,
        Err(error) => return tracing::warn!(%error, "ignored a session's malformed shared values"),
    };
    let own = replica.live_values();
    restore_exact(&mut values, &own);
    for name in own.keys().chain(values.keys()).filter(|name| own.get(*name) != values.get(*name)) {
        replica.set_value(name, values.get(name).cloned(), replica.next_version(version));
    }
}

pub(super) fn for_peer(peer: &Peer, frame: impl Into<Frame>) -> Frame {
    for_node(frame.into(), || reads_format_2(&peer.record()))
}

/// Converts a frame's values to a format that its receiver reads. Calls `has_format_2` only if it has values.
pub(super) fn for_node(mut frame: Frame, has_format_2: impl Fn() -> bool) -> Frame {
    match &mut frame.said {
        Some(Said::Altered(Altered { attributes: Some(values), .. })) if !has_format_2() => {
            downgrade_shared(values);
        }
        Some(Said::Claimed(Claimed { state: Some(state), .. })) if !has_format_2() => {
            state.client.iter_mut().for_each(|client| downgrade_shared(&mut client.attributes));
        }
        Some(Said::Listed(listed)) if !has_format_2() => {
            for room in listed.rooms.iter_mut().filter(|room| is_tagged(room.info.as_bytes())) {
                room.info = downgrade_or_hide(room.info.as_bytes());
            }
        }
        Some(Said::Carry(carry)) if !has_format_2() => {
            // If the room can't be downgraded, the receiver rejects it.
            if let Some(state) = downgrade_room(&carry.state) {
                carry.state = state.into();
            }
        }
        _ => {}
    }
    frame
}

/// Converts encoded [`Attributes`] to format 1.
fn downgrade_shared(encoded: &mut Bytes) {
    let Ok(exact) = Attributes::read(encoded) else { return };
    let convert = |convert_one: fn(&[u8]) -> String| {
        let mut attributes = exact.clone();
        for value in attributes.values.values_mut().filter(|value| is_tagged(value)) {
            *value = convert_one(value).into();
        }
        Bytes::from(attributes.encode_to_vec())
    };
    *encoded = convert(downgrade_or_hide);
    // Quoting numeric keys can exceed the size limit, and the receiver would then reject all values.
    if encoded.len() > SHARED_ATTRIBUTES_LEN_MAX {
        *encoded = convert(|_| UNREADABLE.to_owned());
    }
}

/// Restores each received value that is just the downgraded form of a local one. An older node sends all
/// values back when it changes one.
fn restore_exact(received: &mut BTreeMap<String, Bytes>, own: &BTreeMap<String, Bytes>) {
    for (name, exact) in own.iter().filter(|(_, value)| is_tagged(value)) {
        if let Some(value) = received.get_mut(name)
            && !is_tagged(value)
            && (*value == UNREADABLE || *value == downgrade_or_hide(exact))
        {
            value.clone_from(exact);
        }
    }
}
