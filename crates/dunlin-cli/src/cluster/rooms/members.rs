//! `dunlin rooms members` and `dunlin rooms user`: who is in a room, and which rooms a user is in.

use std::io::{Write, stderr};

use anyhow::{Result, bail};
use dunlin::UserRoom;
use dunlin::internal::RoomMember;
use dunlin_node::cli::escaped;
use serde_json::json;

use super::hosts::Hosts;
use crate::cluster::columns::Columns;
use crate::cluster::print_line;

/// Why a room may be missing, since nodes know only their open rooms.
const STORED_ROOM_HINT: &str = "if its host has failed, a saved room waits in the store until a player or a \
                                call opens it again";

pub(super) async fn of_room(
    hosts: &Hosts,
    service: &str,
    key: &str,
    is_json: bool,
    out: &mut impl Write,
) -> Result<()> {
    let Some((host, roster)) = hosts.roster(service, key).await? else {
        bail!(
            "found no open room `{key}` of {service}; {STORED_ROOM_HINT}; list the open ones with \
             `dunlin rooms {service}`"
        );
    };
    let listed = roster.members.len();
    if listed < roster.count {
        writeln!(stderr(), "warning: listing only the first {listed} of {} sessions", roster.count).ok();
    }

    let mut columns = Columns::new(["USER", "STATE", "SESSION", "GATE", "HOST"]);
    for RoomMember { session, uid, gate, is_connected, is_spectator, .. } in roster.members {
        let gate = gate.unwrap_or_else(|| host.clone());
        if is_json {
            let line = json!({
                "uid": uid, "session": session, "gate": gate, "node": host, "is_connected": is_connected,
                "is_spectator": is_spectator,
            });
            print_line(out, format_args!("{line}"))?;
        } else {
            let user = escaped(format_args!("{}", uid.as_deref().unwrap_or("-")));
            let role = if is_spectator { ",spectator" } else { "" };
            columns.add([user, format!("{}{role}", state(is_connected)), session, gate, host.clone()]);
        }
    }
    if is_json { Ok(()) } else { print_line(out, format_args!("{columns}")) }
}

pub(super) async fn of_user(hosts: &Hosts, uid: &str, is_json: bool, out: &mut impl Write) -> Result<()> {
    let rooms = hosts.rooms_of_user(uid).await?;
    if rooms.is_empty() && !is_json {
        writeln!(stderr(), "note: `{uid}` is in no open room; {STORED_ROOM_HINT}").ok();
    }

    let mut columns = Columns::new(["SERVICE", "KEY", "STATE", "HOST"]);
    for UserRoom { service, key, is_connected } in rooms {
        // The room may have ended in the meantime.
        let host = hosts.roster(&service, &key).await?.map(|(host, _)| host);

        if is_json {
            let line = json!({ "service": service, "key": key, "node": host, "is_connected": is_connected });
            print_line(out, format_args!("{line}"))?;
        } else {
            let host = host.unwrap_or_else(|| "-".to_owned());
            columns.add([service, escaped(format_args!("{key}")), state(is_connected).to_owned(), host]);
        }
    }
    if is_json { Ok(()) } else { print_line(out, format_args!("{columns}")) }
}

const fn state(is_connected: bool) -> &'static str {
    if is_connected { "connected" } else { "away" }
}
