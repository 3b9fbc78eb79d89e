//! The settings of a project: for one node, and for three equal nodes behind a balancer. Pure.

use super::{File, fill};

const CLUSTER: &str = include_str!("../../templates/cluster/node.toml");
const BALANCER: &str = include_str!("../../templates/cluster/haproxy.cfg");
const README: &str = include_str!("../../templates/cluster/README.md");

/// The settings of one kind of project.
pub(super) struct Settings {
    /// Template of a node's file. `{{number}}` is the last digit of its ports: 0 for the single node.
    pub(super) template: &'static str,
    /// Command that starts a node, without its flags.
    pub(super) serve: &'static str,
}

impl Settings {
    /// The files of all nodes, and that of the balancer.
    pub(super) fn files(&self) -> Vec<File> {
        let mut files = vec![self.file("dunlin.toml", "a single node", "0", self.template)];
        for number in ["1", "2", "3"] {
            let (path, node) = (format!("cluster/node-{number}.toml"), format!("node {number} of three"));
            files.push(self.file(&path, &node, number, &format!("{}{CLUSTER}", self.template)));
        }
        files.push(("cluster/haproxy.cfg".to_owned(), BALANCER.to_owned()));
        files
    }

    /// The section of the README that starts the three nodes.
    pub(super) fn readme(&self) -> String {
        fill(README.trim_end(), &[("serve", self.serve)])
    }

    fn file(&self, path: &str, node: &str, number: &str, template: &str) -> File {
        let values = [("node", node), ("serve", self.serve), ("file", path), ("number", number)];
        (path.to_owned(), fill(template, &values))
    }
}
