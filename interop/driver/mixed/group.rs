//! The group under test: its members, its leader, and requests that are retried until they time out.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde::Deserialize;

use super::writes::Writes;
use crate::http::Response;
use crate::lab::{POLL_INTERVAL, free_addrs, wait_until};
use crate::member::{Kind, Member, MemberConfig};

/// Timeout for everything that a group does: a few elections, and requests that timed out.
pub(crate) const TIME: Duration = Duration::from_secs(30);

/// Time after which a transfer of leadership is requested again.
const TRANSFER_TIME: Duration = Duration::from_secs(3);

/// Programs of the members, in the order of their ids.
const KINDS: [Kind; 7] =
    [Kind::Etcd, Kind::Etcd, Kind::Dunlin, Kind::Etcd, Kind::Dunlin, Kind::Etcd, Kind::Dunlin];

/// Number of members that begin the group; `interop/go-member` has the same number. The others join later.
const INITIAL: usize = 3;

/// Entries between two snapshots of dunlin's members, and entries that they keep before one: few, so that a
/// new member needs a snapshot.
const SNAPSHOT_ENTRIES: u64 = 500;
const SNAPSHOT_TAIL: u64 = 100;

/// Leader, term and voters as one of etcd's members knows them.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct View {
    pub(crate) leader: u64,
    pub(crate) term: u64,
    pub(crate) voters: Vec<u64>,
}

#[derive(Debug)]
pub(crate) struct Group {
    pub(crate) members: BTreeMap<u64, Member>,
    pub(crate) writes: Arc<Writes>,
    /// Number of acknowledged writes at the end of the run.
    pub(crate) writes_min: usize,
}

/// A request to the HTTP API of a member.
#[derive(Clone, Copy)]
struct Request<'a> {
    method: &'a str,
    path: &'a str,
    body: &'a str,
}

impl<'a> Request<'a> {
    const fn get(path: &'a str) -> Self {
        Self { method: "GET", path, body: "" }
    }
}

impl Group {
    /// A group without running members. `programs` are etcd's member and dunlin's.
    ///
    /// # Errors
    ///
    /// When there are too few free ports.
    pub(crate) fn new(etcd: &Path, dunlin: &Path, dir: &Path, writes_min: usize) -> Result<Self> {
        let addrs = free_addrs::<{ 2 * KINDS.len() }>()?;
        let (peer_addrs, kv_addrs) = addrs.split_at(KINDS.len());
        let urls: Vec<String> = peer_addrs.iter().map(|addr| format!("http://{addr}")).collect();

        let mut members = BTreeMap::new();
        for ((index, kind), id) in KINDS.into_iter().enumerate().zip(1..) {
            let is_etcd = kind == Kind::Etcd;
            let config = MemberConfig {
                id,
                kind,
                program: if is_etcd { etcd } else { dunlin }.to_owned(),
                launcher: Vec::new(),
                dir: dir.join(id.to_string()),
                snapshot_entries: SNAPSHOT_ENTRIES,
                snapshot_tail: SNAPSHOT_TAIL,
                // etcd's members have no store with the URLs of members that join later.
                cluster: if is_etcd { urls.clone() } else { urls[..INITIAL.max(index + 1)].to_vec() },
                is_joining: index >= INITIAL,
                addr: kv_addrs[index],
            };
            members.insert(id, Member::new(config));
        }

        Ok(Self { members, writes: Arc::default(), writes_min })
    }

    pub(crate) fn initial_ids() -> [u64; INITIAL] {
        [1, 2, 3]
    }

    pub(crate) fn member(&mut self, id: u64) -> Result<&mut Member> {
        self.members.get_mut(&id).with_context(|| format!("no member {id}"))
    }

    /// Running members that run this program.
    pub(crate) fn running(&self, kind: Kind) -> impl Iterator<Item = &Member> {
        self.members.values().filter(move |member| member.is_running() && member.config.kind == kind)
    }

    pub(crate) fn running_ids(&self) -> Vec<u64> {
        self.members.values().filter(|member| member.is_running()).map(|member| member.config.id).collect()
    }

    /// Addresses of all running members, which clients write through, and of dunlin's, which they read from.
    pub(crate) fn running_addrs(&self) -> (Vec<SocketAddr>, Vec<SocketAddr>) {
        let running = self.members.values().filter(|member| member.is_running());
        let dunlin = self.running(Kind::Dunlin);
        (
            running.map(|member| member.config.addr).collect(),
            dunlin.map(|member| member.config.addr).collect(),
        )
    }

    /// The first running member with the other program than member `id`.
    ///
    /// # Errors
    ///
    /// When there is none.
    pub(crate) fn of_other_kind(&self, id: u64) -> Result<u64> {
        let is_etcd = self.members.get(&id).is_some_and(|member| member.config.kind == Kind::Etcd);
        let other = if is_etcd { Kind::Dunlin } else { Kind::Etcd };
        let mut others = self.running(other).map(|member| member.config.id);
        others.next().context("no member of the other kind is running")
    }

    /// What each running member of etcd's knows; `None` when one does not respond, or none is running.
    pub(crate) fn views(&self) -> Option<Vec<View>> {
        let view = |member: &Member| {
            let response = member.client().request("GET", "/debug/state", "").ok()?;
            serde_json::from_slice(&response.body).ok()
        };
        let views: Vec<View> = self.running(Kind::Etcd).map(view).collect::<Option<_>>()?;
        (!views.is_empty()).then_some(views)
    }

    /// Waits until all running members of etcd's know the same running leader.
    ///
    /// # Errors
    ///
    /// When the timeout expires.
    pub(crate) fn wait_leader(&self) -> Result<u64> {
        wait_until("all members have the same leader", TIME, || {
            let views = self.views()?;
            let first = views.first()?;
            let is_same = views.iter().all(|view| (view.leader, view.term) == (first.leader, first.term));
            let is_running = self.members.get(&first.leader).is_some_and(Member::is_running);
            (is_same && is_running).then_some(first.leader)
        })
    }

    /// Waits until all running members of etcd's know that these are the voters, or that `id` is one of them.
    ///
    /// # Errors
    ///
    /// When the timeout expires.
    pub(crate) fn wait_view(&self, condition: &str, matches: impl Fn(&View) -> bool) -> Result<()> {
        wait_until(condition, TIME, || self.views().filter(|views| views.iter().all(&matches)).map(drop))
    }

    /// Transfers leadership to a member.
    ///
    /// # Errors
    ///
    /// When the timeout expires.
    pub(crate) fn lead(&self, id: u64) -> Result<()> {
        let deadline = Instant::now() + TIME;
        loop {
            let leader = self.wait_leader()?;
            if leader == id {
                return Ok(());
            }
            ensure!(Instant::now() < deadline, "member {id} does not become leader; {leader} leads");
            // A request goes to the leader. One of dunlin's accepts it only from the member that is to lead,
            // as Raft describes it.
            let etcd = |id| self.running(Kind::Etcd).find(|member| member.config.id == id);
            let via = etcd(id).or_else(|| etcd(leader)).or_else(|| self.running(Kind::Etcd).next());
            let via = via.context("no member of etcd's is running")?;
            drop(via.client().request("POST", &format!("/debug/transfer/{id}"), ""));
            let leads = || (self.wait_leader().ok()? == id).then_some(());
            drop(wait_until("it leads", TRANSFER_TIME, leads));
        }
    }

    /// Repeats a request to a member until the response matches.
    ///
    /// # Errors
    ///
    /// When the timeout expires; the last response is in the error.
    fn request_until(
        &self,
        id: u64,
        Request { method, path, body }: Request<'_>,
        matches: impl Fn(&Response) -> bool,
    ) -> Result<Response> {
        let member = self.members.get(&id).with_context(|| format!("no member {id}"))?;
        let (client, deadline) = (member.client(), Instant::now() + TIME);
        loop {
            let last = match client.request(method, path, body) {
                Ok(response) if matches(&response) => return Ok(response),
                Ok(response) => format!("{} {:.200}", response.status, response.text().trim_end()),
                Err(error) => format!("{:#}", anyhow::Error::from(error)),
            };
            if Instant::now() >= deadline {
                bail!("{method} {path} at {}: {last}", member.name());
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Repeats a request that changes something until it is acknowledged.
    ///
    /// # Errors
    ///
    /// When the timeout expires.
    pub(crate) fn change(&self, id: u64, method: &str, path: &str, body: &str) -> Result<()> {
        self.request_until(id, Request { method, path, body }, |response| response.status == 204).map(drop)
    }

    /// Writes a key through a member.
    ///
    /// # Errors
    ///
    /// Same as [`change`](Self::change).
    pub(crate) fn put(&self, id: u64, key: &str, value: &str) -> Result<()> {
        self.change(id, "PUT", &format!("/{key}"), value)
    }

    /// Reads a key from a member of dunlin's, linearizable; `None` when the key does not exist.
    ///
    /// # Errors
    ///
    /// When the timeout expires.
    pub(crate) fn get(&self, id: u64, key: &str) -> Result<Option<String>> {
        let is_response = |response: &Response| response.status == 200 || response.status == 404;
        let response = self.request_until(id, Request::get(&format!("/{key}")), is_response)?;
        Ok((response.status == 200).then(|| response.text()))
    }

    /// Index of a linearizable read at a member of etcd's.
    ///
    /// # Errors
    ///
    /// When the timeout expires.
    pub(crate) fn read_index(&self, id: u64) -> Result<u64> {
        let response =
            self.request_until(id, Request::get("/debug/read-index"), |response| response.status == 200)?;
        response.text().trim().parse().context("malformed read index")
    }

    /// Checks that a member serves writes and linearizable reads after it was away.
    ///
    /// # Errors
    ///
    /// When it does not within the timeout.
    pub(crate) fn check_serving(&self, id: u64) -> Result<()> {
        let key = format!("serving-{id}");
        self.put(id, &key, "")?;
        if self.members.get(&id).is_some_and(|member| member.config.kind == Kind::Etcd) {
            return self.read_index(id).map(drop);
        }
        ensure!(self.get(id, &key)?.is_some(), "member {id} does not read its own write");
        Ok(())
    }
}
