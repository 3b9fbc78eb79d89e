//! Validates settings with the same functions that a node uses at startup. A node can start with any settings
//! that pass.
//!
//! `check/cluster.rs` validates the `[cluster]` section.

mod cluster;

use std::fmt;
use std::net::{SocketAddr, ToSocketAddrs};
use std::os::unix::fs::FileTypeExt as _;
use std::path::PathBuf;
use std::time::Duration;

use dunlin::{App, CertificateWarning, OriginPolicy, StartError};
use dunlin_admin::AdminError;
use dunlin_api::values::Time;
use dunlin_files::chain;
use dunlin_net::masked_url;

use super::apply::set_gate;
use super::features;
use super::secrets::Hiding;
use super::sections::{AdminSection, ClientsSection, Config, LogSection, NodeSection};
use crate::logs;

/// A setting that is invalid or may not have the intended effect.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Problem {
    /// The setting, such as `clients.listen`.
    pub(crate) key: &'static str,
    /// What is wrong with it, and what to write instead.
    pub(crate) message: String,
    /// Whether the problem prevents startup.
    pub(crate) severity: Severity,
}

/// How a problem affects node startup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Severity {
    /// The node does not start.
    Error,
    /// The node starts and logs a warning.
    Warning,
    /// The node starts, and logs the warning itself when it reads its certificates.
    CertificateWarning,
}

impl Problem {
    pub(crate) fn error(key: &'static str, message: impl Into<String>) -> Self {
        Self { key, message: message.into(), severity: Severity::Error }
    }

    pub(crate) fn warning(key: &'static str, message: impl Into<String>) -> Self {
        Self { severity: Severity::Warning, ..Self::error(key, message) }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}`: {}", self.key, self.message)
    }
}

/// Converts the result of a certificate check into problems.
pub(super) fn of_certificates<E: std::error::Error>(
    key: &'static str,
    checked: Result<Vec<CertificateWarning>, E>,
) -> Vec<Problem> {
    let severity = Severity::CertificateWarning;
    match checked {
        Ok(warnings) => warnings
            .into_iter()
            .map(|warning| Problem { key, message: warning.to_string(), severity })
            .collect(),
        Err(error) => vec![Problem::error(key, chain(&error))],
    }
}

/// Returns a problem of the settings in combination with the program.
pub(crate) fn program_problem(config: &Config, app: &App) -> Option<Problem> {
    open_cookies(config, app).or_else(|| unknown_service(config, app)).or_else(|| idle_node(config, app))
}

/// Returns a problem if any website could log in with its visitor's cookies.
fn open_cookies(config: &Config, app: &App) -> Option<Problem> {
    let mut gate = app.gate_config();
    set_gate(&config.clients, &mut gate);
    gate.upgrade_headers.extend(config.clients.login.iter().flat_map(|login| login.headers.clone()));
    let message = "is `*` and logins use cookies, so any website could connect as its visitor; list your \
                   own, as in `origins = [\"https://game.example\"]`";
    if gate.takes_cookies_from_any_origin() { Some(Problem::error("clients.origins", message)) } else { None }
}

/// Warns about a cluster node without any role. Backends and voters need no client port.
fn idle_node(config: &Config, app: &App) -> Option<Problem> {
    let Config { clients, cluster, .. } = config;
    let has_role = !clients.listen.is_empty()
        || cluster.voter.is_some()
        || cluster.nano_master.is_some()
        || config.api.is_some()
        || config.pusher.is_some()
        || !config.pusher_apps.is_empty()
        || !config.channels.is_empty()
        || !config.http_services.is_empty()
        || !config.webhooks.is_empty()
        || !app.serves_nothing();

    let message = "is empty, and this node runs no services and is not a voter; \
                   set an address such as 0.0.0.0:3250 to accept clients";
    // Outside a cluster, an empty `clients.listen` is already an error.
    if cluster.listen.is_some() && !has_role {
        Some(Problem::warning("clients.listen", message))
    } else {
        None
    }
}

/// Returns a problem if the settings name a service that the program does not have.
fn unknown_service(config: &Config, app: &App) -> Option<Problem> {
    let routes = app.routes().unwrap_or_default();
    let has = |service: &str| routes.iter().any(|route| route.service() == service);
    let missing = config.node.services.iter().flatten().find(|service| !has(service))?;
    let mut known: Vec<&str> = routes.iter().map(|route| route.service()).collect();
    known.dedup();
    let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
    Some(Problem::error(
        "node.services",
        format!("`{missing}` is not a service of this program, which has {known}"),
    ))
}

/// Reports settings that are invalid on their own, in combination, or on this machine.
pub(crate) fn problems(config: &Config) -> Vec<Problem> {
    let mut checker = Checker::default();
    let Config { node, clients, cluster, admin, log, .. } = config;
    checker.problems.extend(features::problems(config));
    if clients.listen.is_empty() && cluster.listen.is_none() {
        checker.add(
            "clients.listen",
            "is empty, so nothing can connect to this node; set clients.listen, cluster.listen, or both",
        );
    }

    // The gate shortens the default window and the default delay by itself.
    let is_default = clients.drain_window == ClientsSection::default().drain_window;
    if !is_default && clients.drain_window.0 > node.stop_timeout.0 / 2 {
        checker.add("clients.drain_window", "must be at most half of node.stop_timeout");
    }
    if clients.pacing.is_some_and(|interval| interval.0 > Duration::from_millis(1)) {
        checker.add("clients.pacing", "must be at most 1ms, or none");
    }
    let delay_max = node.stop_timeout.0 / 2;
    let is_default = node.stop_delay == NodeSection::default().stop_delay;
    if !is_default && node.stop_delay.is_some_and(|delay| delay.0 > delay_max) {
        let message = format!(
            "is capped at {delay_max:?}, half of node.stop_timeout; lower it, or raise node.stop_timeout"
        );
        checker.problems.push(Problem::warning("node.stop_delay", message));
    }

    checker.clients(clients);
    checker.cluster(cluster);
    checker.admin(admin);
    checker.log(log);
    #[cfg(feature = "api")]
    if let Some(api) = config.api_port() {
        checker.listen("api.listen", &api.listen);
        checker.problems.extend(super::api::problems(api));
    }
    #[cfg(feature = "http-services")]
    checker.problems.extend(super::http_services::problems(config));
    checker.problems.extend(super::channels::problems(config));
    checker.problems.extend(super::adapters::problems(config));
    checker.problems.extend(super::store::problems(config));
    #[cfg(feature = "scripts")]
    checker
        .problems
        .extend(super::guests::problem(clients).into_iter().chain(super::scripts::problem(config)));

    config.inherited.revise(&mut checker.problems);
    let hiding = Hiding::of(config);
    for problem in &mut checker.problems {
        problem.message = hiding.apply(&problem.message);
    }
    checker.problems
}

/// Collects the problems of all sections.
#[derive(Default)]
struct Checker {
    problems: Vec<Problem>,
    /// Addresses on which the node listens, with their settings.
    listening: Vec<(&'static str, SocketAddr)>,
}

impl Checker {
    fn add(&mut self, key: &'static str, message: impl Into<String>) {
        self.problems.push(Problem::error(key, message));
    }

    /// Resolves an address on which the node listens. Settings for different kinds of ports must have
    /// different addresses.
    fn listen(&mut self, key: &'static str, listen: &str) -> Vec<SocketAddr> {
        let addrs: Vec<SocketAddr> = match listen.to_socket_addrs() {
            Ok(addrs) => addrs.collect(),
            Err(error) => {
                self.add(
                    key,
                    format!("`{listen}` is not a valid host and port, such as 0.0.0.0:3250: {error}"),
                );
                return Vec::new();
            }
        };

        if let Some(addr) = addrs.first().copied() {
            let mut listening = self.listening.iter();
            let shared = listening.find(|(other, taken)| *other != key && is_shared(*taken, addr)).copied();
            if let Some((other, _)) = shared {
                self.add(key, format!("{listen} is already used by `{other}`"));
            }
            self.listening.push((key, addr));
        }
        addrs
    }

    fn not_zero(&mut self, key: &'static str, time: Time) {
        if time.0.is_zero() {
            self.add(key, "must be longer than zero, such as 500ms");
        }
    }

    fn clients(&mut self, clients: &ClientsSection) {
        for addr in &clients.listen {
            self.listen("clients.listen", addr);
        }

        let mut listener = clients.clone();
        listener.tls.take_if(|tls| is_any_pipe([&tls.certificate, &tls.key]));
        match listener.listener("").check() {
            Err(error @ StartError::ProxyRange { .. }) => self.add("clients.proxies", error.to_string()),
            Err(StartError::Tls(error)) => self.add("clients.tls", chain(&*error)),
            checked => self.problems.extend(of_certificates("clients.tls", checked)),
        }

        for origin in clients.origins.iter().filter(|origin| *origin != "*") {
            if !OriginPolicy::is_valid_entry(origin) {
                self.add(
                    "clients.origins",
                    format!("`{origin}` is not a valid origin; {}", valid_origin(origin)),
                );
            }
        }
        if clients.origins_exact && clients.origins.is_empty() {
            let message = "rejects all browsers, because clients.origins is empty; list your origins there";
            self.problems.push(Problem::warning("clients.origins_exact", message));
        }

        if clients.websocket_path.as_ref().is_some_and(|path| !path.starts_with('/')) {
            self.add("clients.websocket_path", "must begin with /");
        }
        if clients.heartbeat_interval.0 < Duration::from_secs(1) {
            self.add(
                "clients.heartbeat_interval",
                "must be at least 1s, because the protocol counts in whole seconds",
            );
        }

        self.resume(clients);
        self.proxy_header(clients);
        self.not_zero("clients.request_timeout", clients.request_timeout);
        #[cfg(feature = "jwt")]
        if let Some(jwt) = &clients.jwt {
            self.problems.extend(super::tokens::problem(jwt));
        }
    }

    fn proxy_header(&mut self, clients: &ClientsSection) {
        let Some(header) = &clients.proxy_header else { return };
        if header.is_empty()
            || !header.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
        {
            self.add("clients.proxy_header", "must be a single header name, such as X-Forwarded-For");
        }
        if clients.proxies.is_empty() {
            self.add(
                "clients.proxy_header",
                "needs clients.proxies, the addresses of the proxies that set this header",
            );
        }
    }

    /// Checks the settings for clients that resume their sessions.
    fn resume(&mut self, clients: &ClientsSection) {
        if let Some(url) = &clients.resume_url
            && !["ws://", "wss://", "tcp://", "tls://"].iter().any(|scheme| url.starts_with(scheme))
        {
            let message = format!("`{url}` is not a valid client URL, such as wss://gate-2.game.example/");
            self.add("clients.resume_url", message);
        }
        let is_set = [
            ("clients.resume_blocked_wait", clients.resume_blocked_wait.is_some()),
            ("clients.resume_url", clients.resume_url.is_some()),
            ("clients.resume_trust_reloads", clients.resume_trust_reloads),
        ];
        for (key, _) in is_set.into_iter().filter(|(_, is_set)| *is_set && clients.resume_grace.is_none()) {
            let message =
                "has no effect without clients.resume_grace, since sessions end with their connections";
            self.problems.push(Problem::warning(key, message));
        }
    }

    fn admin(&mut self, admin: &AdminSection) {
        let mut port = admin.clone();
        port.tls.take_if(|tls| is_any_pipe([&tls.certificate, &tls.key]));
        let Some(port) = port.port() else { return };

        let addrs = self.listen("admin.listen", &admin.listen);
        if let Some(url) = &admin.advertise
            && !["http://", "https://"].iter().any(|scheme| url.starts_with(scheme))
        {
            self.add("admin.advertise", format!("`{url}` is not a URL, such as http://10.0.0.1:7070"));
        }

        let key = if admin.token.is_some() { "admin.token" } else { "admin.token_file" };
        match admin.read_token() {
            Err(error) => self.add(key, chain(&error)),
            Ok(None) if addrs.iter().any(|addr| !addr.ip().is_loopback()) => {
                let listen = &admin.listen;
                self.add(
                    key,
                    format!(
                        "is required, because other machines can connect to {listen}; or set admin.token"
                    ),
                );
            }
            Ok(_) => {}
        }

        match port.check() {
            Err(AdminError::Tls(error)) => self.add("admin.tls", chain(&*error)),
            Err(error) => self.add("admin.authority", chain(&error)),
            checked => self.problems.extend(of_certificates("admin.tls", checked)),
        }
    }

    fn log(&mut self, log: &LogSection) {
        if let Err(error) = logs::check_level(&log.level) {
            self.add("log.level", chain(&error));
        }
        #[cfg(feature = "otel")]
        if let Some(Err(error)) = log.traces.as_deref().map(logs::check_traces) {
            self.add("log.traces", chain(&error));
        }
    }
}

/// Whether any of these files is a pipe, such as `<(decrypt node.key)`. A pipe can only be read once, so
/// checking it would leave nothing for the node.
pub(super) fn is_any_pipe<const N: usize>(paths: [&PathBuf; N]) -> bool {
    paths.iter().any(|path| path.metadata().is_ok_and(|metadata| metadata.file_type().is_fifo()))
}

fn is_shared(one: SocketAddr, other: SocketAddr) -> bool {
    let is_same_ip = one.ip() == other.ip() || one.ip().is_unspecified() || other.ip().is_unspecified();
    one.port() != 0 && one.port() == other.port() && one.is_ipv4() == other.is_ipv4() && is_same_ip
}

/// Suggests a correction for an origin that can never match.
fn valid_origin(origin: &str) -> String {
    let origin = masked_url(origin);
    let rest = origin.split_once("://").map_or(&*origin, |(_, rest)| rest).trim_start_matches("***@");
    let host = rest.split(['/', '?']).next().unwrap_or_default();
    let scheme = if origin.starts_with("http://") { "http" } else { "https" };
    let meant = format!("{scheme}://{host}");
    if host.contains('*') {
        "wildcard hosts are not supported, so list each origin, or use `*` to allow all".to_owned()
    } else if OriginPolicy::is_valid_entry(&meant) {
        format!("write `{meant}`")
    } else {
        "write an origin such as `https://game.example`".to_owned()
    }
}

#[cfg(test)]
mod tests;
