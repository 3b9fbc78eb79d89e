//! Settings with and without mistakes, as operators write them.

use std::io::{Read as _, Write as _};
use std::os::fd::AsRawFd as _;

use super::*;
use crate::config::from_text;

fn found(text: &str) -> Vec<String> {
    let problems = problems(&from_text(text));
    let errors = problems.iter().filter(|problem| problem.severity == Severity::Error);
    errors.map(ToString::to_string).collect()
}

#[test]
fn a_plain_gate_and_a_voter_have_no_problem() {
    assert_eq!(found("clients.listen = ['127.0.0.1:3250']"), [""; 0]);
    let voter = "[cluster]\nlisten = '127.0.0.1:7001'\nvoters = { 1 = 'http://127.0.0.1:7001' }\nvoter = { id = 1, dir = 'log' }\n";
    assert_eq!(found(voter), [""; 0]);
}

#[test]
fn all_problems_are_reported_at_once_by_their_keys() {
    let lines = found(
        "[clients]\nlisten = ['nowhere']\ndrain_window = '1m'\n[cluster]\nvoters = { one = 'http://a' }\n[admin]\nlisten = '0.0.0.0:7070'\n[log]\nlevel = 'loud=noise'\n",
    );
    for key in [
        "`clients.listen`",
        "`clients.drain_window`",
        "`cluster.listen`",
        "`admin.token_file`",
        "`log.level`",
    ] {
        assert!(lines.iter().any(|line| line.starts_with(key)), "{key}: {lines:#?}");
    }
}

#[test]
fn a_voter_that_is_missing_in_the_list_and_urls_of_the_wrong_scheme_are_reported() {
    let lines = found(
        "[cluster]\nlisten = '0.0.0.0:7001'\nvoters = { 1 = 'https://10.0.0.1:7001', zero = 'http://a:1' }\nvoter = { id = 2, dir = 'log' }\n",
    );
    assert_eq!(lines.len(), 4, "{lines:#?}");
}

#[test]
#[cfg(feature = "postgres")]
fn the_database_as_registry_needs_no_voters_and_no_address_and_excludes_other_registries() {
    let (store, cluster) = ("store.postgres_url = 'postgres://db/app'", "cluster.registry = 'postgres'");
    let listen = "cluster.listen = '0.0.0.0:7001'";
    assert_eq!(found(&[store, cluster, listen].join("\n")), [""; 0]);
    for ([one, other, third], problem) in [
        (["", listen, ""], "`cluster.registry`: needs a database"),
        ([store, "clients.listen = ['127.0.0.1:3250']", ""], "`cluster.listen`: is not set"),
        ([store, "cluster.listen = '0.0.0.0:0'", ""], "`cluster.advertise`: is required"),
        ([store, listen, "cluster.voters.1 = 'http://a:1'"], "`cluster.voters`: cannot be set together"),
        (
            [store, listen, "cluster.etcd.members = ['http://a:1']"],
            "`cluster.registry`: cannot be set together",
        ),
    ] {
        let lines = found(&[cluster, one, other, third].join("\n"));
        assert!(lines.len() == 1 && lines[0].starts_with(problem), "{lines:#?}");
    }
}

#[test]
fn voters_and_etcd_cannot_both_be_the_registry() {
    let etcd = "[cluster]\nlisten = '127.0.0.1:7001'\netcd = { members = ['http://127.0.0.1:2379'] }\n";
    assert_eq!(found(etcd), [""; 0]);
    let both =
        format!("{etcd}voters = {{ 1 = 'http://127.0.0.1:7001' }}\nvoter = {{ id = 1, dir = 'log' }}\n");
    let lines = found(&both);
    assert!(
        lines.len() == 2 && lines[0].starts_with("`cluster.voter`: cannot be set together with cluster.etcd"),
        "{lines:#?}"
    );
}

#[test]
fn the_id_of_another_voter_is_rejected_and_an_address_that_cannot_be_compared_is_not() {
    let lines = |own: &str| {
        found(&format!(
            "[cluster]\n{own}\nvoters = {{ 1 = 'http://10.0.0.1:7001', 3 = 'http://10.0.0.3:7001' }}\nvoter = {{ id = 3, dir = 'log' }}\n"
        ))
    };
    let copied = lines("listen = '10.0.0.4:7001'");
    assert!(copied.len() == 1 && copied[0].starts_with("`cluster.voter.id`"), "{copied:#?}");
    assert!(copied[0].contains("10.0.0.3:7001") && copied[0].contains("10.0.0.4:7001"), "{copied:#?}");
    assert_eq!(lines("listen = '0.0.0.0:7001'\nadvertise = '10.0.0.4:7001'").len(), 1);
    for own in [
        "listen = '10.0.0.3:7001'",
        "listen = '0.0.0.0:7001'\nadvertise = '10.0.0.3:7001'",
        "listen = '0.0.0.0:7001'\nadvertise = 'localhost:7001'",
        "listen = '127.0.0.1:0'",
    ] {
        assert_eq!(lines(own), [""; 0], "{own}");
    }
}

/// Asserts that the settings produce exactly one error, for `key` and containing `words`.
fn rejected(text: &str, key: &str, words: &str) {
    let lines = found(text);
    let is_it = lines.len() == 1 && lines[0].starts_with(&format!("`{key}`: ")) && lines[0].contains(words);
    assert!(is_it, "{text}: {lines:#?}");
}

#[test]
fn settings_of_clients_that_can_never_match_are_rejected_with_the_right_form() {
    for (set, key, words) in [
        ("origins = ['https://game.example/']", "origins", "write `https://game.example`"),
        ("origins = 'game.example:8443'", "origins", "write `https://game.example:8443`"),
        ("origins = ['https://*.game.example']", "origins", "list each origin"),
        ("proxies = 'localhost'", "proxies", "use a form like 10.0.0.7"),
        ("proxies = ['10.0.0.*']", "proxies", "`10.0.0.*`"),
        ("proxy_header = 'Forwarded'", "proxy_header", "needs clients.proxies"),
        (
            "proxies = '::1'\nclients.proxy_header = 'Forwarded, X-Real-IP'",
            "proxy_header",
            "single header name",
        ),
        ("websocket_path = 'ws'", "websocket_path", "begin with /"),
        ("request_timeout = '0s'", "request_timeout", "longer than zero"),
        ("resume_url = 'gate-2:3250'", "resume_url", "such as wss://"),
    ] {
        rejected(&format!("clients.listen = '127.0.0.1:0'\nclients.{set}"), &format!("clients.{key}"), words);
    }
    assert_eq!(
        found("clients = { listen = '127.0.0.1:0', origins = '', proxies = '10.0.0.0/8,::1' }"),
        [""; 0]
    );
    assert_eq!(found("clients = { listen = '127.0.0.1:0', origins = '*' }"), [""; 0]);
}

#[test]
fn settings_of_a_cluster_that_a_node_cannot_start_with_are_rejected() {
    for (set, key, words) in [
        ("advertise = '127.0.0.1'", "advertise", "not a valid host and port"),
        ("advertise = 'http://127.0.0.1:7001'", "advertise", "not a valid host and port"),
        ("advertise = 'fd00::1:7001'", "advertise", "[fd00::1]:7001"),
        ("nano_master = '10.0.0.1'", "nano_master", "not a valid host and port"),
        ("nano_heartbeat = '0s'", "nano_heartbeat", "longer than zero"),
        ("timing.lease_ttl = '100ms'", "timing.lease_ttl", "from 1s to 1day"),
        ("timing.lease_ttl = '0s'", "timing.lease_ttl", "from 1s"),
        ("timing.heartbeat = '0s'", "timing.heartbeat", "longer than zero"),
        ("voter.tick = '0s'", "voter.tick", "longer than zero"),
        ("voter.dir = '~/data'", "voter.dir", "full path, or ./~/data"),
        ("voter.dir = ''", "voter.dir", "is empty"),
    ] {
        let voter = ["id = 1", if set.starts_with("voter.dir") { "" } else { "voter.dir = '/log'" }];
        let text = format!(
            "[cluster]\nlisten = '127.0.0.1:7001'\nvoters = {{ 1 = 'http://127.0.0.1:7001' }}\nvoter.{}\n{}\n{set}\n",
            voter[0], voter[1]
        );
        rejected(&text, &format!("cluster.{key}"), words);
    }
    rejected(
        "cluster = { listen = '[::]:7001', voters = { 1 = 'http://a:1' } }",
        "cluster.advertise",
        "is required",
    );
    rejected("cluster = { listen = '127.0.0.1:1', voters = { 1 = 'http://a' } }", "cluster.voters", "a port");
}

#[test]
fn a_key_from_a_pipe_is_not_read_by_the_check() {
    let (mut output, mut program) = std::io::pipe().unwrap();
    program.write_all(b"key").unwrap();
    let path = format!("/dev/fd/{}", output.as_raw_fd());
    let tls = format!("tls = {{ certificate = '{path}', key = '{path}' }}");
    assert_eq!(
        found(&format!("clients = {{ listen = '127.0.0.1:0', {tls} }}\nadmin = {{ {tls} }}")),
        [""; 0]
    );
    drop(program);
    let mut key = String::new();
    output.read_to_string(&mut key).unwrap();
    assert_eq!(key, "key");
}

#[test]
fn ports_of_two_kinds_with_one_address_are_rejected() {
    rejected("clients.listen = '0.0.0.0:7070'", "admin.listen", "already used by `clients.listen`");
    assert_eq!(
        found("clients.listen = ['127.0.0.1:0', '127.0.0.1:3250']\nadmin.listen = '127.0.0.1:0'"),
        [""; 0]
    );
}

#[test]
fn a_relative_directory_causes_a_warning() {
    let text = "[cluster]\nlisten = '127.0.0.1:7001'\nvoters = { 1 = 'http://127.0.0.1:7001' }\nvoter = { id = 1, dir = 'log' }\n";
    let problems = problems(&from_text(text));
    let [Problem { key: "cluster.voter.dir", severity: Severity::Warning, message }] = &*problems else {
        panic!("{problems:#?}")
    };
    assert!(message.contains("currently /"), "{message}");
}

#[test]
fn settings_for_resumed_sessions_warn_without_a_grace_period() {
    let keys = |text: &str| -> Vec<_> {
        let problems = problems(&from_text(text));
        problems.iter().map(|problem| (problem.key, problem.severity)).collect()
    };
    let set = "[clients]\nlisten = '127.0.0.1:0'\nresume_url = 'wss://gate-2.game.example'\nresume_trust_reloads = true\n";
    assert_eq!(keys(set), []);
    let expected = ["clients.resume_url", "clients.resume_trust_reloads"].map(|key| (key, Severity::Warning));
    assert_eq!(keys(&format!("{set}resume_grace = 'none'")), expected);
}

/// Returns the problems of a gate with these extra settings, all of which must be warnings.
fn gate_warnings(text: &str) -> Vec<String> {
    let problems = problems(&from_text(&format!("clients.listen = '127.0.0.1:0'\n{text}")));
    assert!(problems.iter().all(|problem| problem.severity == Severity::Warning), "{problems:#?}");
    problems.iter().map(ToString::to_string).collect()
}

#[test]
fn cookies_from_any_origin_are_an_error_whether_settings_or_code_name_them() {
    let is_error = |settings: &str, app: &App| {
        let problem = program_problem(&from_text(settings), app);
        problem.is_some_and(|problem| (problem.key, problem.severity) == ("clients.origins", Severity::Error))
    };
    let login = |header: &str| format!("clients.login = {{ url = 'http://a', headers = '{header}' }}");
    let any = "clients.origins = 'https://game.example, *'";
    assert!(is_error(&format!("{any}\n{}", login("Cookie:id")), &App::new()));
    assert!(!is_error(&format!("{any}\n{}", login("authorization")), &App::new()));
    assert!(!is_error(&login("cookie"), &App::new()));
    assert!(is_error(any, &App::new().configure(|gate| gate.upgrade_headers = vec!["cookie".to_owned()])));
}

#[test]
fn a_public_cluster_port_needs_tls_or_a_firewall() {
    let cluster = "[cluster]\nlisten = '8.8.8.8:7001'\nvoters = { 1 = 'http://10.0.0.1:7001' }";
    let lines = found(cluster).concat();
    assert!(
        lines.starts_with("`cluster.tls`: the cluster port has no TLS and the public address"),
        "{lines}"
    );
    assert_eq!(found(&format!("{cluster}\nallow_plain_text = true")), [""; 0]);
}

#[test]
fn exact_origins_warn_without_a_list() {
    let exact = "clients.origins_exact = true";
    let lines = gate_warnings(exact).concat();
    assert!(lines.starts_with("`clients.origins_exact`: rejects all browsers"), "{lines}");
    assert_eq!(gate_warnings(&format!("{exact}\nclients.origins = 'https://game.example'")), [""; 0]);
}

#[test]
fn pacing_cannot_delay_a_message_by_more_than_a_millisecond() {
    let gate = "clients.listen = '0.0.0.0:3250'";
    rejected(&format!("{gate}\nclients.pacing = '2ms'"), "clients.pacing", "at most 1ms");
    for value in ["1ms", "250us", "none"] {
        assert_eq!(found(&format!("{gate}\nclients.pacing = '{value}'")), [""; 0]);
    }
}

#[test]
fn a_stop_delay_warns_only_above_its_cap() {
    let lines = gate_warnings("node = { stop_timeout = '10s', stop_delay = '6s' }").concat();
    assert!(lines.starts_with("`node.stop_delay`: is capped at 5s"), "{lines}");
    assert_eq!(gate_warnings("node = { stop_timeout = '10s', stop_delay = '5s' }"), [""; 0]);
}

#[test]
fn a_missing_client_port_warns_only_on_a_node_without_another_role() {
    let check = |text: &str, app: App| {
        let config = from_text(&format!("cluster.listen = '127.0.0.1:7001'\n{text}"));
        program_problem(&config, &app).map(|problem| (problem.key, problem.severity))
    };
    assert_eq!(check("", App::new()), Some(("clients.listen", Severity::Warning)));
    for role in [
        "clients.listen = '127.0.0.1:0'",
        "cluster.voter = { id = 1, dir = 'log' }",
        "channels.chat.allow = 'anyone'",
    ] {
        assert_eq!(check(role, App::new()), None, "{role}");
    }
    assert_eq!(check("", App::new().listen("127.0.0.1:0")), None);
    assert_eq!(check("", App::new().route("Chat.ping", || async { Ok(()) })), None);
}
