//! Builds a run's plan from the flags.
//!
//! Load-testing the wrong server is harmful, so remote targets and very high client counts require a
//! confirmation flag.

use std::net::{SocketAddr, ToSocketAddrs};
use std::time::Duration;

use bytes::Bytes;
use dunlin_net::masked_url;

use super::args::{BenchArgs, Kind};
use super::schedule::Schedule;

/// Maximum number of clients without `--own-target`.
const CLIENTS_MAX: u32 = 10_000;

/// The default `--in-flight` with `--rate`, enough to absorb short server pauses.
const IN_FLIGHT_OPEN: u16 = 32;

/// The plan of a run.
#[derive(Debug, Clone)]
pub(super) struct Plan {
    pub(super) kind: Kind,
    pub(super) route: String,
    pub(super) body: Bytes,
    pub(super) clients: u32,
    pub(super) in_flight: usize,
    pub(super) warmup: Duration,
    pub(super) duration: Duration,
    /// `None` if each client sends its next request after a response.
    pub(super) schedule: Option<Schedule>,
}

impl Plan {
    /// Creates the plan. The error says which flags to use.
    pub(super) fn new(args: &BenchArgs, body: Bytes) -> Result<Self, String> {
        let BenchArgs { kind, clients, rate, duration, warmup, .. } = *args;
        let route = match (kind, &args.route) {
            (Kind::Idle, Some(_)) => return Err("idle clients send nothing; remove --route".to_owned()),
            (Kind::Idle, None) if rate.is_some() => {
                return Err("idle clients send nothing; remove --rate".to_owned());
            }
            (Kind::Idle, None) => String::new(),
            (_, Some(route)) => route.clone(),
            (_, None) => return Err("--route is required, for example --route Chat.join".to_owned()),
        };
        let in_flight = args.in_flight.unwrap_or(if rate.is_some() { IN_FLIGHT_OPEN } else { 1 });
        let schedule = rate.map(|rate| Schedule { rate, clients });
        Ok(Self { kind, route, body, clients, in_flight: in_flight.into(), warmup, duration, schedule })
    }

    /// Returns when the last request is sent, relative to the start of the run.
    pub(super) fn end(&self) -> Duration {
        self.warmup.saturating_add(self.duration)
    }

    /// Truncates the plan at `end`, relative to the start of the run.
    pub(super) fn until(&self, end: Duration) -> Self {
        let warmup = self.warmup.min(end);
        Self { warmup, duration: end.saturating_sub(warmup).min(self.duration), ..self.clone() }
    }

    /// Whether this offset from the start of the run falls within the measurement window.
    pub(super) fn is_measured(&self, at: Duration) -> bool {
        self.warmup <= at && at < self.end()
    }
}

/// Rejects remote targets and very high client counts unless `--own-target` is set.
pub(super) fn check_target(args: &BenchArgs) -> Result<(), String> {
    if args.own_target {
        return Ok(());
    }
    if args.clients > CLIENTS_MAX {
        return Err(format!(
            "more than {CLIENTS_MAX} clients need --own-target, which confirms that the server is your own"
        ));
    }
    let addrs = addrs(&args.target.url)?;
    match addrs.iter().find(|addr| !addr.ip().to_canonical().is_loopback()) {
        None => Ok(()),
        Some(addr) => Err(format!(
            "{} is another machine; confirm with --own-target that the server is your own",
            addr.ip()
        )),
    }
}

/// Resolves the host of a URL.
fn addrs(url: &str) -> Result<Vec<SocketAddr>, String> {
    let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    // Credentials must not reach the resolver.
    let authority = authority.rsplit('@').next().unwrap_or_default();
    let has_port = authority.rsplit(']').next().is_some_and(|end| end.contains(':'));
    let addr = match (has_port, scheme) {
        (true, _) => authority.to_owned(),
        (false, "wss") => format!("{authority}:443"),
        (false, _) => format!("{authority}:80"),
    };
    let found = addr.to_socket_addrs().map_err(|error| {
        let url = masked_url(url);
        format!("cannot resolve the host of {url}: {error}; use a URL such as ws://127.0.0.1:3250/")
    })?;
    Ok(found.collect())
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::cli::{Cli, Command, Tool};

    fn args(line: &str) -> BenchArgs {
        let line = ["dunlin", "bench"].into_iter().chain(line.split(' '));
        let Command::Tool(Tool::Bench(args)) = Cli::try_parse_from(line).unwrap().command else {
            panic!("expected the command `bench`")
        };
        args
    }

    fn rejected(line: &str) -> String {
        check_target(&args(line)).unwrap_err()
    }

    #[test]
    fn other_machines_and_many_clients_need_the_flag() {
        assert!(rejected("ws://192.0.2.1:3250/").contains("--own-target"));
        assert!(rejected("tcp://[2001:db8::1]:3250").contains("2001:db8::1 is another machine"));
        assert!(rejected("wss://[::ffff:192.0.2.1]/").contains("another machine"));
        assert!(rejected("ws://127.0.0.1:1/ --clients 10001").contains("--own-target"));
        for line in [
            "ws://192.0.2.1:3250/ --own-target --clients 20000",
            "ws://127.0.0.1:1/ --clients 10000",
            "tcp://127.9.9.9:1",
            "ws://[::1]/path?query",
            "wss://localhost",
        ] {
            check_target(&args(line)).unwrap();
        }
    }

    #[test]
    fn only_the_host_of_a_url_is_resolved() {
        assert_eq!(addrs("ws://ann:secret@127.0.0.1/").unwrap(), [SocketAddr::from(([127, 0, 0, 1], 80))]);
    }

    #[test]
    fn a_url_without_a_host_is_rejected() {
        assert!(rejected("ws://").contains("use a URL"));
        assert!(rejected("ws://ann:hunter2@?key=hunter2").contains("ws://***@?key=***:"));
    }

    #[test]
    fn a_plan_needs_a_route_unless_it_is_idle() {
        let plan = |line: &str| Plan::new(&args(line), Bytes::new());
        assert!(plan("ws://a/").unwrap_err().contains("--route is required"));
        assert!(plan("ws://a/ --kind idle --route A.b").unwrap_err().contains("remove --route"));
        assert!(plan("ws://a/ --kind idle").is_ok());
        assert_eq!(plan("ws://a/ --route A.b").unwrap().in_flight, 1);
        assert_eq!(plan("ws://a/ --route A.b --rate 5").unwrap().in_flight, 32);
    }

    #[test]
    fn the_warm_up_and_the_time_after_the_end_are_not_measured() {
        let plan = Plan::new(&args("ws://a/ --route A.b --warmup 1s --duration 2s"), Bytes::new()).unwrap();
        let at = [0, 999, 1000, 2999, 3000].map(|ms| plan.is_measured(Duration::from_millis(ms)));
        assert_eq!(at, [false, false, true, true, false]);
    }
}
