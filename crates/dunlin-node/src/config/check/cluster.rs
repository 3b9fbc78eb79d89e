//! Validates the `[cluster]` section.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use dunlin_api::values::Time;
use dunlin_rafthttp::PeerUrls;
use dunlin_registry::limits::{LEASE_TTL_MS_MAX, LEASE_TTL_MS_MIN};

use super::{Checker, Problem, is_any_pipe, of_certificates};
use crate::config::apply::config as cluster_config;
use crate::config::sections::{ClusterSection, VoterSection};

impl Checker {
    pub(super) fn cluster(&mut self, cluster: &ClusterSection) {
        let ClusterSection { listen, advertise, voters, voter, registry, etcd, tls, nano_master, .. } =
            cluster;
        let Some(listen) = listen else {
            let has_registry = voter.is_some() || !voters.is_empty() || registry.is_some() || etcd.is_some();
            if has_registry || tls.is_some() || nano_master.is_some() {
                self.add("cluster.listen", "is not set, so the rest of [cluster] has no effect");
            }
            return;
        };

        let addrs = self.listen("cluster.listen", listen);
        match advertise {
            Some(addrs) if addrs.contains(',') && voter.is_some() => {
                self.add("cluster.advertise", "must be a single address on a voter");
            }
            Some(addrs) => {
                for addr in addrs.split(',') {
                    self.remote_address("cluster.advertise", addr.trim());
                }
            }
            // The node finds its address when it starts.
            None if registry.is_some() && listen.parse().is_ok_and(|addr: SocketAddr| addr.port() != 0) => {}
            None if addrs.iter().any(|addr| addr.ip().is_unspecified()) => {
                self.add(
                    "cluster.advertise",
                    format!("is required, because other nodes cannot connect to {listen}"),
                );
            }
            None => {}
        }
        if let Some(addr) = nano_master {
            self.remote_address("cluster.nano_master", addr);
        }

        match (registry, etcd) {
            (Some(_), Some(_)) => self.add("cluster.registry", "cannot be set together with cluster.etcd"),
            (Some(_), None) => self.no_voters(cluster, "cluster.registry"),
            (None, Some(_)) => self.no_voters(cluster, "cluster.etcd"),
            (None, None) if voters.is_empty() => self.add(
                "cluster.voters",
                "is empty; list at least one voter, such as { 1 = \"http://10.0.0.1:7001\" }, or set \
                 cluster.registry or cluster.etcd",
            ),
            (None, None) => {}
        }
        #[cfg(feature = "etcd")]
        self.problems.extend(etcd.iter().flat_map(crate::config::EtcdSection::problems));
        self.voters(cluster);
        if let Some(voter) = voter {
            self.voter(voter, listen, cluster);
        }

        if let Some(tls) = tls
            && !is_any_pipe([&tls.authority, &tls.certificate, &tls.key])
        {
            self.problems.extend(of_certificates("cluster.tls", tls.files().check()));
        }
        if let Err(open) = cluster_config("", listen, cluster).check_port() {
            self.add("cluster.tls", open.to_string());
        }
        self.times(cluster);
    }

    fn voters(&mut self, cluster: &ClusterSection) {
        let scheme = if cluster.tls.is_some() { "https://" } else { "http://" };
        for (id, url) in &cluster.voters {
            if id.parse::<u64>().map_or(true, |id| id == 0) {
                self.add("cluster.voters", format!("`{id}` is not a valid ID; use a positive integer"));
            }
            if !url.starts_with(scheme) {
                self.add("cluster.voters", format!("`{url}` must begin with {scheme} to match cluster.tls"));
            } else if PeerUrls::new([url.as_str()]).is_err() {
                self.add(
                    "cluster.voters",
                    format!("`{url}` is not a URL with a host and a port, such as {scheme}10.0.0.1:7001"),
                );
            }
        }
    }

    fn voter(&mut self, voter: &VoterSection, listen: &str, cluster: &ClusterSection) {
        let has_voters = cluster.registry.is_none() && cluster.etcd.is_none();
        if has_voters && !voter.join && !cluster.voters.contains_key(&voter.id.to_string()) {
            self.add("cluster.voter.id", format!("{} is not in cluster.voters", voter.id));
        } else if let Err(rejection) = cluster_config("", listen, cluster).check_voter() {
            self.add("cluster.voter.id", rejection.to_string());
        }
        self.not_zero("cluster.voter.tick", voter.tick);

        let dir = &*voter.dir;
        if dir.as_os_str().is_empty() {
            self.add("cluster.voter.dir", "is empty; set it to a directory path");
        } else if dir.starts_with("~") {
            let message = format!(
                "`{0}` begins with ~, which only a shell expands; use the full path, or ./{0} for a \
                 directory with that name",
                dir.display()
            );
            self.add("cluster.voter.dir", message);
        } else if dir.is_relative() {
            self.problems.push(Problem::warning("cluster.voter.dir", relative(dir)));
        }
    }

    fn times(&mut self, cluster: &ClusterSection) {
        let timing = &cluster.timing;
        self.not_zero("cluster.timing.heartbeat", timing.heartbeat);
        self.not_zero("cluster.nano_heartbeat", cluster.nano_heartbeat);
        if timing.silence_max.0 < timing.heartbeat.0 * 2 {
            self.add(
                "cluster.timing.silence_max",
                "must be at least two heartbeat intervals, or one late heartbeat closes the link",
            );
        }
        let min = Duration::from_millis(LEASE_TTL_MS_MIN);
        let max = Duration::from_millis(LEASE_TTL_MS_MAX);
        if !(min..=max).contains(&timing.lease_ttl.0) {
            self.add("cluster.timing.lease_ttl", format!("must be from {} to {}", Time(min), Time(max)));
        }
    }

    /// Checks that the `other` setting is the cluster's only registry.
    fn no_voters(&mut self, cluster: &ClusterSection, other: &str) {
        if cluster.voter.is_some() {
            self.add(
                "cluster.voter",
                format!("cannot be set together with {other}: no node would use this voter's registry"),
            );
        }
        if !cluster.voters.is_empty() {
            self.add(
                "cluster.voters",
                format!("cannot be set together with {other}: no node would connect to the voters"),
            );
        }
    }

    /// Checks the syntax of an address that other nodes connect to, or of another node's address. Its name
    /// does not have to resolve on this machine.
    fn remote_address(&mut self, key: &'static str, addr: &str) {
        if PeerUrls::new([&*format!("http://{addr}")]).is_err() {
            self.add(
                key,
                format!("`{addr}` is not a valid host and port, such as 10.0.0.1:7001 or [fd00::1]:7001"),
            );
        }
    }
}

fn relative(dir: &Path) -> String {
    let absolute = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    format!(
        "is relative, currently {}; a voter started in another directory would not find its data",
        absolute.display()
    )
}
