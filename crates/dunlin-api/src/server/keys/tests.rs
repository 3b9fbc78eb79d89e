//! Tests of permissions, rate limits and key files.

use std::os::unix::fs::{PermissionsExt as _, symlink};

use super::*;
use crate::server::command::Task;

fn parse(text: &str) -> Result<Keys, KeysError> {
    Keys::parse(Path::new("keys.toml"), text)
}

fn command(method: &str, body: &str) -> Command {
    Task::parse(method, body.as_bytes()).unwrap().commands()[0].clone()
}

#[test]
fn key_allows_its_methods_and_the_routes_of_its_patterns() {
    let keys = parse("[shop]\nmay = ['push', 'call:Shop.*', 'call:Bank.balance']").unwrap();
    let may = |method: &str, body: &str| keys.by_name("shop").unwrap().check(&command(method, body)).is_ok();
    let call = |route: &str| may("call", &format!("{{\"route\":\"{route}\"}}"));
    assert!(may("push", r#"{"event":"e","user":"ann"}"#) && !may("kick", r#"{"user":"ann"}"#));
    assert!(call("Shop.buy") && call("Bank.balance") && !call("Bank.open") && !call("Shopping.buy"));
    let all = parse("[root]\nmay = ['*']").unwrap();
    assert!(all.by_name("root").unwrap().check(&command("call", r#"{"route":"Bank.open"}"#)).is_ok());
}

#[tokio::test(start_paused = true)]
async fn batch_is_counted_by_its_commands() {
    let keys = parse("[shop]\nmay = []\ncalls_per_second_max = 10").unwrap();
    let key = keys.by_name("shop").unwrap();
    key.count(1).unwrap();
    key.count(29).unwrap();
    assert_eq!(key.count(1).unwrap_err().code(), Error::RATE_LIMITED);
    tokio::time::sleep(Duration::from_millis(2_050)).await;
    assert!(key.count(1).is_err());
    tokio::time::sleep(Duration::from_millis(100)).await;
    key.count(1).unwrap();
}

#[test]
fn each_hundred_channels_count_as_a_command() {
    for (channels, count) in [(0, 1), (100, 1), (101, 2), (5_000, 50)] {
        let body = serde_json::json!({ "event": "e", "channels": Vec::from_iter(0..channels) });
        assert_eq!(Task::parse("publish", body.to_string().as_bytes()).unwrap().count(), count);
    }
}

#[test]
fn key_is_found_by_the_digest_that_sha256sum_prints() {
    let digest = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    let keys = |digest: &str| parse(&format!("[shop]\nmay = []\nsha256 = '{digest}'"));
    assert!(keys(digest).unwrap().by_text("abc").is_some());
    assert!(keys(&digest.to_uppercase()).unwrap().by_text("abc").is_some());
    for malformed in [digest.replace("ba", ""), digest.replace("ad", "a"), digest.replace("01", "+1")] {
        assert!(keys(&malformed).is_err(), "{malformed}");
    }
}

#[test]
fn invalid_file_is_explained_without_its_content() {
    for (text, expected) in [
        ("[shop]\nmay = []\nkey = 'hunter2'", "line 3"),
        ("[shop]\nmay = ['hunter2']", "`may` allows push"),
        ("[shop]\nmay = []\nsha256 = 'hunter2'", "64 hexadecimal digits"),
        ("[shop]\nmay = ['push']\nnamespaces = ['hunter2']", "`may` allows only publish"),
        ("[shop]\nmay = []\nnamespaces = ['hunter2:*']", "before the colon"),
        ("hunter2", "line 1"),
    ] {
        let Err(error) = parse(text) else { panic!("{text}") };
        let shown = format!("{error} {error:?}");
        assert!(shown.contains(expected) && !shown.contains("hunter2"), "{shown}");
    }
}

#[test]
fn new_key_is_found_by_its_text_beside_the_others_of_the_file() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("keys.toml");
    std::fs::write(&path, "\u{feff}[old]\r\nmay = ['online']").unwrap();
    let key = add_key(&path, "the \"shop\"", &["push".to_owned()], None).unwrap();
    assert!(matches!(add_key(&path, "old", &[], None), Err(KeysError::Key { .. })));
    let keys = Keys::parse(&path, &read_text(&path).unwrap()).unwrap();
    assert_eq!(keys.by_text(&key).unwrap().name, "the \"shop\"");
    assert!(keys.by_name("old").is_some() && keys.by_text("").is_none());
    assert!(!std::fs::read_to_string(&path).unwrap().contains(&key));
}

#[test]
fn new_key_keeps_the_mode_of_the_file_and_a_link_to_it() {
    let folder = tempfile::tempdir().unwrap();
    let (path, link) = (folder.path().join("keys.toml"), folder.path().join("link.toml"));
    add_key(&path, "old", &[], None).unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).unwrap();
    symlink(&path, &link).unwrap();
    add_key(&link, "new", &[], None).unwrap();
    assert!(
        link.is_symlink() && Keys::parse(&path, &read_text(&path).unwrap()).unwrap().by_name("new").is_some()
    );
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o644);
}
