//! Applies settings to an application, its gate, its cluster and its admin port.

use std::time::Duration;

use dunlin::service::{MeterLayer, RateLimit, TraceLayer};
use dunlin::{
    App, ClusterConfig, GateConfig, Listen, Logins, OriginPolicy, Resume, SendQueue, Timing, TlsConfig,
    TlsFiles, VoterConfig,
};
use dunlin_admin::{AdminConfig, Token};

use super::features;
use super::sections::{
    AdminSection, ClientsSection, ClusterSection, ClusterTlsSection, Config, SessionsPerUser, WhenFull,
};

/// The `admin.listen` value that disables the port.
pub(crate) const OFF: &str = "off";

/// The fallback node name if the machine has no hostname.
const NAMELESS: &str = "node";

/// An application with its settings, ready to start.
pub(crate) struct Configured {
    pub(crate) app: App,
    pub(crate) name: String,
    /// Configuration of the cluster, if the node is part of one.
    pub(crate) cluster: Option<ClusterConfig>,
    /// The per-session call rate limit, which can change at runtime.
    pub(crate) limit: RateLimit,
}

impl Config {
    /// The node's configured name, or else the hostname.
    pub(crate) fn name(&self) -> String {
        if let Some(name) = &self.node.name
            && !name.is_empty()
        {
            return name.clone();
        }

        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        if host.is_empty() { NAMELESS.to_owned() } else { host }
    }
}

impl ClusterTlsSection {
    /// The TLS files for links between nodes.
    pub fn files(&self) -> TlsConfig {
        let mut files = TlsConfig::new(&self.authority, &self.certificate, &self.key);
        files.name.clone_from(&self.name);
        files
    }
}

impl ClientsSection {
    /// The listener for clients on an address.
    pub(super) fn listener(&self, addr: &str) -> Listen {
        let listen = match &self.tls {
            Some(tls) => Listen::tls(addr, TlsFiles::new(&tls.certificate, &tls.key)),
            None => Listen::plain(addr),
        };
        match &self.proxy_header {
            Some(header) => listen.proxy_header(header, &self.proxies),
            None => listen.proxy_protocol(&self.proxies),
        }
    }
}

impl AdminSection {
    /// The configuration of the port with its token, or `None` if the node has no admin port.
    ///
    /// # Errors
    ///
    /// [`AdminError`](dunlin_admin::AdminError) if the token can't be read, or is invalid.
    pub fn config(&self) -> Result<Option<AdminConfig>, dunlin_admin::AdminError> {
        let Some(config) = self.port() else { return Ok(None) };
        match self.read_token()? {
            Some(token) => Ok(Some(config.token(token))),
            None => Ok(Some(config)),
        }
    }

    pub(super) fn read_token(&self) -> Result<Option<Token>, dunlin_admin::AdminError> {
        let value = self.token.as_ref().map(|token| Token::new(token.expose()));
        value.or_else(|| self.token_file.as_ref().map(Token::from_file)).transpose()
    }

    /// The configuration of the port without its token, or `None` if the node has no admin port.
    pub(crate) fn port(&self) -> Option<AdminConfig> {
        if self.listen == OFF {
            return None;
        }
        let mut config = AdminConfig::new(&self.listen).reads_channels(self.reads_channels);
        if let Some(tls) = &self.tls {
            config = config.tls(TlsFiles::new(&tls.certificate, &tls.key));
        }
        Some(match &self.authority {
            Some(authority) => config.authority(authority),
            None => config,
        })
    }
}

/// Applies settings in which [`problems`](super::problems) found no error.
///
/// # Errors
///
/// Fails if the token keys or etcd files can't be read, the store is unusable, or a setting requires a
/// disabled feature.
///
/// # Panics
///
/// Panics if etcd is configured and there is no tokio runtime.
pub(crate) async fn apply(config: &Config, app: App) -> anyhow::Result<Configured> {
    // Even if the settings weren't checked, never start without the client validation that they configure.
    if let Some(problem) = features::problems(config).first() {
        anyhow::bail!("{problem}");
    }

    let name = config.name();
    let limit = RateLimit::per_session(1, Duration::from_secs(1));
    limit.set_calls(config.clients.calls_per_second_max.0);
    let app = match &config.node.services {
        Some(services) => app.only(services.iter().map(String::as_str)),
        None => app,
    };

    let meter = MeterLayer::new(name.clone());
    let mut app = app.on_resumed(meter.resumes()).layer(meter).layer(limit.clone());
    app = app.configure(|gate| {
        let own = gate.clone();
        set_node(config, gate);
        set_gate(&config.clients, gate);
        keep_in_gate(own, &config.clients, gate);
    });
    if let Some(versions) = &config.clients.api_versions {
        app = app.api_versions(&versions.iter().map(String::as_str).collect::<Vec<_>>());
    }
    for addr in &config.clients.listen {
        app = app.listen(config.clients.listener(addr));
    }
    app = with_logins(app, &config.clients);

    #[cfg(feature = "jwt")]
    if let Some(jwt) = &config.clients.jwt {
        app = super::tokens::apply(app, jwt)?;
    }
    #[cfg(feature = "http-services")]
    {
        app = super::http_services::apply(app, config)?;
    }
    app = super::channels::apply(app, config)?;
    #[cfg(any(feature = "pusher", feature = "sse"))]
    {
        app = super::adapters::apply(app, config)?;
    }

    let mut cluster =
        config.cluster.listen.as_deref().map(|listen| self::config(&name, listen, &config.cluster));
    if let (Some(own), Some(cluster)) = (app.cluster_settings().0, &mut cluster) {
        keep_in_cluster(own, &config.cluster, cluster);
    }
    #[cfg(feature = "etcd")]
    {
        cluster = cluster.map(|cluster| super::etcd::apply(cluster, &config.cluster)).transpose()?;
    }

    app = super::store::apply(app, config, &name, cluster.as_mut()).await?;
    #[cfg(feature = "api")]
    if config.api.is_some() {
        app = dunlin_api::ServerApi::server_api(app);
    }
    app = app.balance(config.cluster.balance);
    if config.log.traces.is_some() {
        app = app.layer(TraceLayer);
    }
    Ok(Configured { app, name, cluster, limit })
}

fn with_logins(app: App, clients: &ClientsSection) -> App {
    #[cfg(feature = "scripts")]
    let app = if clients.guests { super::guests::apply(app) } else { app };
    match clients.sessions_per_user {
        SessionsPerUser::Any => app,
        SessionsPerUser::One => app.logins(Logins::newest_wins()),
        SessionsPerUser::OneStrict => app.logins(Logins::newest_wins().strict()),
    }
}

/// Restores the parts of the program's `own` gate that settings can't express.
fn keep_in_gate(own: GateConfig, clients: &ClientsSection, gate: &mut GateConfig) {
    let described = ClientsSection::of(&own);
    // For example, an empty list is `SameHost` in the settings, and not in code.
    if described.origins == clients.origins && described.origins_exact == clients.origins_exact {
        gate.origin = own.origin;
    }
    if let (Some(own), Some(resume)) = (own.resume, &mut gate.resume) {
        resume.replay_bytes_max = own.replay_bytes_max;
        resume.detached_max = own.detached_max;
        resume.detached_bytes_max = own.detached_bytes_max;
    }
}

/// Restores the parts of the program's `own` cluster that settings can't express.
fn keep_in_cluster(own: ClusterConfig, section: &ClusterSection, cluster: &mut ClusterConfig) {
    // Settings with other voters, as in the playground, mean another registry.
    if ClusterSection::of(&own).voters == section.voters {
        cluster.voters = own.voters;
        cluster.registry = own.registry;
    }
    if let (Some(own), Some(voter)) = (own.voter, &mut cluster.voter) {
        voter.group = own.group;
    }
    cluster.network = own.network;
}

fn set_node(Config { node, inherited, .. }: &Config, gate: &mut GateConfig) {
    gate.start_timeout = node.start_timeout.0;
    gate.stop_timeout = node.stop_timeout.0;
    // Any assignment would keep the node from skipping the delay.
    if inherited.is_stop_delay_set {
        gate.stop_delay = node.stop_delay.map(|delay| delay.0);
    }
    gate.serves_in_even_split = node.serves_in_even_split;
    gate.checks_rooms = node.checks_rooms;
    gate.rejects_when_full = node.rejects_when_full;
    gate.cores = node.cores.map(|cores| cores.0);
    gate.memory = node.memory.map(|memory| memory.0);
    gate.rooms_max = node.rooms_max;
    gate.shards = node.shards;
    gate.room_threads = node.room_threads;
}

pub(super) fn set_gate(clients: &ClientsSection, gate: &mut GateConfig) {
    gate.heartbeat_interval = clients.heartbeat_interval.0;
    gate.handshake_timeout = clients.handshake_timeout.0;
    gate.request_timeout = clients.request_timeout.0;
    gate.write_timeout = clients.write_timeout.0;
    gate.linger = clients.linger.0;
    gate.pacing = clients.pacing.map(|interval| interval.0);
    gate.drain_window = clients.drain_window.0;

    gate.packet_body_in_max = clients.packet_body_in_max.len();
    gate.packet_body_out_max = clients.packet_body_out_max.len();
    gate.inflated_len_max = clients.inflated_len_max.len();
    gate.compress_from = clients.compress_from.map(dunlin_api::values::Size::len);
    gate.unanswered_max = clients.unanswered_max;
    gate.strict_call_order = clients.strict_call_order;
    gate.rooms_per_minute_max = clients.rooms_per_minute_max;
    gate.rooms_per_address_max = clients.rooms_per_address_max.0;

    gate.send_queue = SendQueue {
        bytes_max: u32::try_from(clients.send_queue_bytes_max.0).unwrap_or(u32::MAX),
        packets_max: clients.send_queue_packets_max,
        when_full: match clients.send_queue_when_full {
            WhenFull::Disconnect => dunlin::WhenFull::Disconnect,
            WhenFull::DropOldest => dunlin::WhenFull::DropOldest,
            WhenFull::DropNewest => dunlin::WhenFull::DropNewest,
            WhenFull::Coalesce => dunlin::WhenFull::Coalesce,
        },
    };

    gate.resume = resume(clients);
    gate.upgrade_headers_len_max = clients.upgrade_headers_len_max.len();
    gate.websocket_path.clone_from(&clients.websocket_path);
    gate.origin = match &*clients.origins {
        origins if origins.iter().any(|origin| origin == "*") => OriginPolicy::Any,
        origins if clients.origins_exact => OriginPolicy::Exact(origins.to_vec()),
        [] => OriginPolicy::SameHost,
        origins => OriginPolicy::List(origins.to_vec()),
    };

    gate.connections_max = clients.connections_max.0.and_then(|max| usize::try_from(max).ok());
    gate.connections_per_address_max = clients.connections_per_address_max.0;
    gate.connections_per_private_address_max = clients.connections_per_private_address_max.0;
    gate.accepts_per_second_max = clients.accepts_per_second_max.0;
    gate.messages_per_second_max = clients.messages_per_second_max.0;
    gate.messages_burst_max = clients.messages_burst_max;
}

/// How clients resume their sessions, or `None` if sessions end with their connections.
fn resume(clients: &ClientsSection) -> Option<Resume> {
    let mut resume = Resume::default().grace(clients.resume_grace?.0);
    if let Some(wait) = clients.resume_blocked_wait {
        resume = resume.blocked_wait(wait.0);
    }
    if let Some(url) = &clients.resume_url {
        resume = resume.public_url(url);
    }
    if clients.resume_trust_reloads {
        resume = resume.trust_reloads();
    }
    Some(resume)
}

/// The configuration of a node that listens for other nodes on an address.
pub(super) fn config(name: &str, listen: &str, section: &ClusterSection) -> ClusterConfig {
    let voters = section.voters.iter().filter_map(|(id, url)| Some((id.parse().ok()?, url.as_str())));
    let mut config = ClusterConfig::new(name, listen).voters(voters);
    config.advertise.clone_from(&section.advertise);
    config.cluster.clone_from(&section.name);
    config.labels.clone_from(&section.labels);
    config.nano_master.clone_from(&section.nano_master);
    config.nano_heartbeat = section.nano_heartbeat.0;

    config.timing = Timing {
        heartbeat: section.timing.heartbeat.0,
        silence_max: section.timing.silence_max.0,
        comeback: section.timing.comeback.0,
        lease_ttl: section.timing.lease_ttl.0,
        join_timeout: section.timing.join_timeout.0,
    };

    if let Some(voter) = &section.voter {
        let mut voter_config = VoterConfig::new(voter.id, &voter.dir);
        voter_config.is_joining = voter.join;
        voter_config.tick = voter.tick.0;
        voter_config.snapshot_entries = voter.snapshot_entries;
        voter_config.snapshot_log_len_min = voter.snapshot_log_len_min.0;
        config.voter = Some(voter_config);
        config.voter_has_moved = voter.moved;
    }

    config.tls = section.tls.as_ref().map(ClusterTlsSection::files);
    config.allow_plain_text = section.allow_plain_text;
    config
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_setting_of_clients_reaches_the_gate() {
        let mut gate = GateConfig::default();
        let clients: ClientsSection = toml::from_str(
            "heartbeat_interval = '7s'\npacket_body_in_max = '1KiB'\norigins = ['https://a.example']\nconnections_max = 3\nsend_queue_when_full = 'drop-oldest'\n",
        )
        .unwrap();
        set_gate(&clients, &mut gate);
        assert_eq!(gate.heartbeat_interval, Duration::from_secs(7));
        assert_eq!(gate.packet_body_in_max, 1024);
        assert_eq!(gate.origin, OriginPolicy::List(vec!["https://a.example".to_owned()]));
        assert_eq!(gate.connections_max, Some(3));
        assert_eq!(gate.send_queue.when_full, dunlin::WhenFull::DropOldest);
    }

    #[test]
    fn an_exact_list_of_origins_admits_neither_apps_nor_the_gate_itself() {
        for is_exact in [false, true] {
            let settings = format!("origins = ['https://game.example']\norigins_exact = {is_exact}");
            let mut gate = GateConfig::default();
            set_gate(&toml::from_str(&settings).unwrap(), &mut gate);
            let allows = |origin| gate.origin.allows(origin, Some("gate.example"));
            assert!(allows(Some("https://game.example")) && allows(None));
            assert!(!allows(Some("https://evil.example")));
            for origin in
                ["capacitor://localhost", "tauri://localhost", "app://other", "https://gate.example"]
            {
                assert_eq!(allows(Some(origin)), !is_exact, "{origin}");
            }
        }
    }

    #[test]
    fn reloads_are_trusted_only_by_their_setting() {
        let of = |settings| resume(&toml::from_str(settings).unwrap());
        assert_eq!(of(""), Some(Resume::default()));
        assert_eq!(of("resume_trust_reloads = true"), Some(Resume::default().trust_reloads()));
    }

    #[test]
    fn the_wait_for_a_blocked_shard_follows_its_setting() {
        let clients = toml::from_str("resume_blocked_wait = '3s'").unwrap();
        assert_eq!(resume(&clients), Some(Resume::default().blocked_wait(Duration::from_secs(3))));
    }
}
