//! Three members of the registry as processes. Their leader is read from their logs.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::lab::{free_addrs, wait_until};
use crate::log_texts::{BECAME_LEADER, term};
use crate::member::{Kind, Member, MemberConfig};

/// Number of members.
pub(crate) const MEMBERS: usize = 3;

/// Entries between two snapshots, and entries that are kept before one: each case has several snapshots, and
/// a member that was away may need one.
pub(super) const SNAPSHOT_ENTRIES: u64 = 4_000;
const SNAPSHOT_TAIL: u64 = 500;

/// Timeout for everything that the group does: a few elections, and a snapshot.
const TIME: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(crate) struct GroupConfig(pub(crate) Vec<MemberConfig>);

impl GroupConfig {
    /// Members on the loopback interface.
    ///
    /// # Errors
    ///
    /// When there are too few free ports.
    pub(crate) fn new(program: &Path, dir: &Path) -> Result<Self> {
        let addrs = free_addrs::<{ 2 * MEMBERS }>()?;
        let (peer_addrs, kv_addrs) = addrs.split_at(MEMBERS);
        let members = (1..).zip(kv_addrs).map(|(id, addr)| MemberConfig {
            id,
            kind: Kind::Dunlin,
            program: program.to_owned(),
            launcher: Vec::new(),
            dir: dir.join(id.to_string()),
            snapshot_entries: SNAPSHOT_ENTRIES,
            snapshot_tail: SNAPSHOT_TAIL,
            cluster: Vec::new(),
            is_joining: false,
            addr: *addr,
        });
        let mut config = Self(members.collect());
        config.set_peer_addrs(peer_addrs);
        Ok(config)
    }

    /// Makes each member a voter of a cluster, with this program.
    pub(crate) fn use_voters(&mut self, program: &Path) {
        for member in &mut self.0 {
            let own = usize::try_from(member.id - 1).ok().and_then(|index| member.cluster.get(index));
            let own = own.and_then(|url| url.strip_prefix("http://")?.parse().ok());
            member.kind = own.map_or(member.kind, Kind::Voter);
            program.clone_into(&mut member.program);
        }
    }

    /// Gives each member an address of its own, where all ports are free.
    pub(crate) fn move_to(&mut self, ips: [Ipv4Addr; MEMBERS]) {
        const PEER_PORT: u16 = 12379;
        const PORT: u16 = 12380;
        for (member, ip) in self.0.iter_mut().zip(ips) {
            member.addr = SocketAddr::from((ip, PORT));
        }
        self.set_peer_addrs(&ips.map(|ip| SocketAddr::from((ip, PEER_PORT))));
    }

    fn set_peer_addrs(&mut self, peer_addrs: &[SocketAddr]) {
        let urls: Vec<String> = peer_addrs.iter().map(|addr| format!("http://{addr}")).collect();
        self.0.iter_mut().for_each(|member| member.cluster.clone_from(&urls));
    }
}

#[derive(Debug)]
pub(crate) struct Group {
    members: Vec<Member>,
}

impl Group {
    /// Starts all members, and waits until each serves writes.
    ///
    /// # Errors
    ///
    /// When the timeout expires.
    pub(crate) fn start(config: GroupConfig) -> Result<Self> {
        let mut group = Self { members: config.0.into_iter().map(Member::new).collect() };
        group.members.iter_mut().try_for_each(Member::start)?;
        group.ids().into_iter().try_for_each(|id| group.wait_serving(id))?;
        Ok(group)
    }

    pub(crate) fn ids(&self) -> Vec<u64> {
        self.members.iter().map(|member| member.config.id).collect()
    }

    pub(crate) fn members(&self) -> &[Member] {
        &self.members
    }

    /// Addresses of the key-value stores.
    pub(crate) fn addrs(&self) -> Vec<SocketAddr> {
        self.members.iter().map(|member| member.config.addr).collect()
    }

    pub(crate) fn member(&self, id: u64) -> Result<&Member> {
        let found = self.members.iter().find(|member| member.config.id == id);
        found.with_context(|| format!("no member {id}"))
    }

    pub(crate) fn member_mut(&mut self, id: u64) -> Result<&mut Member> {
        let found = self.members.iter_mut().find(|member| member.config.id == id);
        found.with_context(|| format!("no member {id}"))
    }

    /// Ids of all members but one.
    pub(crate) fn others(&self, id: u64) -> Vec<u64> {
        self.ids().into_iter().filter(|other| *other != id).collect()
    }

    /// The latest term with a leader, and the leader's id. It may have died since.
    fn leader(&self) -> Option<(u64, u64)> {
        let led = |member: &Member| {
            let log = member.log();
            let terms = log.lines().filter(|line| line.contains(BECAME_LEADER)).filter_map(term);
            Some((terms.max()?, member.config.id))
        };
        self.members.iter().filter_map(led).max()
    }

    /// Waits for a leader of a later term. Returns its term and its id.
    ///
    /// # Errors
    ///
    /// When the timeout expires.
    pub(crate) fn wait_leader_after(&self, term: u64) -> Result<(u64, u64)> {
        let condition = format!("there is a leader after term {term}");
        wait_until(&condition, TIME, || self.leader().filter(|(led, _)| *led > term))
    }

    /// Waits until a member has logged a later term, in which it no longer leads.
    ///
    /// # Errors
    ///
    /// When the timeout expires.
    pub(crate) fn wait_term_after(&self, id: u64, before: u64) -> Result<()> {
        let member = self.member(id)?;
        wait_until(&format!("{} has left term {before}", member.name()), TIME, || {
            let last = member.log().lines().filter_map(term).next_back()?;
            (last > before).then_some(())
        })
    }

    /// Waits until a member acknowledges a write.
    ///
    /// # Errors
    ///
    /// When the timeout expires.
    pub(crate) fn wait_serving(&self, id: u64) -> Result<()> {
        let member = self.member(id)?;
        let client = member.client();
        wait_until(&format!("{} acknowledges a write", member.name()), TIME, || {
            let response = client.request("PUT", &format!("/serving-{id}"), "").ok()?;
            (response.status == 204).then_some(())
        })
    }

    /// Waits until the log of a member contains a text.
    ///
    /// # Errors
    ///
    /// When the timeout expires.
    pub(crate) fn wait_logged(&self, id: u64, text: &str) -> Result<()> {
        let member = self.member(id)?;
        let condition = format!("{} logs `{text}`", member.name());
        wait_until(&condition, TIME, || member.log().contains(text).then_some(()))
    }
}
