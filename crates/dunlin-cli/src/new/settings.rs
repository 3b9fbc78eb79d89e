//! The settings of a project: for one node, for three nodes behind a balancer, and for containers. Pure.

use super::compose::Compose;
use super::{File, fill};

const CLUSTER: &str = include_str!("../../templates/cluster/node.toml");
const STORE: &str = include_str!("../../templates/common/store.toml");
const CLUSTER_STORE: &str = include_str!("../../templates/cluster/store.toml");
const POSTGRES: &str = include_str!("../../templates/cluster/postgres.sh");
const HAPROXY: &str = include_str!("../../templates/cluster/haproxy.cfg");
const NGINX: &str = include_str!("../../templates/cluster/nginx.conf");
const README: &str = include_str!("../../templates/cluster/README.md");
/// Begins the `[clients]` section of a node behind one of those balancers.
const BEHIND_BALANCER: &str = r#"[clients]
# The load balancer's address. It reports each client's own, which the limits per address need.
proxies = ["127.0.0.1"]
proxy_header = "X-Forwarded-For"
"#;
/// What the README adds for three nodes with a database: its command, and a last paragraph.
const DATABASE_COMMAND: &str = "sh cluster/postgres.sh    # their database; needs PostgreSQL 14 or later\n";
const DATABASE_NOTE: &str = "

After a crash, rooms continue from the database. To try the nodes without PostgreSQL, pass each of them
`--set store.postgres_url=`. Rooms then still move, but are lost in a crash.";

/// The settings of one kind of project.
pub(super) struct Settings {
    /// Template of a node's file. `{{number}}` is the last digit of its ports: 0 for the single node.
    pub(super) template: &'static str,
    /// Command that starts a node, without its flags.
    pub(super) serve: &'static str,
    pub(super) compose: Compose,
    /// Whether the three nodes need a database. A cluster can't use the single node's directory.
    pub(super) has_rooms: bool,
}

impl Settings {
    /// Returns the configuration files for all nodes and load balancers.
    pub(super) fn files(&self) -> Vec<File> {
        let alone = [self.template, STORE].concat();
        let mut files = vec![self.file("dunlin.toml", "a single node", "0", &alone)];

        let mut in_cluster = self.template.replacen("[clients]\n", BEHIND_BALANCER, 1) + CLUSTER;
        if self.has_rooms {
            in_cluster += CLUSTER_STORE;
            files.push(("cluster/postgres.sh".to_owned(), POSTGRES.to_owned()));
        }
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
        let (command, note) = if self.has_rooms { (DATABASE_COMMAND, DATABASE_NOTE) } else { ("", "") };
        fill(README.trim_end(), &[("serve", self.serve), ("database", command), ("after_crash", note)])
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
