//! The grid's rows: what an application does with a session. Each runs several times in a cell.

use std::collections::BTreeSet;
use std::future::ready;
use std::rc::Rc;

use dunlin::internal::reach::{Push, Reach, Recipients};
use dunlin::{CallOptions, Claims, Event as _, Groups, Node, Result, Session};
use dunlin_channels::Channels;
use futures_util::future::{LocalBoxFuture, join_all};
use serde_json::json;
use tokio::task::spawn_local;

use super::client::GridClient;
use super::history::Event;
use super::services::Action::{
    Doze, Grant, Identify, IdentifyOnGate, IdentifyOnServer, LogIn, LogOut, Reveal,
};
use super::services::{Action, Number, uid};
use super::zones::{self, Way};

/// What a client joins at the start, and again after each notice.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Joins {
    Nothing,
    /// Its groups, on the node that runs this service.
    Groups(&'static str),
    Room,
    /// A room, which a handler on its server enters for it.
    Seat,
    /// A room, whose synchronized part stands in for the pushes.
    Part,
    Channel,
}

#[derive(Clone, Copy)]
pub(super) enum Work {
    /// The client makes these calls, without waiting for a response in between.
    Calls(&'static [(&'static str, Action)]),
    /// Changes the session's state in the numbered round.
    Change(fn(&Rc<GridClient>, u64)),
    /// The client's server sends a numbered push, after the previous one.
    Push(Sender),
    /// The client changes rooms, after its previous trip.
    Trip(Way),
}

type Sender = for<'a> fn(&'a GridClient, &'a Node, u64) -> Sending<'a>;

/// Resolves to whether the push was accepted.
type Sending<'a> = LocalBoxFuture<'a, Result<bool>>;

pub(super) struct Operation {
    pub(super) name: &'static str,
    pub(super) joins: Joins,
    pub(super) work: Work,
}

const fn calls(name: &'static str, calls: &'static [(&'static str, Action)]) -> Operation {
    Operation { name, joins: Joins::Nothing, work: Work::Calls(calls) }
}

/// Same as [`calls`], for a client that has a room.
const fn grants(name: &'static str, calls: &'static [(&'static str, Action)]) -> Operation {
    Operation { name, joins: Joins::Room, work: Work::Calls(calls) }
}

const fn change(name: &'static str, change: fn(&Rc<GridClient>, u64)) -> Operation {
    Operation { name, joins: Joins::Nothing, work: Work::Change(change) }
}

const fn push(name: &'static str, joins: Joins, send: Sender) -> Operation {
    Operation { name, joins, work: Work::Push(send) }
}

const fn trip(name: &'static str, way: Way) -> Operation {
    Operation { name, joins: Joins::Nothing, work: Work::Trip(way) }
}

pub(super) static OPERATIONS: &[Operation] = &[
    calls("call by key", &[("Keyed", Identify), ("Here", LogIn), ("Keyed", Identify)]),
    calls("login on the gate", &[("There", Identify), ("Here", LogIn), ("There", Identify)]),
    calls("login on the server", &[("There", LogIn), ("There", Identify), ("Here", Identify)]),
    calls("logout on the server", &[("Here", Identify), ("There", LogIn), ("There", LogOut)]),
    calls("login behind a waiting call", &[("There", Doze), ("There", Identify), ("Here", LogIn)]),
    Operation { joins: Joins::Room, ..change("login behind an acknowledgment", switch_behind_ack) },
    change("renewal", |client, round| {
        let connection = client.connection.clone();
        let renewal = json!({ "user": { "client": client.index, "round": round } });
        spawn_local(async move { connection.request_raw("$login.refresh", renewal.to_string()).await });
    }),
    change("crossing logins", |client, round| {
        let (Some(gate), Some(copy)) = (client.on_gate(), client.on_server()) else { return };
        copy.unbind();
        gate.set(Claims::from(serde_json::Map::from_iter([("round".to_owned(), round.into())])));
        let next = uid(client.index, round);
        spawn_local(async move { gate.bind(next).await });
    }),
    change("value on the gate", |client, round| write(client, client.on_gate(), Some(round))),
    change("value on the server", |client, round| write(client, client.on_server(), Some(round))),
    change("crossing values", |client, round| {
        write(client, client.on_server(), Some(2 * round));
        write(client, client.on_gate(), if round % 2 == 0 { Some(2 * round + 1) } else { None });
    }),
    // These senders count every push as accepted, because the client must be notified of each loss.
    push("push", Joins::Nothing, |client, _, number| {
        if let Some(session) = client.on_server() {
            session.push(&Number(number)).ok();
        }
        Box::pin(ready(Ok(true)))
    }),
    push("group", Joins::Groups("There"), |client, server, number| {
        Box::pin(async move {
            server.extract::<Groups>()?.group(&client.groups()[0]).local().broadcast(&Number(number))?;
            Ok(true)
        })
    }),
    push("group on all nodes", Joins::Groups("Here"), broadcast),
    push("server's group on all nodes", Joins::Groups("There"), broadcast),
    push("two groups on all nodes", Joins::Groups("Here"), |client, server, number| {
        let push = push_to(Recipients::Groups(client.groups().into()), number);
        Box::pin(async move { server.extract::<Reach>()?.push(&push).await.map(|_| true) })
    }),
    push("user", Joins::Nothing, |client, server, number| {
        let users = server.users();
        let uid = uid(client.index, 0);
        Box::pin(async move { Ok(users.push(&uid, &Number(number)).await?.queued > 0) })
    }),
    push("room", Joins::Room, say),
    push("part", Joins::Part, say),
    push("channel", Joins::Channel, |client, server, number| {
        let name = client.channel();
        let item = Number(number);
        Box::pin(async move { server.extract::<Channels>()?.publish(&name, &item).await.map(|_| true) })
    }),
    calls("call as the session", &[("There", IdentifyOnGate), ("Here", LogIn), ("Here", IdentifyOnServer)]),
    push("room entered by a handler", Joins::Seat, say),
    trip("answer while a handler seats it", Way::Seated),
    trip("leave, then enter", Way::LeavingFirst),
    change("recheck", |client, _| {
        let users = client.server().1.users();
        let uid = uid(client.index, 0);
        client.history.record(Event::Rechecking);
        spawn_local(async move { users.recheck(&uid).await.expect("the node is running") });
    }),
    grants("grants on the server", &[("There", Reveal), ("Here", LogIn), ("There", Grant)]),
    grants("grants on the gate", &[("There", Reveal), ("There", LogIn), ("Here", Grant)]),
    trip("switch without waiting", Way::Switching),
];

impl Operation {
    /// Returns the servers of its clients, given those of the cell.
    pub(super) fn servers<'a>(&self, all: &'a [&'static str]) -> &'a [&'static str] {
        match self.work {
            // A trip is expensive, and its zones are on all nodes anyway.
            Work::Trip(_) => std::slice::from_ref(&all[fastrand::usize(..all.len())]),
            Work::Calls(_) | Work::Change(_) | Work::Push(_) => all,
        }
    }
}

impl Work {
    pub(super) async fn perform(self, client: &Rc<GridClient>, round: u64) {
        match self {
            Self::Calls(calls) => {
                join_all(calls.iter().map(|(service, action)| client.call(service, *action))).await;
            }
            Self::Change(change) => change(client, round),
            Self::Trip(way) => zones::travel(client, way, round).await,
            Self::Push(push) => {
                let _previous = client.sending.lock().await;
                let (_, server) = client.server();
                client.history.record(Event::Sent(round));
                if !push(client, &server, round).await.unwrap_or(false) {
                    client.history.record(Event::Failed(round));
                }
            }
        }
    }
}

/// Sets or removes a shared value on one copy, if that exists.
fn write(client: &GridClient, session: Option<Session>, value: Option<u64>) {
    let Some(session) = session else { return };
    if let Some(old) = session.shared("role") {
        client.history.record(Event::Overwritten { old, call: None });
    }
    match value {
        Some(value) => session.share("role", &value).expect("the session is open"),
        None => _ = session.unshare("role"),
    }
}

fn push_to(to: Recipients, number: u64) -> Push {
    Push::raw(Number::ROUTE.to_owned(), number.to_string().into(), to, BTreeSet::new())
}

/// Logs in or out behind an acknowledgment, the only forwarded call that a move doesn't wait for.
fn switch_behind_ack(client: &Rc<GridClient>, round: u64) {
    let client = client.clone();
    spawn_local(async move {
        client.connection.notify("Pond.$ack", &json!({})).await.ok();
        client.call("Here", if round.is_multiple_of(2) { LogIn } else { LogOut }).await;
        // The logout has ended the seat, and only a member's acknowledgment is forwarded.
        client.connection.request::<_, String>("Pond.join", &client.room).await.ok();
    });
}

fn broadcast<'a>(client: &'a GridClient, server: &'a Node, number: u64) -> Sending<'a> {
    let [group, _] = client.groups();
    Box::pin(async move { Ok(server.groups().group(&group).broadcast(&Number(number)).map(|()| true)?) })
}

fn say<'a>(client: &'a GridClient, server: &'a Node, number: u64) -> Sending<'a> {
    let options = CallOptions::default().key(client.room.as_str());
    Box::pin(async move { server.cluster().call_with("Pond.say", &number, &options).await.map(|()| true) })
}
