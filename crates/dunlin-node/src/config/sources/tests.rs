//! Tests of the precedence of sources, and of the errors that name them.

use std::io::Write as _;

use dunlin_api::values::Size;

use super::*;

fn file(text: &str) -> tempfile::NamedTempFile {
    let mut file = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
    file.write_all(text.as_bytes()).unwrap();
    file
}

fn pairs(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

#[test]
fn an_invalid_value_is_reported_with_its_own_line() {
    for (text, expected) in [
        (
            "[clients]\nlisten = [\n'a:1',\n5]",
            ":4: `clients.listen`: invalid type: integer, expected a string",
        ),
        ("\n[clients.tls]\nkey = 'a.pem'", ":2: `clients.tls`: missing field `certificate`"),
        ("[log]\n\nformat = 5", ":3: `log.format`: expected a word in quotes"),
    ] {
        let file = file(text);
        let sources = Sources { file: Some(file.path().to_owned()), ..Sources::default() };
        let error = sources.load().unwrap_err().to_string();
        assert!(error.ends_with(expected), "{error}");
    }
}

#[test]
fn the_environment_wins_over_the_file_and_the_command_line_over_both() {
    let file = file("[node]\nname = \"a\"\n[clients]\nlisten = [\"127.0.0.1:1\"]\nunanswered_max = 5\n");
    let mut sources = Sources { file: Some(file.path().to_owned()), ..Sources::default() };
    assert_eq!(sources.load().unwrap().node.name.as_deref(), Some("a"));
    sources.environment = pairs(&[
        ("DUNLIN_NODE__NAME", "42"),
        ("DUNLIN_CLIENTS__UNANSWERED_MAX", "6"),
        ("DUNLIN_CLIENTS__PACKET_BODY_IN_MAX", "1MiB"),
        ("DUNLIN_AT", "http://elsewhere"),
        ("PATH", "/bin"),
    ]);
    sources.set = pairs(&[
        ("clients.unanswered_max", "7"),
        ("clients.listen", "0.0.0.0:1, 0.0.0.0:2"),
        ("cluster.voters.1", "http://10.0.0.1:7001"),
    ]);
    let config = sources.load().unwrap();
    assert_eq!(config.node.name.as_deref(), Some("42"), "text stays text");
    assert_eq!(config.clients.unanswered_max, 7);
    assert_eq!(config.clients.packet_body_in_max, Size(1 << 20));
    assert_eq!(config.clients.listen, ["0.0.0.0:1", "0.0.0.0:2"]);
    assert_eq!(config.cluster.voters["1"], "http://10.0.0.1:7001");
}

#[test]
fn the_environment_completes_a_section_of_the_file() {
    let file = file("[cluster]\nvoter = { dir = \"log\" }\n");
    let mut sources = Sources { file: Some(file.path().to_owned()), ..Sources::default() };
    assert!(sources.load().unwrap_err().to_string().contains("missing field `id`"));
    sources.environment = pairs(&[("DUNLIN_CLUSTER__VOTER__ID", "2")]);
    assert_eq!(sources.load().unwrap().cluster.voter.unwrap().id, 2);
}

#[test]
fn a_section_that_variables_leave_incomplete_is_named_and_a_variable_unsets_the_stop_delay() {
    let environment = pairs(&[("DUNLIN_PUSHER__KEY", "a"), ("DUNLIN_PUSHER__SECRET", "b")]);
    let text = Sources { environment, ..Sources::default() }.load().unwrap_err().to_string();
    assert!(text.ends_with("`pusher`: missing field `app_id`"), "{text}");
    let file = file("node.stop_delay = '2s'");
    for (value, is_set) in [("", false), ("none", false), ("1s", true)] {
        let environment = pairs(&[("DUNLIN_NODE__STOP_DELAY", value)]);
        let sources = Sources { file: Some(file.path().to_owned()), environment, ..Sources::default() };
        assert_eq!(sources.load().unwrap().node.stop_delay.is_some(), is_set);
    }
}

#[test]
fn an_unknown_key_is_reported_with_its_line_and_a_suggestion() {
    let file = file("[clients]\nlisten = []\n\nlisen = []\n");
    let error = Sources { file: Some(file.path().to_owned()), ..Sources::default() }.load().unwrap_err();
    let text = error.to_string();
    assert!(
        text.contains(".toml:4: there is no setting `clients.lisen`; did you mean `clients.listen`?"),
        "{text}"
    );
    let set = Sources { set: pairs(&[("log.levle", "debug")]), ..Sources::default() };
    let text = set.load().unwrap_err().to_string();
    assert_eq!(text, "--set log.levle: there is no setting `log.levle`; did you mean `log.level`?");
}

#[test]
fn a_value_of_the_wrong_type_is_reported_with_its_source() {
    let file = file("[clients]\nheartbeat_interval = 30\n");
    let error = Sources { file: Some(file.path().to_owned()), ..Sources::default() }.load().unwrap_err();
    let text = error.to_string();
    assert!(text.contains(".toml:2: `clients.heartbeat_interval`: invalid type"), "{text}");
    assert!(text.contains("such as \"500ms\""), "{text}");
    let variable = pairs(&[("DUNLIN_CLIENTS__UNANSWERED_MAX", "many")]);
    let text = Sources { environment: variable, ..Sources::default() }.load().unwrap_err().to_string();
    assert!(
        text.starts_with("the variable DUNLIN_CLIENTS__UNANSWERED_MAX: `clients.unanswered_max`: invalid"),
        "{text}"
    );
}

#[test]
fn errors_name_quoted_numbers_and_characters_that_were_pasted_from_a_page() {
    for (text, cause) in [
        ("node.shards = \"2\"", "invalid type: string, expected a whole number without quotes or sign"),
        ("[node]\nname\u{a0}= \"a\"", "the line contains a no-break space"),
        ("clients.api_versions = 1.2.3", "a version or an address needs quotes"),
        ("node.name = “a”", "the line contains typographic quotes"),
    ] {
        let file = file(text);
        let error = Sources { file: Some(file.path().to_owned()), ..Sources::default() }.load().unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
    }
}

#[test]
fn empty_variables_are_empty_lists_and_one_value_is_a_list() {
    let file = file("[clients]\nlisten = \"0.0.0.0:1\"\norigins = [\"https://a.example\"]\n");
    let sources = Sources {
        file: Some(file.path().to_owned()),
        environment: pairs(&[
            ("DUNLIN_CLIENTS__ORIGINS", ""),
            ("DUNLIN_CLIENTS__JWT__KEYS", "keys.json"),
            ("DUNLIN_CLIENTS__JWT__AUDIENCES", " "),
            ("DUNLIN_CLIENTS__JWT__ISSUERS", "42"),
            ("DUNLIN_CLUSTER__VOTERS", ""),
            ("DUNLIN_CLIENTS__SEND_QUEUE_BYTES_MAX", "1MiB"),
            ("DUNLIN_CLIENTS__CONNECTIONS_MAX", "none"),
            ("DUNLIN_CLIENTS__COMPRESS_FROM", "none"),
            ("DUNLIN_CLUSTER__VOTER__ID", "1"),
            ("DUNLIN_CLUSTER__VOTER__DIR", "log"),
            ("DUNLIN_CLUSTER__VOTER__JOIN", "True"),
        ]),
        ..Sources::default()
    };
    let config = sources.load().unwrap();
    assert_eq!(config.clients.listen, ["0.0.0.0:1"]);
    assert_eq!(config.clients.origins, [""; 0]);
    let jwt = config.clients.jwt.unwrap();
    assert_eq!((jwt.audiences, jwt.issuers), (Vec::new(), vec!["42".to_owned()]));
    assert!(config.cluster.voters.is_empty() && config.cluster.voter.unwrap().join);
    assert_eq!(config.clients.send_queue_bytes_max, Size(1 << 20));
    assert_eq!((config.clients.connections_max.0, config.clients.compress_from), (None, None));
}

#[test]
fn a_variable_that_comes_from_a_secret_or_a_file_has_the_same_value() {
    let settings = [
        ("DUNLIN_NODE__NAME", "gate-1"),
        ("DUNLIN_NODE__SHARDS", "3"),
        ("DUNLIN_NODE__STOP_TIMEOUT", "15s"),
        ("DUNLIN_CLIENTS__LISTEN", "127.0.0.1:3250,127.0.0.1:3251"),
        ("DUNLIN_CLIENTS__CONNECTIONS_MAX", "5000"),
        ("DUNLIN_CLIENTS__PACKET_BODY_IN_MAX", "128KiB"),
        ("DUNLIN_CLUSTER__VOTERS__1", "http://10.0.0.1:7001"),
        ("DUNLIN_CLUSTER__VOTER__ID", "1"),
        ("DUNLIN_CLUSTER__VOTER__DIR", "/var/lib/dunlin"),
        ("DUNLIN_CLUSTER__VOTER__JOIN", "true"),
        ("DUNLIN_CLUSTER__ETCD__PASSWORD_FILE", "/etc/dunlin/password"),
        ("DUNLIN_ADMIN__TOKEN_FILE", "/etc/dunlin/token"),
        ("DUNLIN_LOG__FORMAT", "json"),
        ("DUNLIN_LOG__LEVEL", "debug"),
    ];
    let load = |change: &dyn Fn(&str) -> String| {
        let environment = settings.map(|(name, value)| (name.to_owned(), change(value))).into();
        Sources { environment, ..Sources::default() }.load().unwrap()
    };
    let expected = load(&str::to_owned);
    assert_eq!((expected.node.name.as_deref(), expected.node.shards), (Some("gate-1"), 3));
    for (before, after) in
        [("", "\n"), ("", "\r\n"), ("", "\r"), (" ", "\n \n"), ("\u{feff}", ""), ("\"", "\"")]
    {
        assert_eq!(load(&|value| format!("{before}{value}{after}")), expected, "{before:?} {after:?}");
    }
}

#[test]
fn names_in_variables_keep_their_case_unless_they_are_all_in_capitals() {
    let environment = pairs(&[
        ("DUNLIN_HTTP_SERVICES__CHAT__SECRET_FILE", "a.secret"),
        ("DUNLIN_HTTP_SERVICES__Chat__URL", "http://app/chat"),
        ("DUNLIN_HTTP_SERVICES__SHOP__SECRET_FILE", "a.secret"),
        ("DUNLIN_HTTP_SERVICES__SHOP__URL", "http://app/shop"),
        ("DUNLIN_Clients__Jwt__Keys", "keys.json"),
        ("DUNLIN_CLIENTS__JWT__CLAIMS__tenantId", "7"),
    ]);
    let config = Sources { environment, ..Sources::default() }.load().unwrap();
    assert_eq!(Vec::from_iter(config.http_services.keys()), ["Chat", "shop"]);
    assert_eq!(config.clients.jwt.unwrap().claims["tenantId"], ["7"]);
}

#[test]
fn claims_are_texts_numbers_booleans_or_lists_and_their_names_can_have_dots() {
    let file = file(
        "[clients.jwt]\nkeys = 'keys.json'\nclaims = { verified = true, level = [1, 'a'], Tid = 'a' }\n",
    );
    let sources = Sources {
        file: Some(file.path().to_owned()),
        environment: pairs(&[("DUNLIN_CLIENTS__JWT__CLAIMS__TID", "b")]),
        set: pairs(&[("clients.jwt.claims.https://game.example/role", "a, b")]),
        ..Sources::default()
    };
    assert_eq!(
        serde_json::json!(sources.load().unwrap().clients.jwt.unwrap().claims),
        serde_json::json!({ "verified": ["true"], "level": ["1", "a"], "Tid": ["b"], "https://game.example/role": ["a", "b"] })
    );
}

#[test]
fn each_setting_is_found_where_it_is_set() {
    let file = file("[clients.tls]\nkey = \"a\"\n\n[admin]\ntls.key = \"b\"\n[cluster]\nlisten = \"x\"\n");
    let path = file.path().display();
    let sources = Sources {
        file: Some(file.path().to_owned()),
        environment: pairs(&[("DUNLIN_CLUSTER__VOTERS__1", "http://a:1")]),
        set: pairs(&[("log.level", "info")]),
        ..Sources::default()
    };
    sources.load().unwrap_err();
    let place = |key| sources.place(key).unwrap_or_default();
    assert_eq!(place("clients.tls.key"), format!("{path}:2"));
    assert_eq!(place("admin.tls.key"), format!("{path}:5"));
    assert_eq!(place("cluster.advertise"), format!("{path}:6"), "its section");
    assert_eq!(place("cluster.voters"), "the variable DUNLIN_CLUSTER__VOTERS__1");
    assert_eq!((place("log.level"), place("node.name")), ("--set log.level".to_owned(), String::new()));
}

#[test]
fn files_in_encodings_of_windows_are_read_and_no_error_shows_a_private_key() {
    let text = "[node]\r\nname = \"né\"\r\n";
    let utf16: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [format!("\u{feff}{text}").into_bytes(), utf16] {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), bytes).unwrap();
        let sources = Sources { file: Some(file.path().to_owned()), ..Sources::default() };
        assert_eq!(sources.load().unwrap().node.name.as_deref(), Some("né"));
    }
    let key = "-----BEGIN PRIVATE KEY-----\\nhunter2";
    let in_place = file(key);
    let text = format!("clients.tls = '{key}'\n");
    let as_value = file(&text);
    for file in [in_place, as_value] {
        let error = Sources { file: Some(file.path().to_owned()), ..Sources::default() }.load().unwrap_err();
        let message = format!("{error} {error:?}");
        assert!(message.contains(":1") && !message.contains("hunter2"), "{message}");
    }
}
