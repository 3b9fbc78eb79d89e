//! The errors that callers see when members don't respond. These tests need no server.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use dunlin_etcd::messages::{AuthenticateResponse, LeaseResponse, PutResponse, ResponseHeader};
use dunlin_etcd::{EtcdError, EtcdRegistry};
use dunlin_registry::store::{KeyRange, LeaseGrant, LeaseRevoke, Operation, StoreError};
use dunlin_registry::{Consistency, Registry as _, RegistryError, RegistryExt as _};
use tokio::net::TcpListener;
use tonic::{Code, Status};

use crate::stand_in::{encoded, serve, serve_async};

const TIMEOUT: Duration = Duration::from_millis(600);

/// A timeout that only a hang reaches, even on a busy machine.
const PATIENCE: Duration = Duration::from_secs(30);

/// A member that accepts connections but never responds.
async fn silent() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    (listener, url)
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn a_command_without_a_response_has_an_unknown_outcome_and_one_without_a_connection_was_not_executed() {
    let (_listening, url) = silent().await;
    let registry = EtcdRegistry::new([url.as_str()]).unwrap().with_timeout(TIMEOUT);
    let begin = Instant::now();
    assert_eq!(registry.put("key", "", 0).await, Err(RegistryError::TimedOut));
    let read = registry.get("key", Consistency::Linearizable).await;
    assert_eq!(read, Err(RegistryError::TimedOut));
    assert_eq!(registry.watch(KeyRange::all(), 0).await.unwrap_err(), RegistryError::TimedOut);
    assert!(begin.elapsed() < TIMEOUT * 5, "each request keeps its timeout");
    let url = format!("http://{}", dunlin_test_ports::reserve().unwrap());
    let registry = EtcdRegistry::new([url.as_str()]).unwrap().with_timeout(TIMEOUT);
    assert_eq!(registry.put("key", "", 0).await, Err(RegistryError::NoLeader));
}

#[tokio::test]
async fn invalid_operations_are_rejected_before_a_request_is_sent() {
    let registry = EtcdRegistry::new(["http://127.0.0.1:9"]).unwrap().with_timeout(PATIENCE);
    let begin = Instant::now();
    assert_eq!(registry.put("", "x", 0).await, Err(StoreError::KeyEmpty.into()));
    let short = registry.grant_lease(Duration::from_millis(10)).await;
    assert_eq!(short, Err(StoreError::LeaseTtl { ttl_ms: 10 }.into()));
    let high = Operation::LeaseGrant(LeaseGrant { lease: 1 << 63, ttl_ms: 5_000 });
    assert!(matches!(registry.execute(high).await, Err(RegistryError::Refused { .. })));
    let unless_renewed = Operation::LeaseRevoke(LeaseRevoke { lease: 1, if_renewed_at: Some(1) });
    assert!(matches!(registry.execute(unless_renewed).await, Err(RegistryError::Refused { .. })));
    assert!(begin.elapsed() < PATIENCE);
    assert!(matches!(EtcdRegistry::new([]), Err(EtcdError::Nobody)));
    assert!(matches!(EtcdRegistry::new(["no url"]), Err(EtcdError::Url { .. })));
    let error = EtcdRegistry::new(["http://game:hunter2@no host:2379?key=hunter2"]).unwrap_err();
    assert_eq!(error.to_string(), "`http://***@no host:2379?key=***` is not a valid URL for an etcd member");
    assert!(matches!(registry.with_prefix(""), Err(EtcdError::PrefixEmpty)));
}

#[tokio::test]
async fn a_learner_that_is_first_in_the_list_does_not_block_commands() {
    // etcd 3.6 returns the first code, while 3.4 and 3.5 return the second.
    for code in [Code::FailedPrecondition, Code::Unavailable] {
        let asked = Arc::new(AtomicUsize::new(0));
        let learner = {
            let asked = asked.clone();
            serve(move |_| {
                asked.fetch_add(1, Ordering::Relaxed);
                Err(Status::new(code, "etcdserver: rpc not supported for learner"))
            })
            .await
        };
        let header = Some(ResponseHeader { revision: 5 });
        let voter = serve(move |_| encoded(&PutResponse { header, ..PutResponse::default() })).await;
        let registry = EtcdRegistry::new([learner.as_str(), voter.as_str()]).unwrap().with_timeout(PATIENCE);
        for _ in 0..3 {
            assert_eq!(registry.put("key", "", 0).await, Ok(5), "{code:?}");
        }
        assert_eq!(asked.load(Ordering::Relaxed), 1, "later requests skip it");
    }
}

#[tokio::test]
async fn a_login_that_never_succeeds_is_tried_a_few_times_and_reports_the_cause() {
    let logins = Arc::new(AtomicUsize::new(0));
    let member = {
        let logins = logins.clone();
        serve(move |path| {
            if path.ends_with("/Authenticate") {
                logins.fetch_add(1, Ordering::Relaxed);
                return encoded(&AuthenticateResponse { token: "token".to_owned() });
            }
            Err(Status::unauthenticated("etcdserver: invalid auth token"))
        })
        .await
    };
    let registry =
        EtcdRegistry::new([member.as_str()]).unwrap().with_timeout(PATIENCE).with_user("game", "secret");
    let rejected = registry.put("key", "", 0).await;
    let reason = "etcdserver: invalid auth token".to_owned();
    assert_eq!(rejected, Err(RegistryError::Refused { reason }));
    assert_eq!(logins.load(Ordering::Relaxed), 3);
}

#[tokio::test]
async fn a_lease_that_etcd_extends_is_logged_once_with_both_times() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(log.reopen().unwrap());
    // With a single subscriber, `tracing` turns a log statement off for all threads if another thread is the
    // first to reach it.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    let _guard = tracing::subscriber::set_default(subscriber.finish());
    let header = Some(ResponseHeader { revision: 5 });
    let member = serve(move |_| encoded(&LeaseResponse { header, id: 1, ttl: 15 })).await;
    let registry = EtcdRegistry::new([member.as_str()]).unwrap().with_timeout(PATIENCE);
    for secs in [15, 5, 6] {
        registry.grant_lease(Duration::from_secs(secs)).await.unwrap();
    }
    let log = std::fs::read_to_string(log).unwrap();
    assert!(log.matches("raised a lease").count() == 1 && log.contains("asked_s=5 granted_s=15"), "{log}");
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn requests_share_one_slow_login_which_outlives_their_timeouts() {
    let (logins, (hashed, is_hashed)) = (Arc::new(AtomicUsize::new(0)), tokio::sync::watch::channel(false));
    let counted = Arc::clone(&logins);
    let url = serve_async(move |path| {
        let (is_login, mut is_hashed) = (path.ends_with("/Authenticate"), is_hashed.clone());
        counted.fetch_add(is_login.into(), Ordering::Relaxed);
        async move {
            if !is_login {
                let header = Some(ResponseHeader { revision: 7 });
                return encoded(&PutResponse { header, ..PutResponse::default() });
            }
            is_hashed.wait_for(|is_hashed| *is_hashed).await.unwrap();
            encoded(&AuthenticateResponse { token: "token".to_owned() })
        }
    });
    let registry = EtcdRegistry::new([url.await.as_str()]).unwrap().with_user("pond", "secret");
    let registry = registry.with_timeout(TIMEOUT);
    let puts = futures_util::future::join_all((0..5).map(|_| registry.put("key", "", 0))).await;
    assert!(puts.iter().all(|put| *put == Err(RegistryError::TimedOut)), "{puts:?}");

    hashed.send(true).unwrap();
    registry.put("key", "", 0).await.unwrap();
    assert_eq!(logins.load(Ordering::Relaxed), 1);
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn a_login_from_a_blocked_runtime_does_not_block_other_requests() {
    let (logins, (hashed, is_hashed)) = (Arc::new(AtomicUsize::new(0)), tokio::sync::watch::channel(false));
    let url = serve_async(move |path| {
        let is_login = path.ends_with("/Authenticate");
        let (earlier, mut is_hashed) =
            (logins.fetch_add(is_login.into(), Ordering::Relaxed), is_hashed.clone());
        async move {
            if !is_login {
                let header = Some(ResponseHeader { revision: 7 });
                return encoded(&PutResponse { header, ..PutResponse::default() });
            }
            is_hashed.wait_for(|is_hashed| *is_hashed || earlier == 0).await.unwrap();
            // The first token is malformed, so the client stays logged out.
            encoded(&AuthenticateResponse { token: if earlier == 0 { "\n" } else { "token" }.to_owned() })
        }
    });
    let registry = EtcdRegistry::new([url.await.as_str()]).unwrap().with_user("pond", "secret");
    // This ends during the pause before the retry, and binds the connection to this runtime.
    tokio::time::timeout(Duration::from_millis(80), registry.put("key", "", 0)).await.ok();

    let other = registry.clone().with_timeout(TIMEOUT);
    let blocked = tokio::task::spawn_blocking(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(other.put("key", "", 0)).unwrap_err();
        runtime
    });
    let blocked = blocked.await.unwrap();
    hashed.send(true).unwrap();
    let put = registry.put("key", "", 0).await;
    blocked.shutdown_background();
    put.unwrap();
}

#[tokio::test]
async fn an_unreachable_member_is_reported_with_its_address_and_the_cause() {
    let addr = dunlin_test_ports::reserve().unwrap().to_string();
    let url = format!("http://{addr}");
    let registry = EtcdRegistry::new([url.as_str()]).unwrap().with_timeout(TIMEOUT);
    assert_eq!(registry.outage_cause(), None);
    let reported = async {
        // On a busy machine, a request can time out before its connection is refused.
        while !registry.outage_cause().is_some_and(|cause| cause.contains("refused")) {
            registry.put("key", "", 0).await.unwrap_err();
        }
    };
    tokio::time::timeout(PATIENCE, reported).await.unwrap();
    assert!(registry.outage_cause().unwrap().contains(&addr));
}

#[tokio::test]
async fn a_stalled_login_at_the_only_member_does_not_fail_a_renewal() {
    let logins = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&logins);
    let url = serve_async(move |path| {
        let is_login = path.ends_with("/Authenticate");
        let earlier = counted.fetch_add(is_login.into(), Ordering::Relaxed);
        async move {
            match (is_login, earlier) {
                (true, 0) => std::future::pending().await,
                (true, _) => encoded(&AuthenticateResponse { token: "token".to_owned() }),
                (false, _) => {
                    encoded(&LeaseResponse { header: Some(ResponseHeader { revision: 7 }), id: 1, ttl: 5 })
                }
            }
        }
    });
    let registry = EtcdRegistry::new([url.await.as_str()]).unwrap().with_user("pond", "secret");
    // The requests give up before the stalled login does.
    let registry = registry.with_timeout(dunlin_etcd::limits::LOGIN_TIMEOUT * 2 / 3);
    let renewals = (0..5).map(|_| registry.execute(Operation::LeaseKeepAlive(1)));
    futures_util::future::try_join_all(renewals).await.unwrap();
    assert_eq!(logins.load(Ordering::Relaxed), 2);
}
