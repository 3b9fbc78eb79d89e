//! HAProxy as a round-robin balancer with a readiness check, configured as in `docs/operating/deploy.md`.

use std::path::Path;

use anyhow::Result;

use super::nginx::install_package;
use super::nodes::Node;
use super::programs::{Programs, Server};
use crate::lab::free_addrs;

const OPTIONS: &str = "
    mode tcp
    balance roundrobin
    timeout connect 2s
    timeout check 2s
    timeout client 2m
    timeout server 2m
    option redispatch 1
    option httpchk GET /readyz
    default-server check inter 500ms fall 1 rise 1
";

/// Installs Debian's HAProxy, unless there is one.
pub(super) fn install() -> Result<()> {
    install_package("haproxy")
}

/// Starts it in front of these nodes, and waits until it listens.
pub(super) fn start(programs: &Programs, nodes: &[Node]) -> Result<Server> {
    let [addr] = free_addrs()?;
    let mut config = format!("listen clients\n    bind {addr}{OPTIONS}");
    for Node { name, server, admin, .. } in nodes {
        config += &format!("    server {name} {} port {}\n", server.addr, admin.port());
    }
    let mut command = programs.tied_command(Path::new("haproxy"));
    command.args(["-db", "-f"]).arg(programs.write("haproxy.cfg", &config)?);
    programs.start_at(command, "haproxy", addr)
}
