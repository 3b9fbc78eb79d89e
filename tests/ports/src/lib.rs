//! Loopback addresses for tests that need a port while nothing is listening on it: before a server starts,
//! across a restart, or to get a refused connection.
//!
//! All other tests listen on port 0 and read back the address. Don't release and reuse such a port, because
//! the kernel may assign it to another listener or an outgoing connection in the meantime.
//!
//! [`reserve`] picks ports below the kernel's ephemeral range. It claims each one by binding a UDP socket to
//! the same number, which locks out other threads and processes, doesn't interfere with TCP, and is released
//! when the process exits.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::ops::Range;

use parking_lot::Mutex;
use socket2::{Domain, Socket, Type};

/// By default, ephemeral ports start at 32768 on Linux and at 49152 on macOS and Windows. Kubernetes uses
/// 30000 and up.
const PORTS: Range<u16> = 20_000..30_000;

/// The sockets that hold this process's reservations.
static CLAIMS: Mutex<Vec<UdpSocket>> = Mutex::new(Vec::new());

/// Reserves a port on 127.0.0.1 until the process exits. Nothing listens on it until the caller does.
///
/// # Errors
///
/// Fails if no port in the range is free.
pub fn reserve() -> io::Result<SocketAddr> {
    let mut claims = CLAIMS.lock();
    // Start each process at a different port, so that it doesn't inherit stray clients from a previous one.
    let skipped = (std::process::id() as usize).wrapping_mul(97).wrapping_add(claims.len()) % PORTS.len();
    for port in PORTS.cycle().skip(skipped).take(PORTS.len()) {
        let addr = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        if let Ok(claim) = UdpSocket::bind(addr)
            && check_unused(addr).is_ok()
        {
            claims.push(claim);
            return Ok(addr);
        }
    }
    Err(io::Error::new(io::ErrorKind::AddrInUse, format!("no loopback port in {PORTS:?} is free")))
}

/// Checks that no other program is listening on `addr`. The probe socket must not listen: a child process
/// being spawned by another thread briefly holds a copy of it, which would lock out the caller's server.
fn check_unused(addr: SocketAddr) -> io::Result<()> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.bind(&addr.into())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn a_reserved_address_refuses_connections_takes_one_server_after_another_and_is_not_given_out_again() {
        let addr = reserve().unwrap();
        for _ in 0..2 {
            assert_eq!(TcpStream::connect(addr).unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
            let _server = TcpListener::bind(addr).unwrap();
            assert!(check_unused(addr).is_err());
        }
        assert!(UdpSocket::bind(addr).is_err(), "another process could claim it");
        let others: BTreeSet<SocketAddr> = (0..50).map(|_| reserve().unwrap()).collect();
        assert!(others.len() == 50 && !others.contains(&addr));
    }
}
