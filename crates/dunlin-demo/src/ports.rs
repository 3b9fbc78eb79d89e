//! Finds free ports for the three gates.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;

use anyhow::Context;
use dunlin::OriginPolicy;
use socket2::{Domain, Protocol, Socket, Type};

use crate::args::DEMO_ADDR;

/// Number of ports to try after the first one.
const PORTS_TRIED: u16 = 20;

/// The addresses of the gates.
#[derive(Debug)]
pub(crate) struct GateAddrs {
    pub(crate) addrs: Vec<SocketAddr>,
    /// Reserves the ports while a gate is down.
    pub(crate) kept: Vec<Socket>,
    /// The default address, if another program uses it.
    pub(crate) taken: Option<SocketAddr>,
}

/// Finds an address for each of `count` gates: the requested one for the first, and the next free ports for
/// the others.
///
/// # Errors
///
/// Fails if the address cannot be bound. The error suggests a fix.
pub(crate) fn find(asked: Option<SocketAddr>, count: usize) -> anyhow::Result<GateAddrs> {
    let begin = asked.unwrap_or(DEMO_ADDR);

    // All sockets stay open until the end, so that the kernel assigns no port twice.
    let mut held = Vec::new();
    let mut next = begin;
    while held.len() < count {
        let may_go_on = asked.is_none() || !held.is_empty();
        match bind(next) {
            Ok(listener) => held.push(listener),
            Err(error) if may_go_on && error.kind() == ErrorKind::AddrInUse && is_tried(begin, next) => {}
            Err(error) => return Err(advise(error, next)),
        }
        if begin.port() != 0 {
            let port = next.port().checked_add(1).context("there is no higher port")?;
            next.set_port(port);
        }
    }

    let addr = |socket: &Socket| {
        let bound = socket.local_addr()?.as_socket();
        bound.ok_or_else(|| io::Error::new(ErrorKind::AddrNotAvailable, "the socket has no address"))
    };
    let addrs = held.iter().map(addr).collect::<io::Result<Vec<_>>>()?;

    let is_taken = asked.is_none() && addrs.first() != Some(&begin);
    // Only Linux lets a gate listen while the socket is bound.
    let kept = if cfg!(target_os = "linux") { held } else { Vec::new() };
    Ok(GateAddrs { addrs, kept, taken: is_taken.then_some(begin) })
}

/// Binds an address without listening. On Linux a gate can still listen there, and the kernel does not assign
/// the port to others.
fn bind(addr: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(addr), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    socket.bind(&addr.into())?;
    Ok(socket)
}

fn is_tried(begin: SocketAddr, addr: SocketAddr) -> bool {
    addr.port() - begin.port() < PORTS_TRIED
}

/// Adds advice to an error.
fn advise(error: io::Error, addr: SocketAddr) -> anyhow::Error {
    let any = SocketAddr::new(addr.ip(), 0);
    let advice = match error.kind() {
        ErrorKind::AddrInUse => {
            format!("another program is using the port: stop it, or use any free port with --addr {any}")
        }
        ErrorKind::AddrNotAvailable => {
            "this is not a local address; use --addr 0.0.0.0:3250 to listen on all interfaces".to_owned()
        }
        _ => format!("use any free port with --addr {any}"),
    };
    anyhow::Error::from(error).context(format!("cannot serve on {addr}\n  {advice}"))
}

/// Allows every gate's origin, since a page switches gates when its own is down. If other machines can
/// connect, we don't know what they call this one, so any origin is allowed.
pub(crate) fn origins(addrs: &[SocketAddr]) -> OriginPolicy {
    if addrs.iter().any(|addr| !addr.ip().is_loopback()) {
        return OriginPolicy::Any;
    }
    let of = |addr: &SocketAddr| [format!("http://{addr}"), format!("http://localhost:{}", addr.port())];
    OriginPolicy::List(addrs.iter().flat_map(of).collect())
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    fn any() -> SocketAddr {
        "127.0.0.1:0".parse().unwrap()
    }

    #[test]
    fn port_zero_gives_three_different_ports() {
        let found = find(Some(any()), 3).unwrap();
        let mut ports: Vec<u16> = found.addrs.iter().map(SocketAddr::port).collect();
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 3);
        assert!(!ports.contains(&0));
    }

    #[test]
    fn a_gate_can_listen_repeatedly_on_its_reserved_port() {
        let found = find(Some(any()), 1).unwrap();
        for _ in 0..2 {
            let gate = TcpListener::bind(found.addrs[0]).unwrap();
            assert!(std::net::TcpStream::connect(gate.local_addr().unwrap()).is_ok());
        }
        assert!(std::net::TcpStream::connect(found.addrs[0]).is_err(), "no gate listens");
    }

    #[test]
    fn a_requested_port_in_use_is_rejected_with_advice() {
        let held = TcpListener::bind(any()).unwrap();
        let error = find(Some(held.local_addr().unwrap()), 3).unwrap_err();
        let text = format!("{error:#}");
        assert!(text.contains("--addr 127.0.0.1:0"), "{text}");
        assert!(text.contains("in use"), "{text}");
    }

    #[test]
    fn only_pages_of_the_gates_may_connect() {
        let addrs = ["127.0.0.1:1".parse().unwrap(), "127.0.0.1:2".parse().unwrap()];
        let policy = origins(&addrs);
        for origin in ["http://127.0.0.1:1", "http://localhost:1"] {
            assert!(policy.allows(Some(origin), Some("127.0.0.1:2")), "{origin}");
        }
        assert!(!policy.allows(Some("http://evil.example"), Some("127.0.0.1:2")));
        assert_eq!(origins(&["192.0.2.1:1".parse().unwrap()]), OriginPolicy::Any);
    }
}
