//! The playground's flags, and the project settings that it needs.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use serde_json::Value;

use crate::playground::sources::Sources;

/// Flags of the playground.
#[derive(Debug, Clone, Args)]
pub(crate) struct Options {
    /// Port for the playground's web page on 127.0.0.1; 0 picks a free port
    #[arg(long, value_name = "PORT", default_value_t = 7075)]
    pub(crate) port: u16,

    /// Number of nodes; two or more form a cluster, and Restart becomes a rolling restart
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=5))]
    pub(crate) nodes: u8,

    /// Restart the nodes whenever this binary is rebuilt
    #[arg(long)]
    pub(crate) watch: bool,

    /// Use the configured store instead of an empty, temporary one
    #[arg(long)]
    pub(crate) store: bool,

    /// Connect to a running server (ws:// or tcp://) instead of starting nodes
    #[arg(long, value_name = "URL", value_parser = Server::parse, conflicts_with_all = ["nodes", "watch", "store"])]
    pub(crate) url: Option<Server>,

    /// Port on 127.0.0.1 where your own clients can reach the --url server through the playground
    #[arg(long, value_name = "PORT", default_value_t = 3260, requires = "url")]
    pub(crate) proxy_port: u16,

    /// Read routes and types from this API document (see `gen json`) instead of from this binary
    #[arg(long, value_name = "FILE")]
    pub(crate) types: Option<PathBuf>,

    /// Handshake data for the simulated clients; {client} is replaced with each client's name
    #[arg(long, value_name = "JSON", default_value = r#"{"name":"{client}"}"#, value_parser = |text: &str| text.parse::<Value>())]
    pub(crate) user: Value,
}

impl Options {
    /// Whether the playground starts nodes, and therefore needs valid settings for them.
    #[must_use]
    pub(crate) const fn starts_nodes(&self) -> bool {
        self.url.is_none()
    }
}

/// The settings that the playground needs. It listens on these addresses itself, so that they stay stable
/// when nodes restart. An address on another interface is replaced with 127.0.0.1.
#[derive(Debug, Clone, Default)]
pub(crate) struct Project {
    /// The program's name, for the page title.
    pub(crate) name: String,
    /// Whether the program has routes of its own, whose types `gen json` prints.
    pub(crate) has_routes: bool,
    /// Address for clients.
    pub(crate) clients: Option<SocketAddr>,
    /// Path at which the nodes accept WebSockets.
    pub(crate) websocket_path: Option<String>,
    /// Address of the admin port, if the nodes have one.
    pub(crate) admin: Option<SocketAddr>,
    /// Address of the server API, if the nodes have one.
    pub(crate) api: Option<SocketAddr>,
    /// A shell command to run alongside the nodes, such as a web application.
    pub(crate) command: Option<String>,
    /// Names of the services that web applications handle.
    pub(crate) http_services: Vec<String>,
    /// Channel namespaces.
    pub(crate) namespaces: Vec<String>,
    /// The files whose edit may let a node start again.
    pub(crate) sources: Sources,
}

/// A server that the playground has not started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Server {
    /// `host:port`.
    pub(crate) authority: String,
    /// Path and query of its WebSocket; `None` for TCP.
    pub(crate) path: Option<String>,
}

impl Server {
    fn parse(url: &str) -> Result<Self, &'static str> {
        let (scheme, rest) = url.split_once("://").unwrap_or_default();
        let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let has_port = authority.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        let path = match scheme {
            "wss" | "tls" => return Err("the playground reads the packets, so it needs a port without TLS"),
            "ws" if has_port => Some(format!("/{}", path.trim_start_matches('/'))),
            "tcp" if has_port => None,
            _ => return Err("expected ws:// or tcp:// with a host and a port, such as ws://127.0.0.1:3250/"),
        };
        Ok(Self { authority: authority.to_owned(), path })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_needs_a_port_and_no_tls() {
        let parse = |url| Server::parse(url).map(|server| (server.authority, server.path));
        assert_eq!(parse("ws://[::1]:3250/nano?a=1"), Ok(("[::1]:3250".into(), Some("/nano?a=1".into()))));
        assert_eq!(parse("tcp://localhost:3250"), Ok(("localhost:3250".into(), None)));
        assert!(parse("wss://localhost:3250/").unwrap_err().contains("without TLS"));
        for url in ["localhost:3250", "ws://localhost/", "http://localhost:3250/"] {
            assert!(parse(url).unwrap_err().contains("such as"), "{url}");
        }
    }
}
