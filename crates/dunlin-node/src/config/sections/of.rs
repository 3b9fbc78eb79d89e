//! The sections that describe a [`GateConfig`] or a [`ClusterConfig`]. Their defaults describe a new one.

use dunlin::{ClusterConfig, GateConfig, OriginPolicy, Timing, TlsConfig};
use dunlin_api::values::{Limit, Size, Time};

use super::{
    ClientsSection, ClusterSection, ClusterTlsSection, NodeSection, SessionsPerUser, TimingSection,
    VoterSection,
};
use crate::config::units::Cores;

impl Default for NodeSection {
    fn default() -> Self {
        Self::of(&GateConfig::default())
    }
}

impl NodeSection {
    pub(in crate::config) fn of(gate: &GateConfig) -> Self {
        Self {
            name: None,
            services: None,
            start_timeout: Time(gate.start_timeout),
            stop_timeout: Time(gate.stop_timeout),
            stop_delay: gate.stop_delay.map(Time),
            serves_in_even_split: gate.serves_in_even_split,
            checks_rooms: gate.checks_rooms,
            rejects_when_full: gate.rejects_when_full,
            cores: gate.cores.map(Cores),
            memory: gate.memory.map(Size),
            rooms_max: gate.rooms_max,
            shards: gate.shards,
            room_threads: gate.room_threads,
            workers: 0,
        }
    }
}

impl Default for ClientsSection {
    fn default() -> Self {
        Self::of(&GateConfig::default())
    }
}

impl ClientsSection {
    pub(in crate::config) fn of(gate: &GateConfig) -> Self {
        let size = |len: usize| Size(u64::try_from(len).unwrap_or(u64::MAX));
        let resume = gate.resume.clone().unwrap_or_default();

        Self {
            listen: Vec::new(),
            tls: None,
            api_versions: None,
            heartbeat_interval: Time(gate.heartbeat_interval),
            handshake_timeout: Time(gate.handshake_timeout),
            request_timeout: Time(gate.request_timeout),
            write_timeout: Time(gate.write_timeout),
            linger: Time(gate.linger),
            pacing: gate.pacing.map(Time),
            drain_window: Time(gate.drain_window),
            packet_body_in_max: size(gate.packet_body_in_max),
            packet_body_out_max: size(gate.packet_body_out_max),
            inflated_len_max: size(gate.inflated_len_max),
            compress_from: gate.compress_from.map(size),
            unanswered_max: gate.unanswered_max,
            strict_call_order: gate.strict_call_order,
            rooms_per_minute_max: gate.rooms_per_minute_max,
            rooms_per_address_max: Limit(gate.rooms_per_address_max),
            send_queue_bytes_max: Size(gate.send_queue.bytes_max.into()),
            send_queue_packets_max: gate.send_queue.packets_max,
            send_queue_when_full: gate.send_queue.when_full.into(),
            resume_grace: gate.resume.as_ref().map(|resume| Time(resume.grace)),
            resume_blocked_wait: resume.blocked_wait.map(Time),
            resume_url: resume.public_url,
            resume_trust_reloads: resume.trusts_reloads,
            websocket_path: gate.websocket_path.clone(),
            origins: match &gate.origin {
                OriginPolicy::Any => vec!["*".to_owned()],
                OriginPolicy::List(origins) | OriginPolicy::Exact(origins) => origins.clone(),
                _ => Vec::new(),
            },
            origins_exact: matches!(gate.origin, OriginPolicy::Exact(_)),
            connections_max: Limit(gate.connections_max.map(|max| u32::try_from(max).unwrap_or(u32::MAX))),
            connections_per_address_max: Limit(gate.connections_per_address_max),
            connections_per_private_address_max: Limit(gate.connections_per_private_address_max),
            accepts_per_second_max: Limit(gate.accepts_per_second_max),
            messages_per_second_max: Limit(gate.messages_per_second_max),
            messages_burst_max: gate.messages_burst_max,
            calls_per_second_max: Limit(None),
            proxies: Vec::new(),
            proxy_header: None,
            upgrade_headers_len_max: size(gate.upgrade_headers_len_max),
            sessions_per_user: SessionsPerUser::Any,
            guests: false,
            jwt: None,
            login: None,
        }
    }
}

impl Default for ClusterSection {
    fn default() -> Self {
        let section = Self::of(&ClusterConfig::new("", ""));
        Self { listen: None, ..section }
    }
}

impl ClusterSection {
    pub(in crate::config) fn of(cluster: &ClusterConfig) -> Self {
        let voters = cluster.voters.iter();
        Self {
            listen: Some(cluster.listen.clone()),
            advertise: cluster.advertise.clone(),
            name: cluster.cluster.clone(),
            voters: voters
                .filter_map(|voter| Some((voter.id.to_string(), voter.urls.first()?.clone())))
                .collect(),
            labels: cluster.labels.clone(),
            voter: cluster.voter.as_ref().map(|voter| VoterSection {
                id: voter.id,
                dir: voter.dir.clone(),
                join: voter.is_joining,
                moved: cluster.voter_has_moved,
                tick: Time(voter.tick),
                snapshot_entries: voter.snapshot_entries,
                snapshot_log_len_min: Size(voter.snapshot_log_len_min),
            }),
            registry: None,
            etcd: None,
            tls: cluster.tls.clone().map(|TlsConfig { authority, certificate, key, name, .. }| {
                ClusterTlsSection { authority, certificate, key, name }
            }),
            allow_plain_text: cluster.allow_plain_text,
            balance: true,
            nano_master: cluster.nano_master.clone(),
            nano_heartbeat: Time(cluster.nano_heartbeat),
            timing: TimingSection::of(&cluster.timing),
        }
    }
}

impl Default for TimingSection {
    fn default() -> Self {
        Self::of(&Timing::default())
    }
}

impl TimingSection {
    const fn of(timing: &Timing) -> Self {
        Self {
            heartbeat: Time(timing.heartbeat),
            silence_max: Time(timing.silence_max),
            comeback: Time(timing.comeback),
            lease_ttl: Time(timing.lease_ttl),
            join_timeout: Time(timing.join_timeout),
        }
    }
}
