//! TCP connections by host name, with Happy Eyeballs (RFC 8305).
//!
//! The next address is tried when the previous one fails or doesn't respond within [`ADDRESS_DELAY`]. The
//! first connection wins, and the other attempts are canceled.

use std::io;
use std::net::SocketAddr;

use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::limits::ADDRESS_DELAY;

/// Connects to a host. The caller sets the deadline.
///
/// # Cancel safety
///
/// Cancel safe: dropping the future cancels all attempts.
pub(crate) async fn dial(host: &str, port: u16) -> io::Result<TcpStream> {
    let tcp = first_to_connect(lookup_host((host, port)).await?.collect()).await?;
    // Small messages must not wait for the acknowledgment of earlier ones.
    tcp.set_nodelay(true)?;
    Ok(tcp)
}

async fn first_to_connect(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let mut untried = interleaved(addresses).into_iter();
    let mut attempts = JoinSet::new();
    let mut first_error = None;
    loop {
        if let Some(address) = untried.next() {
            attempts.spawn(TcpStream::connect(address));
        }

        let has_more = untried.len() > 0;
        tokio::select! {
            ended = attempts.join_next() => match ended {
                Some(Ok(Ok(tcp))) => return Ok(tcp),
                Some(Ok(Err(error))) => {
                    first_error.get_or_insert(error);
                }
                Some(Err(error)) => return Err(error.into()),
                None => {
                    let unknown = || io::Error::new(io::ErrorKind::NotFound, "host name has no address");
                    return Err(first_error.unwrap_or_else(unknown));
                }
            },
            () = sleep(ADDRESS_DELAY), if has_more => {}
        }
    }
}

/// Keeps the system's best-first address order, but alternates between IPv4 and IPv6 in case one family
/// doesn't work at all.
fn interleaved(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let is_first_v6 = addresses.first().is_some_and(SocketAddr::is_ipv6);
    let (first, second): (Vec<_>, Vec<_>) =
        addresses.into_iter().partition(|address| address.is_ipv6() == is_first_v6);
    let mut second = second.into_iter();
    let mut mixed: Vec<_> =
        first.into_iter().flat_map(|address| [Some(address), second.next()]).flatten().collect();
    mixed.extend(second);
    mixed
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    fn addresses(texts: &[&str]) -> Vec<SocketAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn families_are_tried_in_turn_in_the_order_of_the_system() {
        let given = addresses(&["[::1]:1", "[::2]:1", "[::3]:1", "1.0.0.1:1", "1.0.0.2:1"]);
        let expected = addresses(&["[::1]:1", "1.0.0.1:1", "[::2]:1", "1.0.0.2:1", "[::3]:1"]);
        assert_eq!(interleaved(given), expected);
        let given = addresses(&["1.0.0.1:1", "[::1]:1", "[::2]:1"]);
        assert_eq!(interleaved(given.clone()), given);
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn next_address_is_tried_when_one_does_not_respond() {
        use std::time::Duration;

        use tokio::net::TcpSocket;

        let listener = TcpListener::bind("127.0.0.3:0").await.unwrap();
        let alive = listener.local_addr().unwrap();
        let dead = SocketAddr::from(([127, 0, 0, 2], alive.port()));
        // The kernel ignores connections once the backlog is full, so this address hangs.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(dead).unwrap();
        let _full = socket.listen(1).unwrap();
        let mut pending = JoinSet::new();
        for _ in 0..4 {
            pending.spawn(TcpStream::connect(dead));
        }
        sleep(Duration::from_millis(20)).await;
        let tcp = tokio::time::timeout(Duration::from_secs(30), first_to_connect(vec![dead, alive])).await;
        assert_eq!(tcp.expect("in time").unwrap().peer_addr().unwrap(), alive);
    }

    #[tokio::test]
    async fn next_address_is_tried_after_a_failure_and_the_first_error_is_returned() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let alive = listener.local_addr().unwrap();
        let closed = SocketAddr::from(([127, 0, 0, 2], alive.port()));
        let tcp = first_to_connect(vec![closed, alive]).await.unwrap();
        assert_eq!(tcp.peer_addr().unwrap(), alive);
        let error = first_to_connect(vec![closed, closed]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
        assert_eq!(first_to_connect(Vec::new()).await.unwrap_err().kind(), io::ErrorKind::NotFound);
    }
}
