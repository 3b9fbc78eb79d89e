//! The grid of credentials and events: whatever the client presents, and however it returns, it keeps Ann's
//! session only if it is Ann.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use futures_util::future::join_all;
use parking_lot::Mutex;

use super::gates::two_gates;
use super::*;
use crate::app::TestCluster;
use crate::context::{UpgradeHeaders, runtime_unix_ms};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Credential {
    Jwt,
    OpaqueToken,
    StoredCookie,
    SignedCookie,
}

/// What happens in Ann's browser or in the web app.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Change {
    Nothing,
    Rotation,
    SignOut,
    BobSignsIn,
    /// The app ends its own session, but the browser keeps the credential.
    Revocation,
    /// The session began without a user.
    GuestSignsIn,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Way {
    Resume,
    Move,
    Reload,
    Renewal,
    Recheck,
    RecheckWhileDetached,
}

#[derive(Debug, PartialEq, Eq)]
enum Fate {
    Kept,
    NewSession(Value),
    Rejected,
}

/// A web app with a login route.
#[derive(Default)]
pub(super) struct Site {
    /// Each valid secret's user and claims.
    secrets: Mutex<HashMap<String, (&'static str, Option<Claims>)>>,
    issued: AtomicUsize,
    calls: AtomicUsize,
    pub(super) is_down: AtomicBool,
}

impl Site {
    /// Returns the handshake's `user`, and sets the tab's cookie.
    pub(super) fn sign_in(&self, tab: &mut Tab, kind: Credential, user: Option<&'static str>) -> Value {
        let mut secret = String::new();
        if let Some(user) = user {
            secret = self.issued.fetch_add(1, Ordering::Relaxed).to_string();
            let claims = Map::from_iter([("iat".to_owned(), json!(runtime_unix_ms() / 1000))]);
            self.secrets
                .lock()
                .insert(secret.clone(), (user, (kind == Credential::Jwt).then(|| claims.into())));
        }

        if matches!(kind, Credential::Jwt | Credential::OpaqueToken) {
            return json!(secret);
        }
        tab.cookie = Some(format!("id={secret}"));
        Value::Null
    }

    pub(super) fn revoke_all(&self) {
        self.secrets.lock().clear();
    }

    pub(super) fn app(self: &Arc<Self>) -> App {
        let site = self.clone();
        App::for_tests()
            .configure(|gate| gate.upgrade_headers = vec!["cookie:id".to_owned()])
            .validate(move |session, handshake| site.clone().admit(session, handshake))
            .route("Me.get", |session: Session| async move {
                Ok(json!({ "id": session.id().to_string(), "uid": session.uid().as_deref() }))
            })
    }

    async fn admit(self: Arc<Self>, session: Session, handshake: HandshakeRequest) -> Admission {
        self.calls.fetch_add(1, Ordering::Relaxed);
        if self.is_down.load(Ordering::Relaxed) {
            return Err(Refusal::new(502, "the login route is down"));
        }

        let headers = session.get::<UpgradeHeaders>().unwrap_or_default();
        let secret = handshake.user.as_str().or_else(|| headers.get("cookie")?.strip_prefix("id=")).unwrap();
        let login = self.secrets.lock().get(secret).cloned();
        sleep(Duration::from_millis(20)).await;

        if !secret.is_empty() {
            let (user, claims) = login.ok_or_else(|| Refusal::new(401, "log in first"))?;
            session.bind(user).await?;
            if let Some(claims) = claims {
                session.set(claims);
            }
        }
        Ok(Admitted::new())
    }
}

fn expected(kind: Credential, change: Change, way: Way) -> Fate {
    let is_recheck = matches!(way, Way::Recheck | Way::RecheckWhileDetached);
    let is_stored = matches!(kind, Credential::OpaqueToken | Credential::StoredCookie);
    match change {
        Change::SignOut => Fate::NewSession(Value::Null),
        Change::BobSignsIn => Fate::NewSession(json!("bob")),
        Change::Nothing | Change::Revocation if is_recheck && kind == Credential::Jwt => Fate::Rejected,
        // The other cells of this row are the bounds in `docs/guarantees.md`.
        Change::Revocation if is_stored && !matches!(way, Way::Resume | Way::Move) => Fate::Rejected,
        _ => Fate::Kept,
    }
}

/// Returns the code of the last handshake, or 200 if none was needed.
async fn come_back(cluster: &TestCluster, tab: &mut Tab, user: Value, way: Way) -> Value {
    let node = cluster.node(if matches!(way, Way::Move | Way::RecheckWhileDetached) { "two" } else { "one" });
    if way == Way::Reload {
        return tab.load(node, user).await["code"].clone();
    }

    if way == Way::Renewal {
        if tab.cookie.is_some() {
            assert_eq!(tab.connect(node, user.clone()).await["sys"]["login"]["renew"], "reconnect");
        }
        if tab.renew(user.clone()).await["code"].is_null() {
            return json!(200);
        }
        assert_eq!(tab.kick().await.unwrap()["code"], "relogin");
    }
    tab.connect(node, user).await["code"].clone()
}

async fn play(cluster: &TestCluster, site: &Site, kind: Credential, change: Change, way: Way) -> Fate {
    let mut tab = Tab::newest();
    let first_user = (change != Change::GuestSignsIn).then_some("ann");
    let mut user = site.sign_in(&mut tab, kind, first_user);
    assert_eq!(tab.connect(cluster.node("one"), user.clone()).await["code"], 200);
    let id = tab.me().await["id"].clone();
    let session = first_user.and_then(|user| cluster.node("one").sessions().of_uid(user).pop());

    if !matches!(way, Way::Renewal | Way::Recheck) {
        tab.disconnect().await;
    }
    if matches!(way, Way::Recheck | Way::RecheckWhileDetached) {
        cluster.node("two").users().recheck("ann").await.unwrap();
        sleep(Duration::from_secs(4)).await;
    }
    let absent = session.filter(|_| way != Way::Renewal);
    if let Some(session) = &absent {
        assert!(session.is_detached());
        session.push_raw("onSecret", "1").unwrap();
    }

    match change {
        Change::Rotation | Change::GuestSignsIn => user = site.sign_in(&mut tab, kind, Some("ann")),
        Change::SignOut => user = site.sign_in(&mut tab, kind, None),
        Change::BobSignsIn => user = site.sign_in(&mut tab, kind, Some("bob")),
        Change::Revocation if matches!(kind, Credential::OpaqueToken | Credential::StoredCookie) => {
            site.revoke_all();
        }
        Change::Nothing | Change::Revocation => {}
    }
    if come_back(cluster, &mut tab, user, way).await == 401 {
        return Fate::Rejected;
    }

    let me = tab.me().await;
    let is_kept = me == json!({ "id": id, "uid": "ann" });
    let secrets = tab.pushes.iter().filter(|(route, _)| route == "onSecret").count();
    assert_eq!(secrets, usize::from(is_kept && absent.is_some()), "{kind:?}, {change:?}, {way:?}");
    assert_eq!(me["id"] == id, is_kept);
    if is_kept { Fate::Kept } else { Fate::NewSession(me["uid"].clone()) }
}

#[tokio::test(start_paused = true)]
async fn session_continues_only_for_its_own_user_with_any_credential_and_event() {
    use Change::{BobSignsIn, GuestSignsIn, Nothing, Revocation, Rotation, SignOut};
    use Credential::{Jwt, OpaqueToken, SignedCookie, StoredCookie};
    use Way::{Move, Recheck, RecheckWhileDetached, Reload, Renewal, Resume};

    let site = Arc::<Site>::default();
    let cluster = two_gates(|| site.app()).await;
    for kind in [Jwt, OpaqueToken, StoredCookie, SignedCookie] {
        for change in [Nothing, Rotation, SignOut, BobSignsIn, Revocation, GuestSignsIn] {
            for way in [Resume, Move, Reload, Renewal, Recheck, RecheckWhileDetached] {
                let fate = play(&cluster, &site, kind, change, way).await;
                assert_eq!(fate, expected(kind, change, way), "{kind:?}, {change:?}, {way:?}");
            }
        }
    }
}

async fn deploy_while_the_login_route_is_down(clients: usize) {
    let site = Arc::<Site>::default();
    let mut cluster = two_gates(|| site.app()).await;
    // The revocation log has records of this user and of others.
    for uid in ["ann", "bob"] {
        cluster.node("one").users().recheck(uid).await.unwrap();
    }
    sleep(Duration::from_secs(4)).await;

    let mut tabs = Vec::new();
    for kind in
        [Credential::Jwt, Credential::OpaqueToken, Credential::StoredCookie].iter().cycle().take(clients)
    {
        let mut tab = Tab::newest();
        let user = site.sign_in(&mut tab, *kind, Some("ann"));
        tabs.push((tab, user));
    }

    let mut connect_all = async |node: &Node, expected: &str| {
        for batch in tabs.chunks_mut(100) {
            for response in
                join_all(batch.iter_mut().map(|(tab, user)| tab.connect(node, user.clone()))).await
            {
                assert_eq!((&response["code"], outcome(&response)[0]), (&json!(200), expected));
            }
        }
    };
    connect_all(cluster.node("one"), "").await;
    site.is_down.store(true, Ordering::Relaxed);
    cluster.node("two").users().recheck("bob").await.unwrap();

    let next = cluster.node("two").clone();
    tokio::join!(cluster.stop("one"), connect_all(&next, "resumed"));
    assert_eq!(site.calls.load(Ordering::Relaxed), clients);
}

#[tokio::test(start_paused = true)]
async fn unchanged_credentials_resume_without_the_login_route() {
    deploy_while_the_login_route_is_down(30).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn ten_thousand_clients_resume_without_the_login_route() {
    deploy_while_the_login_route_is_down(10_000).await;
}
