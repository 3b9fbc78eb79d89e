//! Decides from a node's addresses which of its protections for production would only slow down a developer
//! or a test. It uses no sockets, signals or clocks.
//!
//! Invariant: a value that the application has set always applies.

use std::net::SocketAddr;
use std::time::Duration;

use crate::edge::Listen;

/// Who can know a node's client addresses, from the fewest to the most.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Exposure {
    /// The node has no listener: it runs in-process, or only serves other nodes.
    Unbound,
    /// The kernel picks each port on a loopback address, as in a test.
    LoopbackPort,
    /// The kernel picks each port, so no load balancer's configuration names one.
    PickedPort,
    /// A load balancer may be watching.
    FixedPort,
}

impl Exposure {
    /// `bound` has the address that each of `listens` has received.
    pub(super) fn of(listens: &[Listen], bound: &[SocketAddr]) -> Self {
        let of_listener = |(listen, addr): (&Listen, &SocketAddr)| {
            let port = listen.addr.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
            match port {
                Some(0) if addr.ip().is_loopback() => Self::LoopbackPort,
                Some(0) => Self::PickedPort,
                Some(_) | None => Self::FixedPort,
            }
        };
        listens.iter().zip(bound).map(of_listener).max().unwrap_or(Self::Unbound)
    }

    /// Whether the measured CPU time can make the node full. A thread that other programs preempt looks busy,
    /// so a test would fail whenever its machine is. A node that declares its `cores` asks to be measured.
    pub(super) fn is_limited_by_cpu(self, cores: Option<f64>) -> bool {
        self != Self::LoopbackPort || cores.is_some()
    }
}

/// What has caused a shutdown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StopCause {
    /// SIGINT in a terminal. Without one, it comes from a platform that stops its processes that way.
    CtrlC,
    Other,
}

/// A node's `stop_delay`, with what decides whether it applies.
#[derive(Debug, Clone, Copy)]
pub(super) struct StopDelay {
    pub(super) configured: Option<Duration>,
    /// Whether the application has chosen that value.
    pub(super) is_set: bool,
    pub(super) exposure: Exposure,
}

impl StopDelay {
    /// Returns the delay for a shutdown. The default is only for load balancers, so it needs a chance of one.
    pub(super) fn decide(self, cause: StopCause) -> Option<Duration> {
        let may_be_watched = self.exposure == Exposure::FixedPort && cause != StopCause::CtrlC;
        if self.is_set || may_be_watched { self.configured } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::Exposure::{FixedPort, LoopbackPort, PickedPort, Unbound};
    use super::*;

    const DELAY: Option<Duration> = Some(Duration::from_secs(2));

    fn exposure(listeners: &[(&str, &str)]) -> Exposure {
        let listens: Vec<_> = listeners.iter().map(|(addr, _)| Listen::plain(*addr)).collect();
        let bound: Vec<_> = listeners.iter().map(|(_, addr)| addr.parse().unwrap()).collect();
        Exposure::of(&listens, &bound)
    }

    #[test]
    fn the_most_exposed_listener_decides() {
        let test = ("localhost:0", "127.0.0.1:40000");
        assert_eq!(exposure(&[]), Unbound);
        assert_eq!(exposure(&[test, ("[::1]:0", "[::1]:40001")]), LoopbackPort);
        assert_eq!(exposure(&[test, ("0.0.0.0:0", "0.0.0.0:40001")]), PickedPort);
        assert_eq!(exposure(&[("127.0.0.1:3250", "127.0.0.1:3250"), test]), FixedPort);
        assert_eq!(Exposure::of(&[Listen::plain("0.0.0.0:3250")], &[]), Unbound, "it runs in-process");
    }

    #[test]
    fn the_default_delay_applies_only_to_a_fixed_port_without_ctrl_c() {
        let unset = |exposure| StopDelay { configured: DELAY, is_set: false, exposure };
        assert_eq!(unset(FixedPort).decide(StopCause::Other), DELAY);
        assert_eq!(unset(FixedPort).decide(StopCause::CtrlC), None);
        for exposure in [Unbound, LoopbackPort, PickedPort] {
            assert_eq!(unset(exposure).decide(StopCause::Other), None, "{exposure:?}");
        }
    }

    #[test]
    fn a_delay_that_is_set_always_applies() {
        for exposure in [Unbound, LoopbackPort, PickedPort, FixedPort] {
            for cause in [StopCause::CtrlC, StopCause::Other] {
                for configured in [DELAY, None] {
                    assert_eq!(StopDelay { configured, is_set: true, exposure }.decide(cause), configured);
                }
            }
        }
    }

    #[test]
    fn only_a_loopback_node_without_declared_cores_is_not_limited_by_cpu() {
        assert!(!LoopbackPort.is_limited_by_cpu(None));
        assert!(LoopbackPort.is_limited_by_cpu(Some(1.0)));
        for exposure in [Unbound, PickedPort, FixedPort] {
            assert!(exposure.is_limited_by_cpu(None), "{exposure:?}");
        }
    }
}
