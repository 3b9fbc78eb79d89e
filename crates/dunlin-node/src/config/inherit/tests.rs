//! Every field that Rust code can configure is kept, unless a setting overrides it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use dunlin::{App, ClusterConfig, GateConfig, OriginPolicy, Resume, TlsConfig, VoterConfig, WhenFull};
use dunlin_registry::MemoryRegistry;

use super::Program;
use crate::config::{Config, Configured, Severity, Sources, apply, changed, from_text, problems};

const TIME: Duration = Duration::from_micros(7_777);

/// One change for each field. Some are values that the settings would reject, or can't express.
const GATE_CHANGES: &[fn(&mut GateConfig)] = &[
    |gate| gate.shards = 7,
    |gate| gate.room_threads = 7,
    |gate| gate.room_threads_end_with_node = true,
    |gate| gate.node = 7,
    |gate| gate.heartbeat_interval = TIME,
    |gate| gate.handshake_timeout = TIME,
    |gate| gate.request_timeout = Duration::MAX,
    |gate| gate.write_timeout = TIME,
    |gate| gate.linger = Duration::ZERO,
    |gate| gate.start_timeout = TIME,
    |gate| gate.stop_timeout = TIME,
    |gate| gate.stop_delay = Some(TIME),
    |gate| gate.stop_delay = None,
    |gate| gate.serves_in_even_split ^= true,
    |gate| gate.checks_rooms ^= true,
    |gate| gate.rejects_when_full ^= true,
    |gate| gate.cores = Some(0.5),
    |gate| gate.memory = Some(7 << 30),
    |gate| gate.rooms_max = 7,
    |gate| gate.drain_window = Duration::from_secs(77),
    |gate| gate.packet_body_in_max = 7,
    |gate| gate.packet_body_out_max = 7,
    |gate| gate.inflated_len_max = usize::MAX,
    |gate| gate.compress_from = Some(0),
    |gate| gate.unanswered_max = 7,
    |gate| gate.strict_call_order = true,
    |gate| gate.rooms_per_minute_max = 7,
    |gate| gate.rooms_per_address_max = Some(7),
    |gate| gate.rooms_per_address_max = None,
    |gate| gate.pacing = None,
    |gate| gate.pacing = Some(Duration::from_micros(500)),
    |gate| gate.messages_per_second_max = None,
    |gate| gate.messages_burst_max = 7,
    |gate| gate.send_queue.bytes_max = 7,
    |gate| gate.send_queue.packets_max = 7,
    |gate| gate.send_queue.when_full = WhenFull::Coalesce,
    |gate| gate.resume = None,
    |gate| gate.resume = Some(Resume::default().grace(TIME).blocked_wait(TIME).public_url("ws://a/")),
    |gate| gate.resume = Some(Resume::default().trust_reloads()),
    |gate| gate.resume = Some(Resume::default().replay_bytes_max(7).detached_max(7).detached_bytes_max(7)),
    |gate| gate.websocket_path = Some("/ws".to_owned()),
    |gate| gate.origin = OriginPolicy::Any,
    |gate| gate.origin = OriginPolicy::List(vec!["https://a.example".to_owned()]),
    |gate| gate.origin = OriginPolicy::Exact(vec!["https://a.example".to_owned()]),
    |gate| gate.origin = OriginPolicy::Exact(Vec::new()),
    |gate| gate.upgrade_headers = vec!["cookie".to_owned()],
    |gate| gate.upgrade_headers_len_max = 7,
    |gate| gate.websocket.fragments_max = 7,
    |gate| gate.connections_max = Some(7),
    |gate| gate.connections_per_address_max = None,
    |gate| gate.connections_per_private_address_max = Some(7),
    |gate| gate.accepts_per_second_max = Some(7),
];

/// One change for each field but `network`, which can't be compared.
const CLUSTER_CHANGES: &[fn(&mut ClusterConfig)] = &[
    |cluster| cluster.cluster = "pond".to_owned(),
    |cluster| cluster.name = "other".to_owned(),
    |cluster| cluster.listen = "127.0.0.1:7".to_owned(),
    |cluster| cluster.advertise = Some("127.0.0.1:1".to_owned()),
    |cluster| cluster.labels.extend([("zone".to_owned(), "a".to_owned())]),
    |cluster| cluster.voters[0].urls.push("http://127.0.0.1:7".to_owned()),
    |cluster| cluster.voter = None,
    |cluster| {
        cluster.voter = Some(VoterConfig { group: 7, tick: TIME, ..VoterConfig::new(1, "log").joining() });
    },
    |cluster| cluster.voter_has_moved = true,
    |cluster| cluster.registry = Some(Arc::new(MemoryRegistry::new())),
    |cluster| cluster.tls = Some(TlsConfig::new("ca.pem", "node.pem", "node.key")),
    |cluster| cluster.allow_plain_text = true,
    |cluster| cluster.nano_master = Some("127.0.0.1:7".to_owned()),
    |cluster| cluster.nano_heartbeat = TIME,
    |cluster| cluster.timing.heartbeat = TIME,
    |cluster| cluster.timing.silence_max = TIME,
    |cluster| cluster.timing.comeback = TIME,
    |cluster| cluster.timing.lease_ttl = TIME,
    |cluster| cluster.timing.join_timeout = TIME,
];

fn cluster() -> ClusterConfig {
    ClusterConfig::new("one", "127.0.0.1:1")
        .voters([(1, "http://127.0.0.1:1")])
        .voter(VoterConfig::new(1, "/log"))
}

fn load(app: &App, set: &[(&str, &str)]) -> Config {
    let set = [("clients.listen", "127.0.0.1:0")].iter().chain(set);
    let set = set.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    Sources { set, program: Program::of(app), ..Sources::default() }.load().unwrap()
}

async fn configured(app: App, set: &[(&str, &str)]) -> Configured {
    apply(&load(&app, set), app).await.unwrap()
}

fn gate(app: &App) -> String {
    format!("{:#?}", app.gate_config())
}

/// The names of the fields that none of the changes affects.
fn unchanged<T: Clone + std::fmt::Debug>(new: &T, changes: &[fn(&mut T)]) -> Vec<String> {
    let fields = |value: &T| -> BTreeSet<String> {
        let flat = format!("{value:#?}").replace("\n     ", "");
        flat.lines().filter(|line| line.contains(':')).map(str::to_owned).collect()
    };
    let same = changes.iter().fold(fields(new), |same, change| {
        let mut value = new.clone();
        change(&mut value);
        &same & &fields(&value)
    });
    same.iter().map(|line| line.trim().split(':').next().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn the_changes_cover_every_field() {
    assert_eq!(unchanged(&GateConfig::default(), GATE_CHANGES), [""; 0]);
    assert_eq!(unchanged(&cluster(), CLUSTER_CHANGES), ["network"]);
}

#[test]
fn a_new_app_has_the_default_settings() {
    assert_eq!(Vec::from_iter(Program::of(&App::new()).values.into_keys()), [""; 0]);
}

#[tokio::test]
async fn every_field_of_the_gate_is_kept() {
    for change in GATE_CHANGES {
        let app = App::new().configure(change);
        let expected = gate(&app);
        assert!(problems(&load(&app, &[])).iter().all(|problem| problem.severity == Severity::Warning));
        assert_eq!(gate(&configured(app, &[]).await.app), expected);
    }
}

#[tokio::test]
#[cfg(feature = "nano")]
async fn every_field_of_the_cluster_is_kept() {
    for change in CLUSTER_CHANGES {
        let mut own = cluster();
        change(&mut own);
        let set = [("cluster.listen", &*own.listen)];
        let applied = configured(App::new().cluster(own.clone()), &set).await.cluster.unwrap();
        assert_eq!(format!("{applied:#?}"), format!("{own:#?}"));
        assert!(Arc::ptr_eq(&applied.network, &own.network));
    }
}

#[tokio::test]
async fn a_setting_overrides_only_its_own_value_even_with_the_default() {
    let app = App::new().configure(|gate| {
        (gate.heartbeat_interval, gate.rooms_per_minute_max) = (TIME, usize::MAX);
        gate.resume = Some(Resume::default().grace(TIME).trust_reloads().detached_max(7));
        gate.origin = OriginPolicy::Exact(vec!["https://a.example".to_owned()]);
    });
    let set = [
        ("clients.heartbeat_interval", "30s"),
        ("clients.resume_trust_reloads", "false"),
        ("clients.origins", "https://b.example"),
        ("cluster.balance", "false"),
    ];
    let app = configured(app, &set).await.app;
    let gate = app.gate_config();
    assert_eq!(gate.heartbeat_interval, Duration::from_secs(30));
    assert!(gate.rooms_per_minute_max >= usize::MAX / 2);
    assert_eq!(gate.resume, Some(Resume::default().grace(TIME).detached_max(7)));
    assert_eq!(gate.origin, OriginPolicy::Exact(vec!["https://b.example".to_owned()]));
    assert_eq!(app.cluster_settings().1, Some(false));
    assert!(!load(&App::new().balance(false), &[]).cluster.balance);
}

#[tokio::test]
async fn values_from_the_code_are_checked_together_with_the_settings() {
    let delayed = App::new().configure(|gate| gate.stop_delay = Some(Duration::from_secs(4)));
    let short = [("node.stop_timeout", "2s")];
    assert_eq!(problems(&load(&delayed, &short))[0].key, "node.stop_delay");
    assert_eq!(problems(&load(&App::new(), &short)), [], "the operator hasn't chosen that delay");

    let mut own = ClusterConfig::new("one", "127.0.0.1:1");
    own.registry = Some(Arc::new(MemoryRegistry::new()));
    assert_eq!(problems(&load(&App::new().cluster(own), &[])), []);
    let in_database = load(&App::new().cluster(cluster()), &[("cluster.registry", "postgres")]).cluster;
    assert!(in_database.voter.is_none() && in_database.voters.is_empty());
}

#[tokio::test]
async fn the_stop_delay_counts_as_set_only_if_a_setting_or_the_code_names_it() {
    assert!(!configured(App::new(), &[]).await.app.is_stop_delay_set());
    assert!(configured(App::new(), &[("node.stop_delay", "2s")]).await.app.is_stop_delay_set());

    let app = App::new().configure(|gate| gate.stop_delay = GateConfig::default().stop_delay);
    assert!(load(&app, &[]).inherited.is_stop_delay_set);
}

#[test]
fn shown_settings_name_their_source() {
    let app = App::new().configure(|gate| (gate.shards, gate.resume) = (7, None));
    let config = load(&app, &[("clients.pacing", "none"), ("channels.chat.allow", "users")]);
    let shown = config.shown().unwrap();
    let marked: Vec<_> = shown.lines().filter(|line| line.contains('#')).collect();
    let expected =
        ["shards = 7  # from the program's code", "resume_grace = \"none\"  # from the program's code"];
    assert_eq!(marked, expected);
    assert_eq!(changed(&from_text(&shown), &config), [""; 0]);
}
