//! Limits pages to a share of the connections, in total and per address.
//!
//! A slow download can last for hours and needs no login, so it must not take the connections that sessions
//! need.

use std::net::IpAddr;
use std::sync::Arc;

use super::limiter::{ConnectionLimiter, Permit};

/// Downloads may take half of the connections. The share is large because exceeding it fails requests.
const DOWNLOAD_DIVISOR: u8 = 2;
/// An eighth of the connections may be kept alive. Exceeding this only costs browsers new connections.
const KEEP_ALIVE_DIVISOR: u8 = 8;

pub(crate) struct PageLimiter {
    all: Arc<ConnectionLimiter>,
    downloads: Arc<ConnectionLimiter>,
    kept_alive: Arc<ConnectionLimiter>,
}

impl PageLimiter {
    pub(crate) fn new(all: Arc<ConnectionLimiter>) -> Self {
        Self { downloads: all.share(DOWNLOAD_DIVISOR), kept_alive: all.share(KEEP_ALIVE_DIVISOR), all }
    }

    /// Admits a long response, or counts its connection as rejected.
    pub(crate) fn admit_download(&self, from: Option<IpAddr>, now_ms: u64) -> Option<Permit> {
        let permit = self.downloads.count_in(from, now_ms).ok();
        if permit.is_none() {
            self.all.count_shed();
        }
        permit
    }

    /// Lets a connection wait for another request.
    pub(crate) fn admit_keep_alive(&self, from: Option<IpAddr>, now_ms: u64) -> Option<Permit> {
        self.kept_alive.count_in(from, now_ms).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::super::AcceptLimits;
    use super::*;

    #[test]
    fn one_address_cannot_take_the_downloads_of_others() {
        let limits = AcceptLimits { connections_per_address_max: Some(4), ..AcceptLimits::default() };
        let limiter = PageLimiter::new(ConnectionLimiter::new(limits));
        let download = |host: u8| limiter.admit_download(Some([203, 0, 113, host].into()), 0);

        let permits = [1, 1, 1, 2].map(download);
        assert_eq!(permits.map(|permit| permit.is_some()), [true, true, false, true]);
        assert_eq!(limiter.all.shed(), 1);
    }
}
