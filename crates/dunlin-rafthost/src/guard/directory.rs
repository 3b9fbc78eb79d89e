//! Checks that a voter's directory matches its configuration.

use dunlin_rafthttp::{ClusterId, GroupId, MemberId};
use tokio::net::lookup_host;
use tokio::time::timeout;

use super::Rejection;
use super::address::{Compared, compare, host_and_port};
use crate::identity::{DirectoryIdentity, Origin};
use crate::limits::LOOKUP_TIMEOUT;
use crate::node::{Begin, FoundVoter, NodeConfig};
use crate::roster::Member;

/// The voter as recorded in its directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Known {
    member: u64,
    /// ID in the configuration.
    place: u64,
    /// URLs of the voter; empty if unknown.
    urls: Vec<String>,
    /// The member IDs and configured IDs of the group's current and former voters. Empty if unknown.
    voters: Vec<u64>,
    is_alone: bool,
}

impl Known {
    /// Reads the identity file, which may be older than the log.
    #[must_use]
    pub fn from_identity(member: MemberId, identity: &DirectoryIdentity) -> Self {
        let urls =
            identity.voters.iter().filter(|(id, _)| *id == member.0).map(|(_, url)| url.clone()).collect();
        let ids = identity.voters.iter().map(|(id, _)| *id);
        Self {
            member: member.0,
            place: identity.place,
            urls,
            voters: ids.chain([identity.place]).collect(),
            is_alone: identity.voters.len() <= 1,
        }
    }

    /// Reads the log.
    #[must_use]
    pub fn from_log(found: &FoundVoter) -> Self {
        let me = found.members.iter().find(|member| member.id == found.id.0);
        let places = found.identities.directories.iter().map(|directory| directory.place);
        let place = found.identities.directories.iter().find(|directory| directory.member == found.id.0);
        let ids = found.members.iter().map(|member| member.id);
        let voters: Vec<u64> = ids.chain(places).chain(found.removed.iter().copied()).collect();
        Self {
            member: found.id.0,
            place: place.map_or(0, |directory| directory.place),
            urls: me.map_or_else(Vec::new, |me| me.urls.clone()),
            // A voter that has received only a part of the log may lack the entries that added it and others.
            voters: if voters.contains(&found.id.0) { voters } else { Vec::new() },
            is_alone: found.members.len() <= 1,
        }
    }
}

/// The result of the comparison.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The directory belongs to the configured voter.
    Same,
    /// The directory belongs to the configured voter, whose address has changed.
    Moved,
    /// The directory belongs to the configured voter if a recorded URL and a configured URL resolve to the
    /// same socket.
    Elsewhere {
        /// The recorded URLs.
        found: Vec<String>,
    },
    /// The directory belongs to another voter.
    Rejected(Rejection),
}

/// The voter as configured.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Its configured ID. A voter that has replaced a lost one keeps that voter's.
    pub id: u64,
    /// The configured ID of the Raft cluster.
    pub cluster: ClusterId,
    /// The founders of its group, or the members to contact if it joins one.
    pub voters: Vec<Member>,
    /// The URLs that it advertises.
    pub advertised: Vec<String>,
    /// Whether it joins a running group if its directory is empty.
    pub is_joining: bool,
    /// Whether it picks a new port on every start.
    pub has_free_port: bool,
    /// Whether the only voter of a group may change its address without a confirmation.
    pub moves_if_alone: bool,
    /// Whether the operator has confirmed that its address has changed.
    pub has_moved: bool,
    /// Whether it starts beside members that send no reports, or that have other URLs for the founders.
    pub is_lenient: bool,
    /// Whether it must have run before.
    pub only_restarts: bool,
}

impl Settings {
    /// The strict settings of a member that hasn't moved.
    #[must_use]
    pub fn new(config: &NodeConfig, begin: &Begin) -> Self {
        Self {
            id: config.id.0,
            cluster: config.cluster,
            voters: begin.stated_voters().to_vec(),
            advertised: config.urls.clone(),
            is_joining: matches!(begin, Begin::Join(_)),
            has_free_port: false,
            moves_if_alone: false,
            has_moved: false,
            is_lenient: false,
            only_restarts: matches!(begin, Begin::Restart),
        }
    }

    /// The voter's URLs: those in `voters`, and the advertised ones.
    fn urls(&self) -> Vec<String> {
        let named = self.voters.iter().filter(|named| named.id == self.id).flat_map(|named| &named.urls);
        named.chain(&self.advertised).cloned().collect()
    }

    /// Compares the configuration with a directory.
    #[must_use]
    pub fn check(&self, known: &Known) -> Verdict {
        if known.member != self.id && known.place != self.id {
            return Verdict::Rejected(Rejection::OtherVoter { id: self.id, found: known.member });
        }

        let missing: Vec<u64> =
            self.voters.iter().map(|voter| voter.id).filter(|id| !known.voters.contains(id)).collect();
        // That many voters could form a separate group, which clients would then find.
        if !known.voters.is_empty() && missing.len() > self.voters.len() / 2 {
            return Verdict::Rejected(Rejection::OtherVoters { missing });
        }

        let urls = self.urls();
        // A lone voter never connects to other voters, so it cannot reach another group's.
        let may_move = (known.is_alone && self.moves_if_alone) || self.has_free_port || self.has_moved;
        // The scheme matters here: when a group enables TLS, its addresses stay the same, but the others need
        // the new URLs.
        if may_move && !known.urls.is_empty() && !known.urls.iter().any(|found| urls.contains(found)) {
            return Verdict::Moved;
        }

        let is_same = |found: &String| urls.iter().any(|own| compare(own, found) == Compared::Same);
        if known.urls.is_empty() || known.urls.iter().any(is_same) {
            return Verdict::Same;
        }
        Verdict::Elsewhere { found: known.urls.clone() }
    }

    /// Resolves names to find out whether the addresses are equal.
    ///
    /// # Errors
    ///
    /// [`Rejection::OtherAddress`] if they are not.
    pub(super) async fn check_names(&self, found: Vec<String>) -> Result<Verdict, Rejection> {
        let urls = self.urls();
        let mut own = Vec::new();
        for url in &urls {
            own.extend(resolve(url).await);
        }
        for url in &found {
            if resolve(url).await.iter().any(|addr| own.contains(addr)) {
                return Ok(Verdict::Same);
            }
        }
        let first =
            |urls: &[String]| urls.first().map_or_else(String::new, |url| host_and_port(url).to_owned());
        Err(Rejection::OtherAddress { found: first(&found), own: first(&urls) })
    }
}

async fn resolve(url: &str) -> Vec<std::net::SocketAddr> {
    match timeout(LOOKUP_TIMEOUT, lookup_host(host_and_port(url))).await {
        Ok(Ok(addrs)) => addrs.collect(),
        // An unknown name has no address.
        Ok(Err(_)) | Err(_) => Vec::new(),
    }
}

/// IDs of members with one URL each, as a directory records them.
#[must_use]
pub fn voters_of<'a>(members: impl IntoIterator<Item = &'a Member>) -> Vec<(u64, String)> {
    let voter = |member: &Member| Some((member.id, member.urls.first()?.clone()));
    members.into_iter().filter_map(voter).collect()
}

/// The members recorded in a directory.
pub(super) fn recorded(identity: &DirectoryIdentity) -> Vec<Member> {
    let member = |(id, url): &(u64, String)| Member { id: *id, urls: vec![url.clone()], ..Member::default() };
    identity.voters.iter().map(member).collect()
}

/// Returns a new group's initial members while the log is still empty: those that this voter decided to
/// bootstrap with. The configuration may have changed since, and different initial members would make two
/// voters' logs diverge. Directories from older versions don't record them.
#[must_use]
pub fn first_members(identity: &DirectoryIdentity, configured: &[Member]) -> Vec<Member> {
    if identity.voters.is_empty() {
        return configured.to_vec();
    }
    let as_configured = |member: Member| {
        // The configuration may list additional URLs.
        let same = |named: &&Member| named.id == member.id && named.urls.first() == member.urls.first();
        configured.iter().find(same).cloned().unwrap_or(member)
    };
    recorded(identity).into_iter().map(as_configured).collect()
}

/// Creates the identity for a directory that lacks one. If only the file was lost, reuses the token that the
/// group knows.
pub(super) fn identity_of(found: &FoundVoter, draw: impl FnOnce() -> u64) -> DirectoryIdentity {
    let directory = found.identities.directories.iter().find(|directory| directory.member == found.id.0);
    let token = directory.map(|directory| directory.token).filter(|token| *token != 0).unwrap_or_else(draw);
    let mut identity = DirectoryIdentity::new(found.id, token, Origin::Earlier);
    if let Some(place) = directory.map(|directory| directory.place).filter(|place| *place != 0) {
        identity.place = place;
    }
    identity.group = GroupId::new(found.identities.group);
    identity.voters = voters_of(&found.members);
    identity
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::Identity;
    use crate::roster::{Claim, Roster};

    fn member(id: u64) -> Member {
        Member { id, urls: vec![format!("http://10.0.0.{id}:7001")], ..Member::default() }
    }

    /// The verdict on voter 3 of three whose log has these members.
    fn verdict(members: impl IntoIterator<Item = u64>) -> Verdict {
        let config = NodeConfig::new(MemberId(3), ClusterId(1), "directory");
        let settings = Settings::new(&config, &Begin::Bootstrap((1..=3).map(member).collect()));
        let mut found = FoundVoter::of(Identity { cluster_id: 1, member_id: 3 }, &Roster::default());
        (found.members, found.identities) = (members.into_iter().map(member).collect(), Claim::default());
        settings.check(&Known::from_log(&found))
    }

    #[test]
    fn a_group_begins_with_the_members_of_the_first_attempt() {
        let mut identity = DirectoryIdentity::new(MemberId(1), 5, Origin::NewGroup);
        let with_name = Member { urls: vec![member(1).urls[0].clone(), "http://a:7001".into()], ..member(1) };
        let configured = [with_name.clone(), member(2), member(4)];
        assert_eq!(first_members(&identity, &configured), configured);
        identity.voters = voters_of(&[member(1), member(2), member(3)]);
        assert_eq!(first_members(&identity, &configured), [with_name, member(2), member(3)]);
    }

    #[test]
    fn a_log_from_before_the_voter_joined_is_accepted_and_that_of_another_group_is_not() {
        assert_eq!(verdict([1, 2, 3]), Verdict::Same);
        assert_eq!(verdict([1]), Verdict::Same);
        assert_eq!(verdict([3]), Verdict::Rejected(Rejection::OtherVoters { missing: vec![1, 2] }));
    }
}
