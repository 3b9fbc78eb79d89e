//! The application of the simulated nodes, written as the guides teach it: rooms of each kind, a channel, tokens, logins and resume.
//!
//! Each call increments the count of its room and broadcasts it, so a client can tell from the counts whether it has missed a push. Each room also
//! has synchronized parts: one for all members, one for each member, and one for each squad.

mod arena;
pub(crate) mod bout;
pub(crate) mod chat;
pub(crate) mod desk;
mod feed;
pub(crate) mod parlor;
pub(crate) mod probed;
mod rooms;
pub(crate) mod secrets;
pub(crate) mod track;
pub(crate) mod turnstile;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use dunlin::service::MeterLayer;
use dunlin::{Admitted, App, Event, HandshakeRequest, Logins, Resume, Session};
use dunlin_api::Sse;
use dunlin_jwt::Claims;
use serde::{Deserialize, Serialize};

use crate::plain::Cast;
use crate::plan::{LoginRule, Plan};
use crate::store::Store;
use crate::{staging, tokens};

/// Time for which a session waits for its client.
pub(crate) const GRACE: Duration = Duration::from_secs(10);

/// A service and its options.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Kind {
    pub(crate) service: &'static str,
    /// `false` for a service that keeps its state in values and timers of the session.
    pub(crate) is_room: bool,
    pub(crate) moves: bool,
    pub(crate) is_saved: bool,
    /// Whether a room stays in the store after its last member has left.
    pub(crate) is_stored: bool,
    pub(crate) is_strict: bool,
    pub(crate) is_many: bool,
}

/// A room without options.
const MATCH: Kind = Kind {
    service: "Match",
    is_room: true,
    moves: true,
    is_saved: true,
    is_stored: false,
    is_strict: false,
    is_many: false,
};

/// All services that clients enter.
pub(crate) static KINDS: [Kind; 7] = [
    Kind { service: "Table", moves: false, is_saved: false, ..MATCH },
    MATCH,
    Kind { service: "Topic", is_many: true, ..MATCH },
    Kind { service: "Farm", is_stored: true, ..MATCH },
    Kind { service: "Guild", is_stored: true, ..MATCH },
    Kind { service: "Vault", is_stored: true, is_strict: true, ..MATCH },
    Kind { service: "Feed", is_room: false, moves: false, is_saved: false, ..MATCH },
];

/// A room, or the feed of a user.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RoomId {
    pub(crate) kind: &'static Kind,
    pub(crate) key: u8,
}

impl RoomId {
    pub(crate) fn parse(service: &str, key: &str) -> Option<Self> {
        Some(Self { kind: KINDS.iter().find(|kind| kind.service == service)?, key: key.parse().ok()? })
    }
}

impl fmt::Debug for RoomId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.kind.service, self.key)
    }
}

/// Payload of `join`.
#[derive(Serialize, Deserialize)]
pub(crate) struct Join {
    pub(crate) key: String,
    pub(crate) seats: usize,
}

/// Payload of `add`.
#[derive(Serialize, Deserialize)]
pub(crate) struct Add {
    pub(crate) key: String,
    /// Number of the call, unique in a run.
    pub(crate) call: u64,
    /// Time that the handler takes.
    pub(crate) delay: Duration,
    /// Whether the call ends the room.
    pub(crate) ends: bool,
}

/// Payload of `peek`, which returns its caller's synchronized value.
#[derive(Serialize, Deserialize)]
pub(crate) struct Peek {
    pub(crate) key: String,
}

/// What has caused a [`Snapshot`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Cause {
    Entered,
    Call(u64),
    Timer,
}

/// The state of a room. A session gets it when it enters, and after each change.
#[derive(Debug, Clone, Serialize, Deserialize, Event)]
#[event("onSnapshot")]
pub(crate) struct Snapshot {
    pub(crate) service: String,
    pub(crate) key: String,
    pub(crate) cause: Cause,
    /// Random name from the creation of the room, which it keeps when it is moved or stored.
    pub(crate) life: String,
    pub(crate) count: u64,
    /// Number of scheduled calls that have run.
    pub(crate) rounds: u64,
    pub(crate) token: String,
    pub(crate) players: Vec<String>,
    /// Whether the values that JSON cannot express are still what they were.
    pub(crate) is_intact: bool,
}

/// Payload of `Work.mail`, which its caller gets back as a push to the user.
#[derive(Serialize, Deserialize, Event)]
#[event("onMail")]
pub(crate) struct Mail {
    /// Unique in a run.
    pub(crate) mail: u64,
}

/// The response to `add`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Receipt {
    pub(crate) snapshot: Snapshot,
    pub(crate) uid: Option<String>,
}

/// The response to `Account.show`. Only equal nodes have the route, since claims are on the gate and a pure
/// gate has no services.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Account {
    pub(crate) uid: Option<String>,
    /// The claim `sub` of the session's token.
    pub(crate) subject: Option<String>,
}

fn uid_of(session: &Session) -> Option<String> {
    session.uid().map(|uid| uid.to_string())
}

fn new_life() -> String {
    format!("life-{:08x}", fastrand::u32(..))
}

/// The life of a stored room, found without knowledge of the format. A finished room has none.
pub(crate) fn life_in(stored: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(stored);
    text.split('"').find(|word| word.starts_with("life-")).map(str::to_owned)
}

/// What all nodes share outside of the cluster.
pub(crate) struct Surroundings {
    pub(crate) store: Store,
    pub(crate) load: probed::Load,
    bans: chat::Bans,
    pub(crate) plain: Option<Arc<Cast>>,
}

impl Surroundings {
    pub(crate) fn new(plan: &Plan, store: Store) -> Self {
        Self {
            store,
            load: probed::Load::default(),
            bans: chat::Bans::default(),
            plain: plan.plain_setup().map(Cast::new),
        }
    }
}

/// The application of the node with this index.
pub(crate) fn app(plan: &Plan, node: usize, Surroundings { store, load, bans, plain }: &Surroundings) -> App {
    let role = plan.nodes[node];
    let store = &store.of(node);
    let auth = tokens::auth();
    let validate = move |session: Session, handshake: HandshakeRequest| {
        let auth = auth.clone();
        async move {
            if handshake.user[turnstile::COMMUTER] == true {
                turnstile::join(&session);
            }
            let is_guest = handshake.user["is_guest"] == true;
            if is_guest { Ok(Admitted::new()) } else { auth.admit(&session, &handshake).await }
        }
    };

    let mut app = App::new().balance(plan.is_balanced).validate(validate).configure(|gate| {
        // Every in-process node counts as a gate, so with this a backend would be offered sessions.
        gate.resume = if role.is_gate { Some(Resume::default().grace(GRACE)) } else { None };
        gate.drain_window = plan.drain_window;
        if plan.trouble.is_some() {
            // A witness opens a room each second.
            gate.rooms_per_minute_max = 100;
        }
    });
    app = match plan.logins {
        LoginRule::Any => app,
        LoginRule::NewestWins => app.logins(Logins::newest_wins()),
        LoginRule::Strict => app.logins(Logins::newest_wins().strict()),
    };

    if role.is_backend {
        app = rooms::add_to(staging::add_to(app), plan)
            .service(feed::Feed)
            .service(feed::Work)
            .room_store(store.clone());
        app = app.rooms::<parlor::Parlor>().rooms::<track::Track>();
        app = chat::add_to(desk::add_to(app), plan, store, bans);
    }
    if role.is_backend && plan.has_queue {
        app = arena::add_to(app, plan);
    }
    if role.is_backend && plan.has_bouts {
        app = bout::add_to(app);
    }

    if plan.trouble.is_some() {
        app = if role.is_backend { probed::add_to(app, load) } else { app }.layer(MeterLayer::new(role.name));
    }
    if let Some(plain) = plain {
        app = plain.add_to(app, role.is_backend);
    }
    if plan.has_kiosk {
        app = turnstile::add_to(app, role.is_backend);
    }
    if role.is_gate && plan.has_kiosk {
        app = Sse::new("/events").add_to(app);
    }

    if role.is_gate && role.is_backend {
        app = app.route("Account.show", |session: Session| async move {
            let subject =
                session.get::<Claims>().and_then(|claims| Some(claims.get("sub")?.as_str()?.to_owned()));
            Ok(Account { uid: uid_of(&session), subject })
        });
    }
    app
}
