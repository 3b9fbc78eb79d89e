//! Faults of the network: packets from one member to another are lost, and not in the other direction.
//!
//! Each member has a network namespace of its own, on a bridge. A wrong hardware address in a member's
//! neighbour table makes its packets to another member disappear without an error. For the members that
//! equals a firewall that drops packets, and it needs only `ip`.

use std::net::Ipv4Addr;
use std::thread;

use anyhow::{Error, Result};

use super::group::{GroupConfig, MEMBERS};
use super::processes::Gaps;
use super::{Isolation, Run, sandbox};
use crate::table::Evidence;

/// The first three bytes of the members' addresses. The last one is the member's id.
const NETWORK: [u8; 3] = [10, 77, 0];

/// Address of the clients, with the length of the network prefix.
const CLIENTS_ADDR: &str = "10.77.0.254/24";

/// A hardware address without an interface.
const UNUSED_ADDR: &str = "02:00:00:00:00:ff";

/// Acknowledged writes while packets are lost, and after that.
const WRITES_BETWEEN: usize = 300;

/// Gives each member a network of its own.
///
/// # Errors
///
/// When the machine does not allow it.
pub(crate) fn prepare(isolation: &Isolation, config: &mut GroupConfig) -> Result<(), String> {
    let ids: Vec<u64> = config.0.iter().map(|member| member.id).collect();
    create_networks(isolation, &ids)?;
    for member in &mut config.0 {
        member.launcher = launcher(member.id);
    }
    config.move_to(std::array::from_fn::<_, MEMBERS, _>(|index| addr(config.0[index].id)));
    Ok(())
}

/// Creates a network namespace for each id, on one bridge that this process also uses.
fn create_networks(isolation: &Isolation, ids: &[u64]) -> Result<(), String> {
    if let Isolation::Unavailable(reason) = isolation {
        return Err(format!("cannot create networks: {reason}"));
    }
    // `ip` keeps the names of namespaces in /run; this mount is private to the sandbox.
    sandbox::run("mount", &["-t", "tmpfs", "none", "/run"])?;
    ip("link add br0 type bridge")?;
    ip(&format!("addr add {CLIENTS_ADDR} dev br0"))?;
    ip("link set br0 up")?;
    for id in ids {
        ip(&format!("netns add m{id}"))?;
        ip(&format!("link add veth{id} type veth peer name eth0 netns m{id}"))?;
        ip(&format!("link set veth{id} master br0 up"))?;
        ip(&format!("-n m{id} addr add {}/24 dev eth0", addr(*id)))?;
        ip(&format!("-n m{id} link set eth0 up"))?;
        ip(&format!("-n m{id} link set lo up"))?;
    }
    Ok(())
}

/// Command that starts a program in the namespace of this id.
fn launcher(id: u64) -> Vec<String> {
    ["ip", "netns", "exec", &format!("m{id}")].map(str::to_owned).to_vec()
}

fn ip(arguments: &str) -> Result<(), String> {
    let words: Vec<&str> = arguments.split(' ').collect();
    sandbox::run("ip", &words).map_err(|reason| format!("{reason} (ip {arguments})"))
}

/// Address in the namespace of this id.
fn addr(id: u64) -> Ipv4Addr {
    let [a, b, c] = NETWORK;
    Ipv4Addr::new(a, b, c, u8::try_from(id).unwrap_or(u8::MAX))
}

/// Packets are lost from the leader to one follower, from the leader to all, and from all to the leader. The
/// group continues each time, and all members serve when packets arrive again.
///
/// # Errors
///
/// When one of these claims fails.
pub(crate) fn one_way(run: &mut Run<'_>) -> Result<Evidence> {
    let mut gaps = Gaps::default();
    for loss in [Loss::LeaderToOne, Loss::LeaderToAll, Loss::AllToLeader] {
        let (term, leader) = run.group.wait_leader_after(0)?;
        let others = run.group.others(leader);
        let since = run.history.now();
        let links: Vec<(u64, u64)> = match loss {
            Loss::LeaderToOne => others.iter().take(1).map(|other| (leader, *other)).collect(),
            Loss::LeaderToAll => others.iter().map(|other| (leader, *other)).collect(),
            Loss::AllToLeader => others.iter().map(|other| (*other, leader)).collect(),
        };

        links.iter().try_for_each(|link| drop_packets(*link)).map_err(Error::msg)?;
        thread::sleep(run.length / 6);
        if loss != Loss::LeaderToOne {
            run.group.wait_leader_after(term)?;
        }
        run.history.wait_more(WRITES_BETWEEN)?;

        links.iter().try_for_each(|link| deliver_packets(*link)).map_err(Error::msg)?;
        run.group.ids().into_iter().try_for_each(|id| run.group.wait_serving(id))?;
        run.history.wait_more(WRITES_BETWEEN)?;
        gaps.add(run, since);
    }

    let detail = format!("from the leader to one, from the leader to all, from all to the leader; {gaps}");
    Ok(Evidence { count: "3 losses".into(), detail })
}

/// The direction in which packets are lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Loss {
    LeaderToOne,
    LeaderToAll,
    AllToLeader,
}

/// Drops packets from one member to another.
fn drop_packets((from, to): (u64, u64)) -> Result<(), String> {
    ip(&format!("-n m{from} neigh replace {} lladdr {UNUSED_ADDR} dev eth0 nud permanent", addr(to)))
}

/// Delivers packets from one member to another again.
fn deliver_packets((from, to): (u64, u64)) -> Result<(), String> {
    ip(&format!("-n m{from} neigh del {} dev eth0", addr(to)))
}
