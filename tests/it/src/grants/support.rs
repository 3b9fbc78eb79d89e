//! An application whose validator grants what its directory says, and a room for admins.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use dunlin::{
    Admission, Admitted, App, CallOptions, Claims, Error, Groups, HandshakeRequest, Left, Msg, Node, Refusal,
    Result, Room, Session, State, TestCluster, service,
};
use dunlin_channels::{ChannelRules, WithChannels as _};
use dunlin_client::RequestError;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::channels::support::{Line, Member, pause};

/// The application's database, and what it has observed.
#[derive(Clone, Default)]
pub(super) struct World {
    roles: Arc<Mutex<BTreeMap<String, &'static str>>>,
    log: Arc<Mutex<Vec<String>>>,
    tokens: Arc<AtomicU64>,
}

/// A value that never leaves its node.
#[derive(Clone)]
pub(super) struct Badge;

impl World {
    pub(super) fn set_role(&self, uid: &str, role: &'static str) {
        self.roles.lock().unwrap().insert(uid.to_owned(), role);
    }

    pub(super) fn forget_role(&self, uid: &str) {
        self.roles.lock().unwrap().remove(uid);
    }

    pub(super) fn note(&self, line: impl Into<String>) {
        self.log.lock().unwrap().push(line.into());
    }

    pub(super) fn take_log(&self) -> Vec<String> {
        std::mem::take(&mut self.log.lock().unwrap())
    }

    /// A gate that runs no room.
    pub(super) fn gate(&self) -> App {
        let world = self.clone();
        App::for_tests()
            .state(self.clone())
            .route("Gate.change", change)
            .route("Gate.me", describe)
            .validate(move |session, handshake| world.clone().validate(session, handshake))
    }

    pub(super) fn app(&self) -> App {
        self.gate()
            .rooms::<Office>()
            .rooms::<Mirror>()
            .route("Back.sign_in", sign_in)
            .route("Back.change", change)
            .route("Back.me", describe)
            .route("Back.hire", hire)
    }

    /// Starts a gate `one`, and a backend `back` that also runs the namespace `chat`.
    pub(super) async fn cluster_with_chat(&self, rules: ChannelRules) -> TestCluster {
        let mut cluster = TestCluster::new();
        cluster.start("back", self.app().channels("chat", rules)).await.unwrap();
        cluster.start("one", self.gate()).await.unwrap();
        cluster.settle().await;
        cluster
    }

    /// Starts the gates `one` and `two`, and the backend `back`.
    pub(super) async fn cluster(&self) -> TestCluster {
        let mut cluster = TestCluster::new();
        cluster.start("back", self.app()).await.unwrap();
        cluster.start("one", self.gate()).await.unwrap();
        cluster.start("two", self.gate()).await.unwrap();
        cluster.settle().await;
        cluster
    }

    async fn validate(self, session: Session, handshake: HandshakeRequest) -> Admission {
        let Some(uid) = handshake.user["uid"].as_str() else { return Ok(Admitted::new()) };
        self.note(format!("validate {uid}"));
        let role = self.roles.lock().unwrap().get(uid).copied();
        if role == Some("signed out") {
            return Err(Refusal::new(401, "log in first"));
        }

        session.bind(uid).await?;
        let Some(role) = role else { return Ok(Admitted::new()) };
        let token = self.tokens.fetch_add(1, Ordering::Relaxed);
        let claims = json!({ "role": role, "jti": token, "exp": token });
        session.set(Claims::from(claims.as_object().unwrap().clone()));

        // The validator must not see what it granted last time, or it would skip these.
        let staff = session.extract::<Groups>().unwrap().group("staff");
        if role == "admin"
            && !staff.local().contains(&session)
            && session.shared::<bool>("is_admin").is_none()
        {
            staff.add(&session).unwrap();
            session.share("is_admin", &true).unwrap();
        }
        if handshake.user["badge"] == true && role == "admin" && session.get::<Badge>().is_none() {
            session.set(Badge);
        }
        Ok(Admitted::new())
    }
}

async fn change(session: Session, Msg(next): Msg<Option<String>>) -> Result<()> {
    session.unbind();
    if let Some(next) = next {
        session.bind(next).await?;
    }
    Ok(())
}

/// Logs a user in as a handler, unless that has happened, and sets the role.
async fn sign_in(session: Session, Msg((uid, role)): Msg<(String, String)>) -> Result<()> {
    session.bind(uid).await?;
    session.set(Claims::from(json!({ "role": role }).as_object().unwrap().clone()));
    Ok(())
}

/// Grants a group and values as a handler, after this many seconds.
async fn hire(session: Session, groups: Groups, Msg(delay): Msg<f64>) -> Result<()> {
    pause(delay).await;
    groups.group("team").add(&session).ok();
    session.share("desk", &7).ok();
    session.set(Badge);
    session.push(&Line("hired")).ok();
    Ok(())
}

/// Returns the names of the session's grants on this node.
async fn describe(session: Session) -> Result<Vec<String>> {
    let mut names: Vec<_> = session.shared_values().into_keys().collect();
    names.extend(session.named_groups().iter().map(|group| group.name().to_owned()));
    names.extend(session.get::<Claims>().map(|_| "claims".to_owned()));
    names.extend(session.get::<Badge>().map(|Badge| "badge".to_owned()));
    names.sort();
    Ok(names)
}

fn role_of(session: &Session) -> Value {
    session.get::<Claims>().and_then(|claims| claims.get("role").cloned()).unwrap_or_default()
}

/// The key `lobby` admits anyone who isn't banned, and other keys only admins.
#[derive(Default, Serialize, Deserialize)]
struct Office {}

#[service(room)]
impl Office {
    async fn check(session: Session, State(world): State<World>, Msg(key): Msg<String>) -> Result<()> {
        world.note(format!("admit {key}"));
        let role = role_of(&session);
        if key == "slow" {
            pause(1.0).await;
        }

        match role.as_str() {
            Some("unknown") => Err(Error::unavailable("the database is down")),
            Some("admin" | "owner") => Ok(()),
            Some("banned") => Err(Error::forbidden("you are banned")),
            _ if key == "lobby" => Ok(()),
            _ => Err(Error::forbidden("admins only")),
        }
    }

    #[request(enter, admit = Self::check)]
    async fn join(&mut self, Msg(_key): Msg<String>, _admitted: ()) -> Result<()> {
        Ok(())
    }

    #[request(watch, admit = Self::check)]
    async fn watch(&mut self, Msg(_key): Msg<String>, _admitted: ()) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn work(&mut self) -> Result<()> {
        Ok(())
    }

    #[request(internal)]
    async fn tell(&mut self, room: Room) -> Result<()> {
        room.broadcast(&Line("secret"))?;
        Ok(())
    }

    #[left]
    async fn left(&mut self, session: Session, why: Left, State(world): State<World>) -> Result<()> {
        let user = session.uid().unwrap_or_default();
        world.note(format!("left {user} {} {why:?}", role_of(&session)));
        session.push(&Line("goodbye")).ok();
        Ok(())
    }
}

/// A room without ticks, which shows each member who they are.
#[derive(Default)]
struct Mirror {}

#[service(room, ephemeral)]
impl Mirror {
    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[synced]
    #[expect(clippy::unused_self, reason = "a part is a method")]
    fn me(&self, member: &Session) -> Value {
        json!([member.uid().as_deref(), role_of(member)])
    }
}

/// Broadcasts to a room's members.
pub(super) async fn tell(node: &Node, key: &str) {
    node.cluster().call_with::<()>("Office.tell", &(), &CallOptions::default().key(key)).await.unwrap();
}

pub(super) fn broadcast(node: &Node, group: &str) {
    node.extract::<Groups>().unwrap().group(group).broadcast(&Line(group)).unwrap();
}

/// Returns the response, or the error's code.
pub(super) async fn ask(member: &Member, route: &str, body: impl Serialize) -> Value {
    match member.client.request(route, &body).await {
        Ok(response) => response,
        Err(RequestError::Server(error)) => error.code.into(),
        Err(error) => panic!("{route}: {error:?}"),
    }
}

pub(super) async fn renew(member: &Member, user: Value) {
    assert_eq!(ask(member, "$login.refresh", json!({ "user": user })).await, json!({}));
    pause(0.2).await;
}

/// Returns the lines, and the reasons of room events, that have arrived since the last call.
pub(super) async fn received(member: &mut Member) -> Vec<String> {
    let describe = |(route, body): (String, Value)| match &*route {
        "onLine" => body.as_str().map(str::to_owned),
        "$room.left" => body["reason"].as_str().map(str::to_owned),
        "$room.lost" => Some("lost".to_owned()),
        _ => None,
    };
    member.all_pushed().await.into_iter().filter_map(describe).collect()
}
