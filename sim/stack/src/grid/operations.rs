//! The grid's rows: what an application does with a session. Each runs several times in a cell.

use std::collections::BTreeSet;

use dunlin::{CallOptions, Claims, Event as _, Groups, Node, Result, Session};
use dunlin_channels::Channels;
use dunlin_reach::{Clients, Push, Scope};
use futures_util::future::{LocalBoxFuture, join_all};
use serde_json::json;

use super::client::GridClient;
use super::history::Event;
use super::services::Action::{Doze, Identify, LogIn, LogOut};
use super::services::{Action, Number, groups_of, uid};

/// What a client joins at the start, and again after each notice.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Joins {
    Nothing,
    /// Its groups, on the node that runs this service.
    Groups(&'static str),
    Room,
    /// A room, whose synchronized part stands in for the pushes.
    Part,
    Channel,
}

#[derive(Clone, Copy)]
pub(super) enum Work {
    /// The client makes these calls, without waiting for a response in between.
    Calls(&'static [(&'static str, Action)]),
    /// Changes the session's state in the numbered round.
    Change(fn(&GridClient, u64) -> LocalBoxFuture<'_, ()>),
    /// The client's server sends a numbered push, after the previous one. Returns whether it was accepted.
    Push(for<'a> fn(&'a GridClient, &'a Node, u64) -> LocalBoxFuture<'a, Result<bool>>),
}

pub(super) struct Operation {
    pub(super) name: &'static str,
    pub(super) joins: Joins,
    pub(super) work: Work,
}

macro_rules! row {
    ($name:literal, calls $calls:expr) => {
        Operation { name: $name, joins: Joins::Nothing, work: Work::Calls(&$calls) }
    };
    ($name:literal, $joins:expr, $kind:ident |$($argument:pat_param),+| $body:expr) => {
        Operation { name: $name, joins: $joins, work: Work::$kind(|$($argument),+| Box::pin(async move { $body })) }
    };
}

pub(super) static OPERATIONS: &[Operation] = &[
    row!("call by key", calls [("Keyed", Identify), ("Here", LogIn), ("Keyed", Identify)]),
    row!("login on the gate", calls [("There", Identify), ("Here", LogIn), ("There", Identify)]),
    row!("login on the server", calls [("There", LogIn), ("There", Identify), ("Here", Identify)]),
    row!("logout on the server", calls [("Here", Identify), ("There", LogIn), ("There", LogOut)]),
    row!("login behind a waiting call", calls [("There", Doze), ("There", Identify), ("Here", LogIn)]),
    // An acknowledgment is the only call to another node that later calls don't wait for.
    row!(
        "login or logout behind an acknowledgment",
        Joins::Room,
        Change | client,
        round | {
            client.connection.notify("Pond.$ack", &json!({})).await.ok();
            client.call("Here", if round % 2 == 0 { LogIn } else { LogOut }).await;
        }
    ),
    row!(
        "renewal",
        Joins::Nothing,
        Change | client,
        round | {
            let renewal = json!({ "sys": {}, "user": { "round": round } });
            client.connection.request_raw("$login.refresh", renewal.to_string()).await.ok();
        }
    ),
    row!(
        "crossing logins",
        Joins::Nothing,
        Change | client,
        round | {
            let (Some(gate), Some(copy)) = (client.on_gate(), client.on_server()) else { return };
            copy.unbind();
            gate.set(Claims::from(serde_json::Map::from_iter([("round".to_owned(), round.into())])));
            gate.bind(uid(client.index, round)).await.ok();
        }
    ),
    row!(
        "value on the gate",
        Joins::Nothing,
        Change | client,
        round | {
            write(client, client.on_gate(), Some(format!("gate {round}")));
        }
    ),
    row!(
        "value on the server",
        Joins::Nothing,
        Change | client,
        round | {
            write(client, client.on_server(), Some(format!("server {round}")));
        }
    ),
    row!(
        "crossing values",
        Joins::Nothing,
        Change | client,
        round | {
            write(client, client.on_server(), Some(format!("server {round}")));
            write(client, client.on_gate(), (round % 2 == 0).then(|| format!("gate {round}")));
        }
    ),
    // These senders count every push as accepted, because the client must be notified of each loss.
    row!(
        "push",
        Joins::Nothing,
        Push | client,
        _,
        number | {
            client.on_server().and_then(|session| session.push(&Number(number)).ok());
            Ok(true)
        }
    ),
    row!(
        "group",
        Joins::Groups("There"),
        Push | client,
        server,
        number | {
            server.extract::<Groups>()?.group(&groups_of(client.index)[0]).broadcast(&Number(number))?;
            Ok(true)
        }
    ),
    row!(
        "group on all nodes",
        Joins::Groups("Here"),
        Push | client,
        server,
        number | {
            server
                .extract::<Clients>()?
                .broadcast(&groups_of(client.index)[0], &Number(number))
                .map(|()| true)
        }
    ),
    row!(
        "server's group on all nodes",
        Joins::Groups("There"),
        Push | client,
        server,
        number | {
            server
                .extract::<Clients>()?
                .broadcast(&groups_of(client.index)[0], &Number(number))
                .map(|()| true)
        }
    ),
    row!(
        "two groups on all nodes",
        Joins::Groups("Here"),
        Push | client,
        server,
        number | {
            let push = push_to(Scope::Groups(groups_of(client.index).into()), number);
            server.extract::<Clients>()?.push_to_scope(&push).await.map(|_| true)
        }
    ),
    row!(
        "user",
        Joins::Nothing,
        Push | client,
        server,
        number | { Ok(server.users().push(&uid(client.index, 0), &Number(number)).await?.queued > 0) }
    ),
    row!("room", Joins::Room, Push | client, server, number | say(client, server, number).await),
    row!("part", Joins::Part, Push | client, server, number | say(client, server, number).await),
    row!(
        "channel",
        Joins::Channel,
        Push | client,
        server,
        number | {
            server.extract::<Channels>()?.publish(&client.channel(), &Number(number)).await.map(|_| true)
        }
    ),
];

impl Work {
    pub(super) async fn perform(self, client: &GridClient, round: u64) {
        match self {
            Self::Calls(calls) => {
                join_all(calls.iter().map(|(service, action)| client.call(service, *action))).await;
            }
            Self::Change(change) => change(client, round).await,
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
fn write(client: &GridClient, session: Option<Session>, value: Option<String>) {
    let Some(session) = session else { return };
    if let Some(old) = session.shared("role") {
        client.history.record(Event::Overwritten(old));
    }
    match value {
        Some(value) => session.share("role", &value).expect("the session is open"),
        None => _ = session.unshare("role"),
    }
}

fn push_to(to: Scope, number: u64) -> Push<Scope> {
    let body = serde_json::value::to_raw_value(&number).expect("a number is valid JSON");
    Push { event: Number::ROUTE.to_owned(), body, body_base64: None, to, except: BTreeSet::new() }
}

async fn say(client: &GridClient, server: &Node, number: u64) -> Result<bool> {
    let options = CallOptions::default().key(client.room.as_str());
    server.cluster().call_with("Pond.say", &number, &options).await.map(|()| true)
}
