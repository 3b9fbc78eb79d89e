//! The nodes that `dunlin rooms` talks to: a cluster's hosts on their cluster ports, or a single server on
//! its admin port.

use std::io::{Write as _, stderr};

use anyhow::{Context, Result};
use dunlin::internal::{Operator, RoomRoster, RunningRoom};
use dunlin::{FailingRoom, NodeRecord, NodeTable, UnreadableRoom, UserRoom};
use dunlin_admin::{AdminOperator, ProbeError, RoomsByNode};
use dunlin_files::chain;
use futures_util::future::join_all;

use super::url;

pub(super) enum Hosts {
    Cluster {
        operator: Operator,
        nodes: NodeTable,
    },
    Single {
        operator: AdminOperator,
        /// The services of the channel namespaces in its settings.
        services: Vec<String>,
    },
}

/// The node that has listed a room.
#[derive(Clone)]
pub(super) struct Host {
    pub(super) name: String,
    /// Its cluster address, which is empty for a single server.
    url: String,
}

impl Hosts {
    /// Returns the names of the services that are known to have rooms.
    pub(super) fn services(&self) -> Vec<&str> {
        match self {
            Self::Cluster { nodes, .. } => {
                nodes.iter().flat_map(|node| &node.rooms).map(|service| &*service.name).collect()
            }
            Self::Single { services, .. } => services.iter().map(String::as_str).collect(),
        }
    }

    pub(super) async fn rooms(&self, service: Option<&str>) -> Result<Vec<(RunningRoom, Host)>> {
        match self {
            Self::Cluster { operator, nodes } => {
                Ok(with_hosts(ask_all(nodes, async |url| operator.rooms(url, service).await).await))
            }
            Self::Single { operator, .. } => of_single(operator.rooms(service).await),
        }
    }

    /// Returns the name of a room's host, and who is in the room.
    pub(super) async fn roster(&self, service: &str, key: &str) -> Result<Option<(String, RoomRoster)>> {
        match self {
            Self::Cluster { operator, nodes } => {
                let responses = ask_all(nodes, async |url| operator.roster(url, service, key).await).await;
                Ok(responses.into_iter().find_map(|(host, roster)| Some((host.name, roster?))))
            }
            Self::Single { operator, .. } => {
                let rosters = operator.roster(service, key).await.context("cannot list the members")?;
                Ok(rosters.into_iter().next())
            }
        }
    }

    pub(super) async fn rooms_of_user(&self, uid: &str) -> Result<Vec<UserRoom>> {
        const FAILURE: &str = "cannot list the user's rooms";
        match self {
            Self::Cluster { operator, nodes } => {
                // One node asks all others, and fails unless all respond.
                let Some(node) = nodes.iter().find(|node| !node.rooms.is_empty()) else {
                    return Ok(Vec::new());
                };
                let listing = operator.rooms_of_user(url(nodes, node), uid).await;
                listing.with_context(|| format!("{FAILURE} through {}", node.name))
            }
            Self::Single { operator, .. } => operator.rooms_of_user(uid).await.context(FAILURE),
        }
    }

    pub(super) async fn failing_rooms(&self) -> Result<Vec<(FailingRoom, Host)>> {
        match self {
            Self::Cluster { operator, nodes } => {
                Ok(with_hosts(ask_all(nodes, async |url| operator.failing_rooms(url).await).await))
            }
            Self::Single { operator, .. } => of_single(operator.failing_rooms().await),
        }
    }

    pub(super) async fn unreadable_rooms(&self) -> Result<Vec<(UnreadableRoom, Host)>> {
        match self {
            Self::Cluster { operator, nodes } => {
                Ok(with_hosts(ask_all(nodes, async |url| operator.unreadable_rooms(url).await).await))
            }
            Self::Single { operator, .. } => of_single(operator.unreadable_rooms().await),
        }
    }

    /// Returns `false` if the room has no strikes.
    pub(super) async fn release_room(&self, host: &Host, service: &str, key: &str) -> Result<bool> {
        match self {
            Self::Cluster { operator, .. } => Ok(operator.release_room(&host.url, service, key).await?),
            Self::Single { operator, .. } => Ok(operator.release_room(service, key).await?),
        }
    }

    /// Returns `false` if no node has the room.
    pub(super) async fn end_room(&self, service: &str, key: &str) -> Result<bool> {
        match self {
            Self::Cluster { operator, nodes } => {
                let responses = ask_all(nodes, async |url| operator.end_room(url, service, key).await).await;
                Ok(responses.iter().any(|(_, has_ended)| *has_ended))
            }
            Self::Single { operator, .. } => {
                operator.end_room(service, key).await.context("cannot end the room")
            }
        }
    }
}

/// Queries all nodes with rooms concurrently, and warns about those that do not respond.
async fn ask_all<'a, T>(
    nodes: &'a NodeTable,
    ask: impl AsyncFn(&'a str) -> dunlin::Result<T>,
) -> Vec<(Host, T)> {
    let host = |node: &NodeRecord| Host { name: node.name.clone(), url: url(nodes, node).to_owned() };
    let hosts = nodes.iter().filter(|node| !node.rooms.is_empty());
    let responses = join_all(hosts.map(async |node| (node, ask(url(nodes, node)).await))).await;
    let responded = responses.into_iter().filter_map(|(node, response)| match response {
        Ok(response) => Some((host(node), response)),
        Err(error) => {
            writeln!(stderr(), "warning: cannot list the rooms on {}: {}", node.name, chain(&error)).ok();
            None
        }
    });
    responded.collect()
}

fn of_single<T>(lists: Result<RoomsByNode<T>, ProbeError>) -> Result<Vec<(T, Host)>> {
    let lists = lists.context("cannot list the rooms")?;
    Ok(with_hosts(lists.into_iter().map(|(name, rooms)| (Host { name, url: String::new() }, rooms))))
}

fn with_hosts<T>(lists: impl IntoIterator<Item = (Host, Vec<T>)>) -> Vec<(T, Host)> {
    lists
        .into_iter()
        .flat_map(|(host, rooms)| rooms.into_iter().map(move |room| (room, host.clone())))
        .collect()
}
