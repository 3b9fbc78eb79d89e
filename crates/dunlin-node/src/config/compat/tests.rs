//! The table agrees with the manual and with the builders, and each of its rows can be undone.

use dunlin::App;

use super::*;
use crate::config::program::settings_of;
use crate::config::{Config, ConfigError, Sources, changed, problems};

const SWITCH: (&str, &str) = ("node.defaults", Defaults::NEWEST.as_str());

/// One of each section that the table mentions.
const SECTIONS: &[(&str, &str)] = &[
    ("clients.jwt.secret", "secret"),
    ("clients.login.url", "http://app"),
    ("channels.one.allow", "users"),
    ("http_services.one.url", "http://app"),
    ("pusher.app_id", "1"),
    ("pusher.key", "key"),
    ("pusher.secret", "secret"),
    ("pusher_apps.one.app_id", "1"),
    ("pusher_apps.one.key", "key"),
    ("pusher_apps.one.secret", "secret"),
];

fn load(set: &[(&str, &str)]) -> Result<Config, ConfigError> {
    let set = set.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    Sources { set, ..Sources::default() }.load()
}

fn with_sections(set: &[(&str, &str)]) -> Config {
    load(&[SECTIONS, set].concat()).unwrap()
}

/// The cells of each row in the manual's table.
fn manual() -> Vec<Vec<String>> {
    let rows = include_str!("../../../../../docs/reference/defaults.md").lines();
    let cells = |row: &str| row.split('|').skip(1).map(|cell| cell.trim().replace('`', "")).collect();
    rows.filter(|row| row.starts_with("| 0.")).map(cells).collect()
}

#[test]
fn the_manual_lists_the_table() {
    let cells =
        |row: &Row| [row.since.to_string(), row.sections.join(", "), row.name.into(), row.value.into()];
    let listed: Vec<_> = manual().iter().map(|cells| cells[..4].to_vec()).collect();
    assert_eq!(listed, TABLE.iter().map(cells).collect::<Vec<_>>());
}

#[test]
fn the_switch_equals_its_rows_and_the_manual_undoes_each() {
    let (manual, mut rows) = (manual(), Vec::new());
    for cells in &manual {
        let keys =
            cells[1].split(", ").map(|section| format!("{}.{}", section.replace("NAME", "one"), cells[2]));
        rows.extend(keys.map(|key| (key, &*cells[3], &*cells[4])));
    }
    let with: Vec<_> = rows.iter().map(|(key, with, _)| (&**key, *with)).collect();
    assert_eq!(changed(&with_sections(&[SWITCH]), &with_sections(&with)), ["node.defaults"]);
    let undone: Vec<_> = rows.iter().map(|(key, _, without)| (&**key, *without)).chain([SWITCH]).collect();
    assert_eq!(changed(&with_sections(&undone), &with_sections(&[])), ["node.defaults"]);
}

#[test]
fn released_defaults_keep_their_lists() {
    for (release, row_count) in [(V0_1_4, 15), (V0_1_5, 17)] {
        assert_eq!(rows_of(release).count(), row_count);
        let mut rows = Vec::new();
        for row in rows_of(release) {
            for section in row.sections {
                rows.push((format!("{}.{}", section.replace("NAME", "one"), row.name), row.value));
            }
        }

        let switch = [("node.defaults", release.as_str())];
        let with: Vec<_> = rows.iter().map(|(key, value)| (&**key, *value)).collect();
        assert_eq!(changed(&with_sections(&switch), &with_sections(&with)), ["node.defaults"]);
        assert_eq!(
            changed(&settings_of(&App::with_defaults(release)), &load(&switch).unwrap()),
            ["node.defaults"]
        );
    }
}

#[test]
fn the_table_of_keys_gives_each_recommended_value_first() {
    let table = crate::config::keys::table();
    for cells in manual() {
        for section in cells[1].split(", ") {
            let key = format!("| `{section}.{}` |", cells[2]);
            let row = table.lines().find(|row| row.starts_with(&key)).unwrap();
            assert!(row.contains(&format!("| `{}` (older defaults: `{}`) |", cells[3], cells[4])), "{row}");
        }
    }
}

#[test]
fn an_app_with_defaults_equals_the_switch_which_adds_no_section() {
    let config = load(&[SWITCH]).unwrap();
    assert_eq!(changed(&settings_of(&App::with_defaults(Defaults::NEWEST)), &config), ["node.defaults"]);
    assert_eq!(settings_of(&App::new()), load(&[]).unwrap());
}

#[test]
#[cfg(all(feature = "http-services", feature = "jwt", feature = "pusher"))]
fn the_builders_equal_the_switch_and_their_options_override_it() {
    use crate::config::tokens::with_feature::builder;

    let built = |config: &Config| {
        let pushers = [config.pusher.as_ref().unwrap(), &config.pusher_apps["one"]];
        (
            builder(config.clients.jwt.as_ref().unwrap()).unwrap(),
            [config.http_services["one"].service(), config.clients.login.as_ref().unwrap().service()],
            pushers.map(|section| section.settings().unwrap()),
        )
    };
    let jwt = dunlin_jwt::JwtAuth::with_secret("secret").with_defaults(Defaults::NEWEST);
    let service = dunlin_bridge::HttpService::new("http://app").with_defaults(Defaults::NEWEST);
    let pusher = dunlin_entrances::Pusher::new("1", "key", "secret").with_defaults(Defaults::NEWEST);
    let expected = format!("{:?}", (jwt, [&service; 2], [&pusher; 2]));
    assert_eq!(format!("{:?}", built(&with_sections(&[SWITCH]))), expected);

    // The settings call the method of each option, here with its old value.
    let (jwt, [service, _], [pusher, _]) = built(&with_sections(&[]));
    let expected = format!("{:?}", (&jwt, &service, &pusher));
    let again = (
        jwt.with_defaults(Defaults::NEWEST),
        service.with_defaults(Defaults::NEWEST),
        pusher.with_defaults(Defaults::NEWEST),
    );
    assert_eq!(format!("{again:?}"), expected);
}

#[test]
fn an_unknown_release_is_an_error_and_an_empty_one_is_unset() {
    for release in ["latest", "0.1.3", "0.1.40", "true"] {
        let error = load(&[("node.defaults", release)]).unwrap_err().to_string();
        assert!(
            error.ends_with(
                "unknown release; this version of dunlin supports \"0.1.4\", \"0.1.5\" and \"0.1.6\""
            ),
            "{error}"
        );
    }
    assert_eq!(load(&[SWITCH, ("node.defaults", "")]).unwrap(), Config::default());
}

#[test]
fn with_the_switch_matching_needs_a_removal_time() {
    let org = [
        ("clients.listen", "127.0.0.1:0"),
        ("channels.org.allow", "matching"),
        ("channels.org.patterns", "org:{uid}"),
    ];
    let found = |more: &[_]| problems(&load(&[&org[..], more].concat()).unwrap());
    for release in Defaults::ALL {
        assert!(found(&[("node.defaults", release.as_str())])[0].message.contains("needs `removal_lasts`"));
    }
    assert_eq!(found(&[SWITCH, ("channels.org.removal_lasts", "0s")]), []);
    assert_eq!(found(&[]), []);
}

#[test]
fn only_the_sample_file_sets_the_switch_among_the_packaged_files() {
    let release = |text| crate::config::from_text(text).node.defaults;
    assert_eq!(release(include_str!("../../../../../packaging/dunlin.toml")), Some(Defaults::NEWEST));
    assert_eq!(release(include_str!("../../../../../packaging/image.toml")), None);
    assert_eq!(release(include_str!("../../../../../packaging/package.toml")), None);
}
