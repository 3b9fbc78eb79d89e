//! Reports one dial to a trace.
//!
//! Invariant: `connect_start` fires exactly once before `connect_done`, even if the dial ends during its DNS
//! lookup.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::{Connection, Target};
use crate::error::Error;
use crate::trace::{Trace, TraceError};

/// The trace of one dial. The default dialer receives it in place of the request's trace, because only that
/// dialer knows when its lookup is over.
pub(super) struct ConnectTrace {
    trace: Arc<dyn Trace>,
    /// The request's destination, even if the socket goes to a proxy.
    target: Target,
    has_started: AtomicBool,
}

impl ConnectTrace {
    pub(super) fn new(trace: Arc<dyn Trace>, target: Target) -> Self {
        Self { trace, target, has_started: AtomicBool::new(false) }
    }

    /// Reports the start, unless it has been reported already.
    pub(super) fn start(&self) {
        if !self.has_started.swap(true, Ordering::Relaxed) {
            self.trace.connect_start(&self.target);
        }
    }

    /// Reports the result.
    pub(super) fn finish(&self, result: &Result<Connection, Error>) {
        self.start();
        match result {
            Ok(connection) => self.trace.connect_done(&self.target, Ok(connection.remote_addr)),
            Err(error) => self.trace.connect_done(&self.target, Err(error)),
        }
    }
}

/// The hooks that the default dialer calls.
impl Trace for ConnectTrace {
    fn dns_start(&self, host: &str) {
        self.trace.dns_start(host);
    }

    fn dns_done(&self, host: &str, result: Result<&[SocketAddr], TraceError<'_>>) {
        self.trace.dns_done(host, result);
    }

    fn connect_start(&self, _target: &Target) {
        self.start();
    }
}

#[cfg(test)]
mod tests {
    use http::uri::Authority;
    use parking_lot::Mutex;

    use super::*;
    use crate::error::ErrorKind;
    use crate::key::Scheme;

    #[derive(Default)]
    struct Hooks(Mutex<Vec<&'static str>>);

    impl Trace for Hooks {
        fn connect_start(&self, _target: &Target) {
            self.0.lock().push("start");
        }

        fn connect_done(&self, _target: &Target, _result: Result<Option<SocketAddr>, TraceError<'_>>) {
            self.0.lock().push("done");
        }
    }

    #[test]
    fn dial_that_ends_during_its_lookup_reports_both_connect_hooks() {
        let hooks = Arc::new(Hooks::default());
        let target = Target::new(Scheme::Http, &Authority::from_static("host.test"));
        ConnectTrace::new(hooks.clone(), target).finish(&Err(Error::new(ErrorKind::Dial)));
        assert_eq!(*hooks.0.lock(), ["start", "done"]);
    }
}
