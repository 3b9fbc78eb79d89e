//! The flags, and the configuration of a member from them and from its directory. The configuration in a
//! directory has priority: flags may then be omitted, and flags that contradict it are rejected.

use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use clap::Parser;
use dunlin_rafthttp::{ClusterId, MemberId};
use dunlin_registry::store::Member;
use dunlin_registry::{Begin, NodeConfig};

/// Defaults of a member without flags.
const ID_DEFAULT: u64 = 1;
const CLUSTER_ID_DEFAULT: u64 = 0x1000;
const URL_DEFAULT: &str = "http://127.0.0.1:9021";

/// A member of a replicated key-value store.
#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    /// URLs of all members, ordered by id. Default: only this member, at http://127.0.0.1:9021.
    #[arg(long, value_delimiter = ',')]
    cluster: Vec<String>,
    /// Id of this member: its position in the list, starting from 1. Default: 1.
    #[arg(long)]
    id: Option<u64>,
    /// Port of the key-value store.
    #[arg(long, default_value_t = 9121)]
    pub(crate) port: u16,
    /// Joins a running group to which this member was added.
    #[arg(long)]
    join: bool,
    /// Address of the key-value store. There is no authentication: clients that can reach the address have
    /// full access.
    #[arg(long, default_value_t = IpAddr::V4(Ipv4Addr::LOCALHOST))]
    pub(crate) host: IpAddr,
    /// Id of the group. Members of other groups are rejected. Default: 4096.
    #[arg(long)]
    cluster_id: Option<u64>,
    /// Directory of the log and the snapshots. Default: `raftkv-ID` in the working directory. A directory
    /// that was used has the id, the group and the URL.
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Number of entries between two snapshots. Default: that of the library.
    #[arg(long)]
    snapshot_entries: Option<u64>,
    /// Number of entries that the log keeps before a snapshot. Default: that of the library.
    #[arg(long)]
    snapshot_tail: Option<u64>,
}

/// Configuration of a member.
#[derive(Debug)]
pub(crate) struct Setup {
    pub(crate) config: NodeConfig,
    pub(crate) begin: Begin,
    /// Address on which the member listens for the others.
    pub(crate) peer_addr: String,
}

impl Arguments {
    /// Combines the flags with the configuration in the directory.
    pub(crate) fn setup(&self) -> Result<Setup> {
        let id = self.id.unwrap_or(ID_DEFAULT);
        let dir = self.dir.clone().unwrap_or_else(|| format!("raftkv-{id}").into());
        let (mut config, begin) = match NodeConfig::recover(&dir)? {
            Some(config) => {
                // A member that stopped before it had received anything from the group starts as the flags
                // say.
                let begin = if config.urls.is_empty() { self.begin() } else { Begin::Restart };
                (self.checked(config)?, begin)
            }
            None => {
                let cluster = ClusterId(self.cluster_id.unwrap_or(CLUSTER_ID_DEFAULT));
                let mut config = NodeConfig::new(MemberId(id), cluster, dir);
                config.urls = vec![self.url(id)?];
                (config, self.begin())
            }
        };

        config.snapshot_entries = self.snapshot_entries.unwrap_or(config.snapshot_entries);
        config.snapshot_tail = self.snapshot_tail.unwrap_or(config.snapshot_tail);
        let peer_addr = addr(config.urls.first().context("this member has no URL")?)?;
        Ok(Setup { config, begin, peer_addr })
    }

    /// Checks that the flags do not contradict the configuration in the directory.
    fn checked(&self, mut config: NodeConfig) -> Result<NodeConfig> {
        let id = config.id.0;
        let cluster_id = config.cluster.0;
        let dir = config.dir.display().to_string();

        let flag_id = self.id.unwrap_or(id);
        let flag_cluster_id = self.cluster_id.unwrap_or(cluster_id);
        ensure!(
            flag_id == id && flag_cluster_id == cluster_id,
            "{dir} belongs to member {id} of group {cluster_id}, \
             not to member {flag_id} of group {flag_cluster_id}"
        );

        if config.urls.is_empty() {
            let url = self.url(id).with_context(|| format!("{dir} does not have the URL of member {id}"))?;
            config.urls = vec![url];
        } else if !self.cluster.is_empty() {
            let url = self.url(id)?;
            ensure!(
                config.urls.contains(&url),
                "member {id} has the URL {} in {dir}, but {url} in --cluster",
                config.urls.join(",")
            );
        }
        Ok(config)
    }

    fn cluster(&self) -> Vec<String> {
        if self.cluster.is_empty() { vec![URL_DEFAULT.to_owned()] } else { self.cluster.clone() }
    }

    fn begin(&self) -> Begin {
        let member = |(id, url)| Member { id, urls: vec![url], ..Member::default() };
        let members = (1..).zip(self.cluster()).map(member).collect();
        if self.join { Begin::Join(members) } else { Begin::Bootstrap(members) }
    }

    /// URL of a member, by its position in the list.
    fn url(&self, id: u64) -> Result<String> {
        let index = usize::try_from(id)?.checked_sub(1).context("ids start with 1")?;
        let cluster = self.cluster();
        let url = cluster.get(index);
        let url = url.with_context(|| {
            format!("--cluster has {} URLs, so there is none for --id {id}", cluster.len())
        })?;
        Ok(url.trim_end_matches('/').to_owned())
    }
}

/// Listening address of a member: the host and port of its URL.
fn addr(url: &str) -> Result<String> {
    let addr = url.strip_prefix("http://").with_context(|| format!("{url} does not start with http://"))?;
    ensure!(addr.contains(':'), "{url} has no port");
    Ok(addr.trim_end_matches('/').to_owned())
}

#[cfg(test)]
mod tests {
    use dunlin_registry::Node;
    use tokio::net::TcpListener;

    use super::*;

    fn setup(flags: &[&str]) -> Result<Setup> {
        Arguments::try_parse_from([&["raftkv"], flags].concat()).unwrap().setup()
    }

    /// A directory that a member has used.
    async fn used(flags: &[&str]) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().to_str().unwrap();
        let Setup { config, begin, .. } = setup(&[flags, &["--dir", path]].concat()).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        Node::start_unguarded(&config, &begin, listener, dunlin_rafthttp::Builder::plain_text)
            .unwrap()
            .stop()
            .await;
        dir
    }

    const THREE: &str = "http://127.0.0.1:12379,http://127.0.0.1:22379,http://127.0.0.1:32379";

    #[test]
    fn without_flags_one_member_is_a_group_and_an_id_outside_the_list_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let dir = ["--dir", dir.path().to_str().unwrap()];
        let Setup { config, begin, peer_addr } = setup(&dir).unwrap();
        assert_eq!(
            (config.id, config.cluster, peer_addr.as_str()),
            (MemberId(1), ClusterId(0x1000), "127.0.0.1:9021")
        );
        assert!(matches!(begin, Begin::Bootstrap(members) if members.len() == 1));
        let rejected = setup(&[&dir[..], &["--cluster", THREE, "--id", "4"]].concat()).unwrap_err();
        assert!(rejected.to_string().contains("3 URLs"), "{rejected}");
    }

    #[tokio::test]
    async fn a_member_starts_again_with_its_directory_alone_or_with_the_same_flags() {
        let flags = ["--cluster", THREE, "--id", "2", "--cluster-id", "9"];
        let dir = used(&flags).await;
        let dir = ["--dir", dir.path().to_str().unwrap()];
        for flags in [&dir[..], &[&dir[..], &flags].concat()] {
            let Setup { config, begin, peer_addr } = setup(flags).unwrap();
            assert_eq!(
                (config.id, config.cluster, peer_addr.as_str()),
                (MemberId(2), ClusterId(9), "127.0.0.1:22379")
            );
            assert!(matches!(begin, Begin::Restart));
        }
    }

    #[tokio::test]
    async fn flags_that_contradict_the_directory_are_rejected_with_both_values() {
        let used = used(&["--cluster", THREE, "--id", "2"]).await;
        let dir = ["--dir", used.path().to_str().unwrap()];
        for (flags, expected) in [
            (["--id", "3"], ["member 2 of group 4096", "member 3 of group 4096"]),
            (["--cluster-id", "9"], ["member 2 of group 4096", "member 2 of group 9"]),
            (["--cluster", "http://a:1,http://b:2"], ["http://127.0.0.1:22379", "http://b:2"]),
        ] {
            let rejected = setup(&[&dir[..], &flags].concat()).unwrap_err().to_string();
            assert!(expected.iter().all(|text| rejected.contains(text)), "{rejected}");
        }
    }

    #[tokio::test]
    async fn a_member_that_has_joined_without_data_needs_its_url_again() {
        let flags = ["--cluster", THREE, "--id", "3", "--join"];
        let used = used(&flags).await;
        let dir = ["--dir", used.path().to_str().unwrap()];
        let rejected = setup(&dir).unwrap_err();
        assert!(rejected.to_string().contains("does not have the URL of member 3"), "{rejected}");
        let Setup { peer_addr, .. } = setup(&[&dir[..], &flags].concat()).unwrap();
        assert_eq!(peer_addr, "127.0.0.1:32379");
    }
}
