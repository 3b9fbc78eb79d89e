//! Clusters with authentication.

use dunlin_registry::store::KeyRange;
use dunlin_registry::{Consistency, Registry as _, RegistryError, RegistryExt as _};
use prost::Message;

use crate::members::Members;
use crate::servers::ask;

#[derive(Clone, PartialEq, Message)]
struct Names {
    /// The name of a user or a role.
    #[prost(string, tag = "1")]
    name: String,
    /// Its password or its role.
    #[prost(string, tag = "2")]
    second: String,
}

fn names(name: &str, second: &str) -> Names {
    Names { name: name.to_owned(), second: second.to_owned() }
}

/// Tokens expire after a second, during the test.
const SHORT_TOKENS: &[&str] = &["--auth-token-ttl", "1"];

/// Creates the `root` user and enables authentication.
async fn enable_users(url: &str, password: &str) {
    ask(url, "/etcdserverpb.Auth/UserAdd", names("root", password)).await.unwrap();
    ask(url, "/etcdserverpb.Auth/RoleAdd", names("root", "")).await.unwrap();
    ask(url, "/etcdserverpb.Auth/UserGrantRole", names("root", "root")).await.unwrap();
    ask(url, "/etcdserverpb.Auth/AuthEnable", names("", "")).await.unwrap();
}

#[tokio::test]
#[ignore = "needs etcd: runs alone"]
async fn a_user_authenticates_with_a_password_and_again_when_the_token_expires() {
    let members = Members::of(1, SHORT_TOKENS).await;
    let url = members.urls().remove(0);
    enable_users(&url, "secret").await;
    let anonymous = members.registry().put("key", "1", 0).await;
    assert!(matches!(anonymous, Err(RegistryError::Refused { .. })), "{anonymous:?}");
    let wrong = members.registry().with_user("root", "guess").put("key", "1", 0).await;
    assert!(matches!(wrong, Err(RegistryError::Refused { .. })), "{wrong:?}");
    let registry = members.registry().with_user("root", "secret");
    assert!(!format!("{registry:?}").contains("secret"));
    // The watch has its own client, because its health checks keep a token alive.
    let watcher = members.registry().with_user("root", "secret");
    let mut watch = watcher.watch(KeyRange::all(), 0).await.unwrap();
    for n in 1..=3 {
        registry.put("key", n.to_string(), 0).await.unwrap();
        let entry = registry.get("key", Consistency::Linearizable).await.unwrap().unwrap();
        assert_eq!((entry.version, watch.next().await.unwrap().entry), (n, entry.clone()));
        tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    }
}

#[tokio::test]
#[ignore = "needs etcd: runs alone"]
async fn a_watch_continues_after_a_restart_although_the_member_has_forgotten_the_token() {
    let mut members = Members::of(1, &[]).await;
    enable_users(&members.urls()[0], "secret").await;
    let registry = members.registry().with_user("root", "secret");
    let mut watch = registry.watch(KeyRange::all(), 0).await.unwrap();
    for n in 1..=3 {
        let put = registry.put("key", n.to_string(), 0).await.unwrap();
        assert_eq!(watch.next().await.unwrap().revision(), put);
        members.kill(0);
        members.start(0);
        // The watch itself sends the first request after the restart.
        let waiting = tokio::time::timeout(std::time::Duration::from_secs(2), watch.next()).await;
        assert!(!matches!(waiting, Ok(Ok(_) | Err(RegistryError::Refused { .. }))), "{waiting:?}");
        crate::members::until_it_responds(&registry).await;
    }
}

#[tokio::test]
#[ignore = "needs etcd: runs alone"]
async fn a_user_has_no_effect_without_authentication_and_logs_in_once_it_is_enabled() {
    let members = Members::of(1, &[]).await;
    let password = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(password.path(), "secret\n").unwrap();
    let registry = members.registry().with_password_file("root", password.path()).unwrap();
    registry.put("key", "1", 0).await.unwrap();
    enable_users(&members.urls()[0], "secret").await;
    registry.put("key", "2", 0).await.unwrap();
    assert_eq!(registry.get("key", Consistency::Linearizable).await.unwrap().unwrap().value, "2");
}
