//! `dunlin rooms --failing` and `dunlin rooms release`: the rooms that are parked, have strikes, are slow, or
//! can't be saved.

use std::collections::BTreeMap;
use std::io::Write;

use anyhow::{Context, Result, bail};
use dunlin::FailingRoom;
use dunlin_node::cli::escaped;
use serde_json::json;

use super::hosts::{Host, Hosts};
use crate::cluster::args::RoomsArgs;
use crate::cluster::columns::Columns;
use crate::cluster::print_line;

/// Returns each failing room of a service, or of all, with a node that knows of it.
async fn find(hosts: &Hosts, service: Option<&str>) -> Result<Vec<(FailingRoom, Host)>> {
    // Every host knows all strikes.
    let mut rooms = BTreeMap::new();
    for (room, node) in hosts.failing_rooms().await? {
        if service.is_none_or(|name| room.service == name) {
            rooms.entry((room.service.clone(), room.key.clone(), room.condition)).or_insert((room, node));
        }
    }
    Ok(rooms.into_values().collect())
}

pub(super) async fn list(hosts: &Hosts, args: &RoomsArgs, out: &mut impl Write) -> Result<()> {
    let mut columns = Columns::new(["SERVICE", "KEY", "CONDITION", "STRIKES", "NODE", "CAUSE"]);
    for (room, node) in find(hosts, args.service.as_deref()).await? {
        let FailingRoom { service, key, condition, strikes, cause, .. } = room;
        // Only an open room has a node.
        let node = if condition.is_local() { Some(&*node.name) } else { None };

        if args.at.json {
            let line = json!({
                "service": service, "key": key, "condition": condition, "strikes": strikes, "node": node, "cause": cause,
            });
            print_line(out, format_args!("{line}"))?;
        } else {
            columns.add([
                service,
                escaped(format_args!("{key}")),
                condition.name().to_owned(),
                strikes.to_string(),
                node.unwrap_or("-").to_owned(),
                escaped(format_args!("{cause}")),
            ]);
        }
    }
    if args.at.json { Ok(()) } else { print_line(out, format_args!("{columns}")) }
}

pub(super) async fn release(
    hosts: &Hosts,
    service: &str,
    key: Option<&str>,
    out: &mut impl Write,
) -> Result<()> {
    let mut rooms = find(hosts, Some(service)).await?;
    rooms.retain(|(room, _)| !room.condition.is_local() && key.is_none_or(|key| room.key == key));
    if rooms.is_empty() {
        let which = key.map_or_else(String::new, |key| format!(" `{key}`"));
        bail!("{service} has no parked room{which}; list them with `dunlin rooms --failing`");
    }

    for (room, node) in rooms {
        let key = escaped(format_args!("{}", room.key));
        let releasing = hosts.release_room(&node, service, &room.key).await;
        releasing.with_context(|| format!("cannot release the room `{key}`"))?;
        print_line(out, format_args!("released {service} {key}"))?;
    }
    Ok(())
}
