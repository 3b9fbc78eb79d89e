//! Limits pages and a mounted web app to a share of the connections, in total and per address.
//!
//! A slow download can last for hours and needs no login, so it must not take the connections that sessions
//! need.

use std::net::IpAddr;
use std::sync::Arc;

use dunlin_net::LogLimit;
use tracing::field::display;

use super::limiter::{ConnectionLimiter, Permit};

/// Downloads may take half of the connections. The share is large because slow ones beyond it fail.
const DOWNLOAD_DIVISOR: u8 = 2;
/// An eighth of the connections may be kept alive. Exceeding this only costs browsers new connections.
const KEEP_ALIVE_DIVISOR: u8 = 8;
/// A web app's running requests may take a quarter of the connections, because each needs three descriptors.
const WEB_REQUEST_DIVISOR: u8 = 4;

pub(crate) struct PageLimiter {
    all: Arc<ConnectionLimiter>,
    downloads: Arc<ConnectionLimiter>,
    kept_alive: Arc<ConnectionLimiter>,
    web_requests: Arc<ConnectionLimiter>,
    log_limit: LogLimit<1>,
}

impl PageLimiter {
    pub(crate) fn new(all: Arc<ConnectionLimiter>) -> Self {
        Self {
            downloads: all.share(DOWNLOAD_DIVISOR),
            kept_alive: all.share(KEEP_ALIVE_DIVISOR),
            web_requests: all.share(WEB_REQUEST_DIVISOR),
            all,
            log_limit: LogLimit::default(),
        }
    }

    /// Lets a long response take any time.
    pub(crate) fn admit_download(&self, from: Option<IpAddr>, now_ms: u64) -> Option<Permit> {
        self.downloads.count_in(from, now_ms).ok()
    }

    /// Counts and logs a slow download for which the share had no room.
    pub(crate) fn report_cut_off(&self, from: Option<IpAddr>) {
        self.all.count_shed();
        if let Some(left_out) = self.log_limit.admit() {
            let from = from.map(display);
            tracing::warn!(from, left_out, "cut off slow downloads beyond half of a connection limit");
        }
    }

    /// Lets a request to the web app run.
    pub(crate) fn admit_web_request(&self, from: Option<IpAddr>) -> Option<Permit> {
        // A share has no rate limit, so it needs no time.
        self.web_requests.count_in(from, 0).ok()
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
    }
}
