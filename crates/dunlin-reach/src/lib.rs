//! Reaches clients on all gates of a cluster: by session, by user, or by group.
//!
//! ```
//! use dunlin::{App, Event, Groups, Msg, Session};
//! use dunlin_reach::{Clients, reachable};
//!
//! #[derive(serde::Serialize, Event)]
//! #[event("onNews")]
//! struct News(String);
//!
//! let app = reachable(App::new())
//!     .route("News.follow", |session: Session, groups: Groups| async move { Ok(groups.group("news").add(&session)?) })
//!     .route("News.post", |clients: Clients, Msg(text): Msg<String>| async move { clients.broadcast("news", &News(text)) });
//! # drop(app);
//! ```
//!
//! - `clients.rs`: [`Clients`], which fans a request out to all nodes, including this one, and merges their
//!   responses.
//! - `push.rs`, `change.rs`, `list.rs`: the requests, which each node executes for its own clients.
//! - `local.rs`: this node's clients. `base64.rs`: non-JSON payloads.
//! - [`lenient`]: parses JSON from web applications and server API callers.
//!
//! A group name refers to the group with that name on every node, including groups created by services. Users
//! are located through the login directory ([`App::logins`]) if there is one, and otherwise by querying all
//! nodes.
//!
//! Invariants: an event reaches each session once, even while it moves to another gate, unless
//! [`dunlin::Group::add`] has added it on several nodes; the result names any node that does not respond
//! within [`ANSWER_TIMEOUT`] or doesn't serve the request.

mod base64;
mod change;
mod clients;
pub mod lenient;
mod list;
mod local;
mod push;

use std::time::Duration;

use dunlin::service::RouteOptions;
use dunlin::{App, Error, Raw, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use self::base64::Base64;
pub use self::change::{Attributes, AttributesSet, Client, Kick, Membership};
use self::change::{Change, Memberships};
pub use self::clients::{Clients, Reached};
pub use self::list::{
    GroupCounts, GroupList, GroupMembers, ListedSession, Online, SessionFilter, SessionList,
};
use self::local::{LocalClients, Sessions};
use self::push::NumberedPush;
pub use self::push::{Push, Recipients, payload};

/// Timeout for other nodes' responses.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// A request that each node executes for its own clients.
trait Request: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The internal route on which other nodes receive it.
    const ROUTE: &'static str;

    /// Whether a gate that doesn't serve these requests makes the result incomplete. Such a gate has no
    /// groups that they could reach.
    const IS_FOR_GATES: bool = true;

    /// One node's result, or the merged results of several.
    type Answer: Serialize + DeserializeOwned + Send;

    /// Executes the request on this node.
    fn run(&self, local: &LocalClients) -> Self::Answer;

    /// Returns the request to send instead to a node that may have missed this one.
    fn notice(&self) -> Option<Self> {
        None
    }

    /// Merges in another node's result.
    fn add(&self, sum: &mut Self::Answer, other: Self::Answer);
}

/// Makes an application's clients reachable from all nodes, and provides the [`Clients`] argument. Call it on
/// every gate whose clients should be reachable. Calling it again has no effect.
#[must_use]
pub fn reachable(app: App) -> App {
    if app.has_route(NumberedPush::ROUTE) {
        return app;
    }
    let sessions = Sessions::new();
    let opened = sessions.clone();
    let moved = sessions.clone();
    let closed = sessions.clone();
    let app = app
        .state(sessions)
        .on_opened(move |session| opened.add(session))
        .on_moved(move |session, _| moved.add(session))
        .on_closed(move |session, _| closed.remove(session));
    let app = answering::<Change>(answering::<Kick>(answering::<NumberedPush>(app)));
    let app = answering::<GroupMembers>(answering::<GroupCounts>(answering::<Online>(app)));
    let app = answering::<GroupList>(answering::<Attributes>(app));
    answering::<Memberships>(answering::<SessionList>(app))
}

/// Registers the route that serves a request from other nodes.
fn answering<R: Request>(app: App) -> App {
    let answer = |local: LocalClients, Raw(body): Raw| async move {
        let request: R =
            serde_json::from_slice(&body).map_err(|error| Error::bad_request(error.to_string()))?;
        Ok(Raw(encode(&request.run(&local))?.into()))
    };
    app.route_with(R::ROUTE, RouteOptions::default().internal(), answer)
}

fn encode(value: &impl Serialize) -> Result<Vec<u8>> {
    serde_json::to_vec(value).map_err(|error| Error::internal("internal error").with_cause(error))
}
