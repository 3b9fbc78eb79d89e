//! Runs `static onAuth` and `static ratingOf` outside the room, on the room threads. Each concurrent call has
//! its own `Script`.

use std::sync::Arc;

use dunlin::bytes::Bytes;
use dunlin::service::{Call, Extract, RoomRequest};
use dunlin::{Error, Result, Session};
use dunlin_net::LogLimit;
use dunlin_wire::parse_json;
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::calls::Calls;
use crate::embedder::is_server;
use crate::handler::Handler;
use crate::limits::{AUTH_CALLS_MAX, AUTH_IDLE_MAX};
use crate::payload::{check, payload};
use crate::program::Program;
use crate::room::Service;
use crate::script::Script;

pub(crate) struct Auth {
    service: Arc<Service>,
    permits: Semaphore,
    idle: Mutex<Vec<(Arc<Program>, Script)>>,
    rejection_hints: LogLimit<60>,
}

/// A result of `onAuth` other than `false`.
#[derive(Deserialize)]
struct Verdict {
    /// The packed result, for `onJoin`.
    auth: String,
    /// The result as source text, if it is falsy or an empty array.
    falsy: Option<String>,
    /// The result of `ratingOf`, for a queue.
    #[serde(default)]
    rating: f64,
}

/// What the hooks need from a client's call.
pub(crate) struct Caller {
    session: Session,
    payload: Bytes,
    runtime: Option<Handle>,
}

impl Caller {
    fn of(call: &Call) -> Self {
        Self {
            session: call.session().clone(),
            payload: payload(call),
            runtime: call.room_runtime().cloned(),
        }
    }
}

impl Extract for Caller {
    fn extract(call: &mut Call) -> Result<Self> {
        check(call)?;
        Ok(Self::of(call))
    }
}

impl Auth {
    pub(crate) fn new(service: Arc<Service>) -> Self {
        Self {
            service,
            permits: Semaphore::new(AUTH_CALLS_MAX),
            idle: Mutex::default(),
            rejection_hints: LogLimit::default(),
        }
    }

    /// Resolves to the `auth` of [`Handler::Join`]. The call's own timeout bounds the wait.
    pub(crate) fn admit<S: Send + 'static>(
        self: Arc<Self>,
        request: &RoomRequest<S>,
    ) -> impl Future<Output = Result<String>> + use<S> {
        let route = request.call().route().to_owned();
        self.admit_as(request.call(), route)
    }

    /// Same as [`admit`](Self::admit), as if the call had gone to this route of the class.
    pub(crate) fn admit_as(
        self: Arc<Self>,
        call: &Call,
        route: String,
    ) -> impl Future<Output = Result<String>> + use<> {
        let caller = Caller::of(call);
        async move {
            if !self.service.class.has_auth || is_server(&caller.session) {
                return Ok(String::new());
            }
            Ok(self.decide(caller, route).await?.auth)
        }
    }

    /// Admits a player to one of the class's queues, and returns the player's rating.
    pub(crate) async fn rate(self: Arc<Self>, caller: Caller, mode: &str) -> Result<f64> {
        let class = &self.service.class;
        if !class.has_auth && !class.has_rating {
            return Ok(0.0);
        }

        let route = format!("{}.queue.{mode}", class.name);
        Ok(self.decide(caller, route).await?.rating)
    }

    async fn decide(self: Arc<Self>, caller: Caller, route: String) -> Result<Verdict> {
        let Caller { session, payload, runtime } = caller;

        // Dropping the set cancels the task.
        let mut task = JoinSet::new();
        task.spawn_on(self.clone().run(session, route, payload), &runtime.unwrap_or_else(Handle::current));
        let joined = task.join_next().await.expect("the set has a task");
        let verdict = joined.map_err(|_| Error::unavailable("the node is stopping"))??;
        self.judge(verdict)
    }

    async fn run(self: Arc<Self>, session: Session, route: String, payload: Bytes) -> Result<Verdict> {
        let _permit = self.permits.acquire().await;
        let program = self.service.program();
        let idle = self.idle.lock().pop();
        let mut script = match idle {
            Some((started_with, script)) if Arc::ptr_eq(&started_with, &program) => script,
            _ => self.start(&program, &session).await?,
        };

        let result = script.run(Handler::Auth { session: &session, route: &route }, &payload).await;
        script.forget(&session);

        let mut idle = self.idle.lock();
        if script.is_reusable() && idle.len() < AUTH_IDLE_MAX {
            idle.push((program, script));
        }
        parse_json(result?.as_bytes()).map_err(|error| Error::internal("internal error").with_cause(error))
    }

    async fn start(&self, program: &Program, session: &Session) -> Result<Script> {
        let script = program.start(&self.service.http).await?;
        if !self.service.is_on_node() {
            script.embedder().attach_calls(&Calls::outside_rooms(session.extract()?));
        }
        Ok(script)
    }

    fn judge(&self, verdict: Verdict) -> Result<Verdict> {
        let Some(result) = &verdict.falsy else { return Ok(verdict) };
        let service = &*self.service.class.name;

        if let Some(left_out) = self.rejection_hints.admit() {
            let hint = "return a truthy value to admit a client, or `false` to reject it without this line";
            tracing::warn!(service, %result, hint, left_out, "`onAuth` rejected with an empty result");
        }
        Err(Error::forbidden("not allowed to join"))
    }
}
