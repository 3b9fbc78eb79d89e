//! Rewrites settings for a playground node. Does no I/O.
//!
//! Invariants: the node only listens on loopback, never joins the configured cluster, never opens a voter's
//! directory, and only opens the configured store on request. The playground kills nodes, and the data may
//! belong to a real server.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use crate::config::{AdminSection, ClusterSection, Config, OFF, Problem, StoreSection};

/// Any free port. The playground binds the configured ports and proxies their connections.
const LOOPBACK: &str = "127.0.0.1:0";

/// Clients come back at a random time within the drain window, or within a second if it is shorter. A page
/// reloads only then, and a few tabs need no spreading.
const DRAIN_WINDOW_MAX: Duration = Duration::from_millis(200);

/// The node settings that the playground controls.
#[derive(Debug)]
pub(super) struct Role<'a> {
    pub(super) name: &'a str,
    /// A directory that replaces the configured store.
    pub(super) store: Option<&'a Path>,
    /// URL of the playground's voter, if there are several nodes.
    pub(super) voter: Option<&'a str>,
}

pub(super) fn confine(config: Config, role: &Role<'_>) -> Result<Config, Problem> {
    reject_remote_cluster(&config.cluster)?;
    let mut config = config.with_optional_page();
    config.node.name = Some(role.name.to_owned());
    config.node.services = None;
    // No load balancer has to notice a shutdown, and the delay would slow down every reload.
    config.node.stop_delay = None;
    config.clients.drain_window.0 = config.clients.drain_window.0.min(DRAIN_WINDOW_MAX);

    // The playground's proxy inspects packets, and is the only way to reach a node.
    let clients = &mut config.clients;
    clients.listen = vec![LOOPBACK.to_owned()];
    clients.tls = None;
    clients.resume_url = None;
    clients.proxies = Vec::new();
    clients.proxy_header = None;

    let unless_off = |listen: &str| if listen == OFF { OFF } else { LOOPBACK }.to_owned();
    config.admin = AdminSection { listen: unless_off(&config.admin.listen), ..AdminSection::default() };
    if let Some(api) = &mut config.api {
        api.listen = unless_off(&api.listen);
    }
    config.cluster = ClusterSection {
        listen: role.voter.map(|_| LOOPBACK.to_owned()),
        voters: role.voter.iter().map(|url| ("1".to_owned(), (*url).to_owned())).collect(),
        labels: config.cluster.labels,
        timing: config.cluster.timing,
        // Rooms and sessions move only when the page's buttons move them.
        balance: false,
        ..ClusterSection::default()
    };
    if let Some(directory) = role.store
        && config.store.is_set()
    {
        if role.voter.is_some() && config.store.directory.is_none() {
            let message = "multiple nodes need a shared database; \
                           add --store to let them write to the one in store.postgres_url_file";
            return Err(Problem::error("store", message));
        }
        // Multiple nodes share the playground's own store instead.
        let directory = if role.voter.is_none() { Some(directory.to_owned()) } else { None };
        let history_memory_max = config.store.history_memory_max;
        config.store = StoreSection { directory, history_memory_max, ..StoreSection::default() };
    }
    Ok(config)
}

/// A remote registry suggests that these settings belong to a real deployment, so their web applications
/// probably do too.
fn reject_remote_cluster(cluster: &ClusterSection) -> Result<(), Problem> {
    let voters = cluster.voters.values().map(|url| ("cluster.voters", url));
    let etcd = cluster.etcd.iter().flat_map(|etcd| &etcd.members).map(|url| ("cluster.etcd.members", url));
    let nano = cluster.nano_master.iter().map(|addr| ("cluster.nano_master", addr));
    match voters.chain(etcd).chain(nano).find(|(_, url)| !is_local(url)) {
        Some((key, _)) => Err(Problem::error(key, "points to another machine; `dev` needs local addresses")),
        None => Ok(()),
    }
}

fn is_local(url: &str) -> bool {
    let authority = url.split_once("://").map_or(url, |(_, rest)| rest).trim_end_matches('/');
    let host = authority.rsplit_once(':').map_or(authority, |(host, _)| host).trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::from_text;

    fn confined(settings: &str, store: Option<&str>, voter: Option<&str>) -> Result<Config, Problem> {
        confine(from_text(settings), &Role { name: "node-1", store: store.map(Path::new), voter })
    }

    #[test]
    fn no_address_and_no_directory_of_the_settings_remains() {
        let settings = "
            clients = { listen = ['0.0.0.0:3250', '[::]:3251'], resume_url = 'ws://0.0.0.0:3250/' }
            admin = { listen = '0.0.0.0:7070', advertise = 'http://0.0.0.0:7070' }
            api.listen = '0.0.0.0:7080'
            cluster = { listen = '0.0.0.0:7001', voters.1 = 'http://[::1]:7001', voter = { id = 1, dir = 'precious' } }";
        let directory = "store.directory = 'precious'";
        let voter = Some("http://127.0.0.1:1");
        for (store, voter) in [(directory, None), (directory, voter), ("", voter)] {
            let config = confined(&format!("{settings}\n{store}"), Some("temporary"), voter).unwrap();
            let text = toml::to_string(&config).unwrap();
            assert!(["0.0.0.0", "[::", "precious"].iter().all(|part| !text.contains(part)), "{text}");
            assert_eq!(config.cluster.listen.is_some(), voter.is_some());
        }
    }

    #[test]
    fn the_database_of_the_settings_is_used_only_on_request() {
        let settings = "store.postgres_url_file = 'database.url'";
        let store = confined(settings, Some("temporary"), None).unwrap().store;
        assert_eq!((store.directory, store.postgres_url_file), (Some("temporary".into()), None));
        assert!(
            confined(settings, Some("temporary"), Some("voter")).unwrap_err().message.contains("--store")
        );
        assert!(confined(settings, None, Some("voter")).unwrap().store.postgres_url_file.is_some());
    }

    #[test]
    fn clients_do_not_wait_for_seconds_after_a_restart() {
        for settings in ["", "clients.drain_window = '10s'"] {
            let window = confined(settings, None, None).unwrap().clients.drain_window.0;
            assert!(window <= Duration::from_secs(1), "{window:?}");
        }
    }

    /// Any other value of that section requires the `scripts` feature.
    #[test]
    fn settings_without_scripts_stay_without_them() {
        assert_eq!(confined("", None, None).unwrap().scripts, from_text("").scripts);

        let with_page = confined("scripts.public = 'dist'", None, None).unwrap();
        assert!(with_page.scripts.is_public_optional);
    }

    #[test]
    fn a_registry_on_another_machine_is_rejected() {
        for (settings, key) in [
            (
                "cluster.voters = { 1 = 'http://localhost:1', 2 = 'http://localhost.example:1' }",
                "cluster.voters",
            ),
            ("cluster.etcd.members = 'http://192.0.2.1:2379'", "cluster.etcd.members"),
            ("cluster.nano_master = 'master.example:1'", "cluster.nano_master"),
        ] {
            assert_eq!(confined(settings, None, None).unwrap_err().key, key);
        }
    }
}
