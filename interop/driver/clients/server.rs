//! The gate that clients connect to: the program `interop_server`, or a running one.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::lab::{Process, Program, build, log_file};

/// Time in which the server must listen on all addresses.
const START_TIME: Duration = Duration::from_secs(10);

/// The servers of every client: without and with a route dictionary.
pub(super) const NAMES: [&str; 2] = ["plain", "dict"];

/// Addresses of the servers by name. The example is killed when this is dropped.
#[derive(Debug)]
pub(super) struct Server {
    addrs: BTreeMap<String, SocketAddr>,
    _process: Option<Process>,
}

impl Server {
    /// Starts the example and waits until it has printed `listening ADDR NAME` for each name.
    ///
    /// # Errors
    ///
    /// When it does not build, ends, or does not print its addresses in time.
    pub(super) fn start() -> Result<Self> {
        let command = Command::new(build(Program::new("interop-nodes", "interop_server"))?);
        let process = Process::start_with_lines("the server", command, &log_file("interop-server")?)?;
        let deadline = Instant::now() + START_TIME;
        let mut addrs = BTreeMap::new();
        while NAMES.iter().any(|name| !addrs.contains_key(*name)) {
            let line = process.next_line(deadline.saturating_duration_since(Instant::now()))?;
            let line = line.ok_or_else(|| process.error("did not print its addresses"))?;
            addrs.extend(parse_listening(&line));
        }
        Ok(Self { addrs, _process: Some(process) })
    }

    /// Uses running servers, given as `NAME=ADDR` pairs.
    ///
    /// # Errors
    ///
    /// When a pair is malformed.
    pub(super) fn given(pairs: &[String]) -> Result<Self> {
        let pairs = pairs.iter().map(|pair| {
            let (name, addr) = pair.split_once('=').with_context(|| format!("`{pair}` is not NAME=ADDR"))?;
            let addr = addr.parse().with_context(|| format!("`{addr}` is not an address"))?;
            Ok((name.to_owned(), addr))
        });
        Ok(Self { addrs: pairs.collect::<Result<_>>()?, _process: None })
    }

    pub(super) fn addr(&self, name: &str) -> Option<SocketAddr> {
        self.addrs.get(name).copied()
    }
}

/// Reads `listening ADDR NAME`.
fn parse_listening(line: &str) -> Option<(String, SocketAddr)> {
    let (addr, name) = line.strip_prefix("listening ")?.split_once(' ')?;
    Some((name.trim().to_owned(), addr.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::{Server, parse_listening};

    #[test]
    fn an_address_line_names_its_server() {
        let addr = "127.0.0.1:4000".parse().unwrap();
        assert_eq!(parse_listening("listening 127.0.0.1:4000 dict"), Some(("dict".to_owned(), addr)));
        assert_eq!(parse_listening("listening 127.0.0.1:4000"), None);
        assert_eq!(parse_listening("warning: listening 127.0.0.1:4000 dict"), None);
    }

    #[test]
    fn a_given_server_must_be_a_pair() {
        let server = Server::given(&["plain=[::1]:1".to_owned()]).unwrap();
        assert_eq!(server.addr("plain"), "[::1]:1".parse().ok());
        assert_eq!(server.addr("dict"), None);
        assert!(Server::given(&["plain".to_owned()]).is_err());
        assert!(Server::given(&["plain=here".to_owned()]).is_err());
    }
}
