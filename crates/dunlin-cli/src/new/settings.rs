//! The settings of a project: for one node, for three nodes behind a balancer, and for containers. Pure.

use super::compose::Compose;
use super::{File, fill};

const CLUSTER: &str = include_str!("../../templates/cluster/node.toml");
const STORE: &str = include_str!("../../templates/common/store.toml");
const HAPROXY: &str = include_str!("../../templates/cluster/haproxy.cfg");
const NGINX: &str = include_str!("../../templates/cluster/nginx.conf");
const README: &str = include_str!("../../templates/cluster/README.md");
/// Begins the `[clients]` section of a node behind one of those balancers.
const BEHIND_BALANCER: &str = r#"[clients]
# The load balancer's address. It reports each client's own, which the limits per address need.
proxies = ["127.0.0.1"]
proxy_header = "X-Forwarded-For"
"#;

/// The settings of one kind of project.
pub(super) struct Settings {
    /// Template of a node's file. `{{number}}` is the last digit of its ports: 0 for the single node.
    pub(super) template: &'static str,
    /// Command that starts a node, without its flags.
    pub(super) serve: &'static str,
    pub(super) compose: Compose,
    /// Whether the single node gets a store for its rooms. A cluster can't use its directory.
    pub(super) has_rooms: bool,
}

impl Settings {
    /// Returns the configuration files for all nodes and load balancers.
    pub(super) fn files(&self) -> Vec<File> {
        let alone = [self.template, if self.has_rooms { STORE } else { "" }].concat();
        let mut files = vec![self.file("dunlin.toml", "a single node", "0", &alone)];
        let in_cluster = self.template.replacen("[clients]\n", BEHIND_BALANCER, 1) + CLUSTER;
        for number in ["1", "2", "3"] {
            let path = format!("cluster/node-{number}.toml");
            let node = format!("node {number} of three");
            files.push(self.file(&path, &node, number, &in_cluster));
        }
        files.push(("cluster/haproxy.cfg".to_owned(), HAPROXY.to_owned()));
        files.push(("cluster/nginx.conf".to_owned(), NGINX.to_owned()));
        files.extend(self.compose.files());
        files
    }

    /// The section of the README that starts the three nodes.
    pub(super) fn readme(&self) -> String {
        fill(README.trim_end(), &[("serve", self.serve)])
    }

    fn file(&self, path: &str, node: &str, number: &str, template: &str) -> File {
        let section =
            if number == "0" { String::new() } else { format!("[node]\nname = \"node-{number}\"\n\n") };
        let values = [
            ("node", node),
            ("node_section", &section),
            ("serve", self.serve),
            ("file", path),
            ("number", number),
        ];
        (path.to_owned(), fill(template, &values))
    }
}
