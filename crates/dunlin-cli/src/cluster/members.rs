//! `dunlin members`, `leader` and `nodes`.

use std::io::{Write, stderr};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use dunlin::{NodeRecord, NodeRole, NodeTable};
use dunlin_node::cli::escaped;
use dunlin_registry::grpc::RemoteRegistry;
use dunlin_registry::grpc::messages::StatusResponse;
use dunlin_registry::nodes::{Nodes, missing_links, named};
use dunlin_registry::store::Member;
use dunlin_registry::{Consistency, Registry, RegistryError};
use serde_json::{Value, json};

use super::args::{LeaderArgs, LeaderCommand, MembersArgs, MembersCommand, NodesArgs};
use super::columns::Columns;
use super::missing::{Missing, MissingLinks, describe, since};
use super::print_line;

pub(super) async fn members(
    registry: &RemoteRegistry,
    args: &MembersArgs,
    out: &mut impl Write,
) -> Result<ExitCode> {
    match &args.command {
        Some(MembersCommand::Add { id, url }) => {
            let member = Member { id: *id, urls: vec![url.clone()], ..Member::default() };
            registry.add_member(&member).await.context("cannot add the voter")?;
        }
        Some(MembersCommand::Remove { id }) => {
            registry.remove_member(*id).await.context("cannot remove the voter")?;
        }
        Some(MembersCommand::Replace { id, url }) => {
            let successor = registry.replace_member(*id, url.iter().cloned().collect()).await;
            let successor = successor.with_context(|| format!("cannot replace voter {id}"))?;
            match args.at.json {
                true => print_line(out, format_args!("{}", json!({ "replaced": id, "id": successor })))?,
                false => print_line(
                    out,
                    format_args!(
                        "voter {successor} replaces voter {id}: start its node with an empty directory and an unchanged `cluster.voter.id`"
                    ),
                )?,
            }
        }
        None => {
            let status = registry.status().await.context("cannot list the voters")?;
            list(&status, args.at.json, out)?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn list(status: &StatusResponse, is_json: bool, out: &mut impl Write) -> Result<()> {
    if !is_json {
        let StatusResponse { term, applied, revision, .. } = status;
        print_line(
            out,
            format_args!(
                "term {term}, {applied} entries applied, revision {revision}, according to voter {}",
                status.id
            ),
        )?;
    }

    let mut columns = Columns::new(["ID", "ROLE", "NAME", "URLS", "LAST CONTACT"]);
    for member in &status.members {
        let role = match (member.id == status.leader, member.is_learner) {
            (true, _) => "leader",
            (false, true) => "learner",
            (false, false) => "voter",
        };
        let Member { id, name, urls, .. } = member;
        let contact = status.heard.iter().find(|contact| contact.member == *id);
        // The responding voter is always in contact with itself.
        let ago_ms = if *id == status.id { Some(0) } else { contact.map(|contact| contact.ago_ms) };

        if is_json {
            let directory = status.directories.iter().find(|directory| directory.member == *id);
            let place = directory.map_or(0, |directory| directory.place);
            let mut shown = json!({ "id": id, "name": name, "role": role, "urls": urls });
            if let Some(ago_ms) = ago_ms {
                shown["heard_ms"] = json!(ago_ms);
            }
            if place != 0 {
                shown["replaces"] = json!(place);
            }
            print_line(out, format_args!("{shown}"))?;
        } else {
            let last_contact =
                ago_ms.map_or_else(|| "never".to_owned(), |ms| format!("{} s ago", ms / 1_000));
            columns.add([id.to_string(), role.to_owned(), name.clone(), urls.join(" "), last_contact]);
        }
    }

    if is_json { Ok(()) } else { print_line(out, format_args!("{columns}")) }
}

pub(super) async fn transfer(registry: &RemoteRegistry, args: &LeaderArgs) -> Result<ExitCode> {
    let LeaderCommand::Transfer { to } = args.command;
    registry.transfer_leadership(to).await.context("cannot transfer leadership")?;
    let waiting = async {
        while registry.status().await?.leader != to {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        anyhow::Ok(())
    };
    match tokio::time::timeout(args.at.timeout, waiting).await {
        Ok(led) => led.context("cannot determine the leader")?,
        Err(_) => anyhow::bail!(
            "voter {to} did not become the leader; check that it is a voter and has caught up with the log"
        ),
    }
    Ok(ExitCode::SUCCESS)
}

pub(super) async fn nodes(
    registry: &impl Registry,
    args: &NodesArgs,
    out: &mut impl Write,
) -> Result<ExitCode> {
    let (nodes, is_stale) = read_nodes(registry, args.stale).await.context("cannot list the nodes")?;
    let consistency = if is_stale { Consistency::Stale } else { Consistency::Linearizable };
    let links = missing_links(registry, consistency).await.context("cannot read the missing links")?;
    let missing = MissingLinks::between(&nodes, &links);

    if is_stale && !args.stale {
        writeln!(stderr(), "warning: no leader responded; this list is one voter's view and may be stale")
            .ok();
    }

    if args.at.json {
        for node in nodes.iter() {
            print_line(out, format_args!("{}", object(&nodes, node, missing.to(node), is_stale)))?;
        }
    } else {
        // Without missing links the last column is empty.
        let heading = if missing.is_empty() { "" } else { "NOT REACHED BY" };
        let mut columns = Columns::new(["NAME", "STATE", "ROLES", "URL", "SERVICES", heading]);
        for node in nodes.iter() {
            columns.add(row(&nodes, node, missing.to(node)));
        }
        print_line(out, format_args!("{columns}"))?;

        for (index, problem) in nodes.iter().flat_map(|node| problems(&nodes, node)).enumerate() {
            let gap = if index == 0 { "\n" } else { "" };
            let line = escaped(format_args!("{problem}"));
            print_line(out, format_args!("{gap}{line}"))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Describes a node's faults and slow rooms, one per line.
fn problems(nodes: &NodeTable, node: &NodeRecord) -> Vec<String> {
    let name = &node.name;
    let mut lines = Vec::new();
    for fault in nodes.faults(node.node_id()) {
        let verdict = if fault.is_own { "is unfit" } else { "has a fault" };
        lines.push(format!("{name} {verdict}: {}", fault.reason));
    }
    for room in slow_rooms(nodes, node) {
        lines.push(format!("{name} is held up by the slow room {room}; see `dunlin rooms --failing`"));
    }
    lines
}

fn slow_rooms<'a>(nodes: &'a NodeTable, node: &NodeRecord) -> &'a [String] {
    nodes.report(node.node_id()).map(|report| report.slow_rooms.as_slice()).unwrap_or_default()
}

/// Reads the nodes, falling back to any voter if no leader responds. Also returns whether they may be stale.
pub(super) async fn read_nodes(
    registry: &impl Registry,
    is_stale: bool,
) -> Result<(NodeTable, bool), RegistryError> {
    if !is_stale {
        match Nodes::read(registry, Consistency::Linearizable).await {
            Err(RegistryError::TimedOut | RegistryError::NoLeader) => {}
            read => return Ok((read?, false)),
        }
    }
    Ok((Nodes::read(registry, Consistency::Stale).await?, true))
}

/// Finds a node by name or ID.
pub(super) fn one_node<'a>(table: &'a NodeTable, name: &str) -> Result<&'a NodeRecord> {
    match &named(table.iter(), name)[..] {
        [] => anyhow::bail!("there is no node `{name}`; `dunlin nodes` lists all nodes"),
        [node] => Ok(node),
        several => {
            let id_and_url = |node: &&NodeRecord| {
                format!("{} at {}", node.node_id(), node.urls.first().map_or("no address", String::as_str))
            };
            let several = several.iter().map(id_and_url).collect::<Vec<_>>().join(", ");
            anyhow::bail!("several nodes are named `{name}`; use an ID: {several}")
        }
    }
}

fn roles(node: &NodeRecord) -> Vec<&'static str> {
    node.roles().map(NodeRole::name).collect()
}

fn object(nodes: &NodeTable, node: &NodeRecord, missing: &[Missing<'_>], is_stale: bool) -> Value {
    let NodeRecord { name, urls, services, labels, .. } = node;
    let not_reached_by = missing.iter().map(|Missing { from, link }| {
        json!({
            "id": from.node_id().to_string(), "name": from.name, "since": since(link), "cause": link.cause,
        })
    });
    let faults = nodes.faults(node.node_id()).iter();
    let faults = faults
        .map(|fault| json!({ "kind": fault.kind().name(), "reason": fault.reason, "is_own": fault.is_own }));
    json!({
        "id": node.node_id().to_string(), "name": name, "state": node.state().name(), "roles": roles(node), "urls": urls,
        "services": services, "labels": labels, "is_stale": is_stale, "not_reached_by": not_reached_by.collect::<Vec<_>>(),
        "faults": faults.collect::<Vec<_>>(), "slow_rooms": slow_rooms(nodes, node),
    })
}

fn row(nodes: &NodeTable, node: &NodeRecord, missing: &[Missing<'_>]) -> [String; 6] {
    let NodeRecord { name, urls, services, .. } = node;
    let url = urls.first().cloned().unwrap_or_default();
    let unfit = if nodes.unfit_reason(node.node_id()).is_some() { ",unfit" } else { "" };
    let state = format!("{}{unfit}", node.state().name());
    let not_reached_by = describe(missing);
    [name.clone(), state, roles(node).join(","), url, services.join(","), not_reached_by]
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches as _};
    use dunlin::NodeId;
    use dunlin_registry::MemoryRegistry;
    use dunlin_registry::grpc::messages::Heard;
    use dunlin_registry::nodes::{
        Announced, FaultKind, MissingLink, NodeFault, NodeReport, report_missing_links,
    };
    use dunlin_registry::store::Directory;

    use super::*;

    fn shown(work: impl FnOnce(&mut Vec<u8>) -> Result<()>) -> String {
        let mut out = Vec::new();
        work(&mut out).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn voters_have_the_roles_leader_voter_and_learner() {
        let member = |id, is_learner| Member {
            id,
            is_learner,
            urls: vec![format!("http://{id}")],
            ..Member::default()
        };
        let members = vec![member(1, false), member(2, false), member(3, true)];
        let status = StatusResponse { leader: 2, members, ..StatusResponse::default() };
        let table = shown(|out| list(&status, false, out));
        let roles: Vec<&str> =
            table.lines().skip(2).filter_map(|line| line.split_whitespace().nth(1)).collect();
        assert_eq!(roles, ["voter", "leader", "learner"]);
        let json = shown(|out| list(&status, true, out));
        let first: Value = serde_json::from_str(json.lines().next().unwrap()).unwrap();
        assert_eq!(first, json!({ "id": 1, "name": "", "role": "voter", "urls": ["http://1"] }));
    }

    #[tokio::test]
    async fn a_name_that_several_nodes_have_selects_none() {
        let registry = MemoryRegistry::new();
        let mut announced = Vec::new();
        for id in [1, 2] {
            let record = NodeRecord { id, name: "gate".into(), ..NodeRecord::default() };
            announced
                .push(Announced::announce(registry.clone(), record, Duration::from_secs(60)).await.unwrap());
        }
        let table = Nodes::read(&registry, Consistency::Linearizable).await.unwrap();
        let error = one_node(&table, "gate").unwrap_err().to_string();
        assert!(error.contains("0000000000000001") && error.contains("0000000000000002"), "{error}");
        assert_eq!(one_node(&table, "0000000000000002").unwrap().id, 2);
        assert!(one_node(&table, "none").is_err());
    }

    #[test]
    fn a_voter_is_listed_with_its_last_contact_and_the_voter_that_it_replaces() {
        let member = |id| Member { id, urls: vec![format!("http://{id}")], ..Member::default() };
        let contacts = vec![Heard { member: 4, ago_ms: 61_500 }];
        let directories = vec![Directory { member: 4, token: 9, place: 3 }];
        let members = vec![member(1), member(2), member(4)];
        let status =
            StatusResponse { id: 1, members, heard: contacts, directories, ..StatusResponse::default() };
        let table = shown(|out| list(&status, false, out));
        let last_contacts: Vec<&str> = table
            .lines()
            .skip(2)
            .filter_map(|line| line.split_once("http://")?.1.split_once(' '))
            .map(|(_, contact)| contact.trim())
            .collect();
        assert_eq!(last_contacts, ["0 s ago", "never", "61 s ago"]);
        let json = shown(|out| list(&status, true, out));
        let last: Value = serde_json::from_str(json.lines().last().unwrap()).unwrap();
        assert_eq!((&last["heard_ms"], &last["replaces"]), (&json!(61_500), &json!(3)));
    }

    #[test]
    fn a_node_is_listed_with_state_roles_and_services() {
        let mut node =
            NodeRecord { name: "gate-1".into(), services: vec!["Room".into()], ..NodeRecord::default() };
        node.set_state(dunlin::NodeState::Draining);
        node.roles = vec![NodeRole::Gate.into(), NodeRole::Voter.into()];
        assert_eq!(
            row(&NodeTable::default(), &node, &[]),
            ["gate-1", "draining", "gate,voter", "", "Room", ""]
        );
        assert_eq!(object(&NodeTable::default(), &node, &[], true)["is_stale"], true);
    }

    #[tokio::test]
    async fn a_node_is_listed_with_the_nodes_that_cannot_reach_it() {
        let registry = MemoryRegistry::new();
        let mut announced = Vec::new();
        for (id, name) in [(1, "gate"), (2, "backend")] {
            let mut record = NodeRecord { id, name: name.into(), ..NodeRecord::default() };
            record.set_state(dunlin::NodeState::Up);
            announced
                .push(Announced::announce(registry.clone(), record, Duration::from_secs(60)).await.unwrap());
        }
        let args = |json| {
            let line = if json { vec!["nodes", "--json"] } else { vec!["nodes"] };
            NodesArgs::from_arg_matches(
                &NodesArgs::augment_args(clap::Command::new("nodes")).get_matches_from(line),
            )
        };
        let shown = async |json| {
            let mut out = Vec::new();
            assert_eq!(nodes(&registry, &args(json).unwrap(), &mut out).await.unwrap(), ExitCode::SUCCESS);
            String::from_utf8(out).unwrap()
        };
        assert_eq!(shown(false).await.lines().next(), Some("NAME     STATE  ROLES  URL  SERVICES"));

        let since = std::time::UNIX_EPOCH + Duration::from_secs(1_700_000_000);
        let link = MissingLink::new(NodeId(2), since, "connection refused");
        report_missing_links(&registry, NodeId(1), vec![link]).await.unwrap();
        let table = shown(false).await;
        let row = table.lines().find(|line| line.starts_with("backend")).unwrap();
        assert!(row.ends_with("gate since 2023-11-14T22:13:20Z: connection refused"), "{table}");
        let by = json!({ "id": "0000000000000001", "name": "gate", "since": "2023-11-14T22:13:20Z", "cause": "connection refused" });
        let json = shown(true).await;
        let found: Vec<Value> = json.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!((&found[0]["not_reached_by"], &found[1]["not_reached_by"]), (&json!([]), &json!([by])));

        let (mut report, reason) = (NodeReport::default(), "its store of rooms fails: refused");
        report.faults.push(NodeFault::new(FaultKind::RoomStore, reason, Vec::new()));
        announced[0].reporter().report(report.clone(), true).await.unwrap();
        report.faults[0].is_own = true;
        announced[1].reporter().report(report, true).await.unwrap();
        let table = shown(false).await;
        assert!(table.contains("\nbackend  up,unfit ") && table.contains("\ngate     up\n"), "{table}");
        assert!(
            table.ends_with(&format!("\n\ngate has a fault: {reason}\nbackend is unfit: {reason}\n")),
            "{table}"
        );
        let backend: Value = serde_json::from_str(shown(true).await.lines().nth(1).unwrap()).unwrap();
        assert_eq!(backend["faults"], json!([{ "kind": "room_store", "reason": reason, "is_own": true }]));

        let mut report = NodeReport::default();
        report.slow_rooms.push("Match swamp".to_owned());
        announced[1].reporter().report(report, true).await.unwrap();
        let table = shown(false).await;
        assert!(table.contains("\nbackend is held up by the slow room Match swamp;"), "{table}");
    }
}
