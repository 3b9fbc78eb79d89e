//! Executes commands on this node and, through it, on all others.

mod channels;
mod once;
mod partial;

use std::sync::Arc;

use dunlin::internal::reach::{Reach, Reached};
use dunlin::service::{AppParts, BoxFuture, Call, Extract, FromApp, Needs};
use dunlin::{CallOptions, Cluster, Error, Result, State, Users};
use dunlin_channels::Channels;
use dunlin_files::chain;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};

use crate::server::audit::AuditLine;
use crate::server::batch::{is_of_publishes, waves};
use crate::server::command::{Command, Task};
use crate::server::idempotency::ResponseCache;
use crate::server::parameters;
use crate::server::responses::{
    Changed, Delivered, Failure, GroupPage, Presence, SessionPage, UserPage, UserRooms,
};

/// The internal route that forwards a command to the node that its ID maps to.
pub(crate) const ROUTE: &str = "$api.run";

/// The response to a request.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct CommandResponse {
    pub(crate) status: u16,
    pub(crate) body: Box<RawValue>,
}

/// The result of a command.
struct Done {
    body: Box<RawValue>,
    /// Number of sessions reached or changed, or of items erased.
    count: usize,
    /// The nodes that did not respond.
    missing: Vec<String>,
    /// How many of the command's `channels` failed.
    failed_channels: usize,
}

/// Executes commands.
#[derive(Debug, Clone)]
pub(crate) struct Runner {
    reach: Reach,
    users: Users,
    channels: Channels,
    cluster: Cluster,
    response_cache: Arc<ResponseCache>,
}

impl Runner {
    /// Runs a task. A task with an ID runs on the node that the ID maps to, which caches the response.
    pub(crate) async fn run(&self, key: &str, id: Option<&str>, task: Task) -> CommandResponse {
        match (id, task) {
            (None, Task::One(command)) => self.carry_out(key, command).await,
            (None, task) => self.run_here(key, task).await,
            (Some(id), task) => Box::pin(self.run_once(key, id, task)).await,
        }
    }

    pub(crate) fn response_cache(&self) -> Arc<ResponseCache> {
        self.response_cache.clone()
    }

    fn run_here<'a>(&'a self, key: &'a str, task: Task) -> BoxFuture<'a, CommandResponse> {
        Box::pin(async move {
            match task {
                Task::One(command) => self.carry_out(key, command).await,
                Task::Batch(commands) => CommandResponse::of_batch(self.run_batch(key, commands).await),
            }
        })
    }

    /// Returns each command's response.
    fn run_batch<'a>(&'a self, key: &'a str, commands: Vec<Command>) -> BoxFuture<'a, Vec<CommandResponse>> {
        Box::pin(async move {
            let mut results = Vec::with_capacity(commands.len());
            for wave in waves(commands) {
                if is_of_publishes(&wave) {
                    results.extend(self.publish_wave(key, wave).await);
                    continue;
                }

                // Each command queues its event on the first poll, which preserves their order.
                results.extend(join_all(wave.into_iter().map(|command| self.result_of(key, command))).await);
            }
            results
        })
    }

    /// Runs one command in a batch.
    async fn result_of(&self, key: &str, command: Command) -> CommandResponse {
        let id = command.id().map(str::to_owned);
        self.run(key, id.as_deref(), Task::One(command)).await
    }

    /// Executes one command, and writes an audit line if it is mutating.
    async fn carry_out(&self, key: &str, command: Command) -> CommandResponse {
        let method = command.method();
        let line = AuditLine::begin(key, &command);
        CommandResponse::of(method, line, self.execute(command).await)
    }

    async fn execute(&self, command: Command) -> Result<Done> {
        match command {
            Command::Push(push) => {
                let Reached { response, missing } = self.reach.push(&push.prepare()?).await?;
                let queued = response.queued;
                let rejected = response.refused;
                let delivered = Delivered { queued, refused: rejected, missing };
                Ok(Done::new(&delivered, queued).with_missing(delivered.missing))
            }
            Command::Kick(kick) => Ok(changed(self.reach.kick(&kick.prepare()?).await?)),
            Command::Recheck(recheck) => {
                let result = self.users.recheck(&recheck.user.unwrap_or_default()).await?;
                Ok(revoked(Reached { response: result.count, missing: result.missing }, result.is_durable))
            }
            Command::Join(change) => Ok(changed(self.reach.change_membership(&change.prepare(true)?).await?)),
            Command::Leave(change) => match &change.channel {
                Some(channel) => self.leave_channel(channel, &change).await,
                None => Ok(changed(self.reach.change_membership(&change.prepare(false)?).await?)),
            },
            Command::Set(set) => self.set(set).await,
            Command::Online(online) => {
                let Reached { response: users, missing } = self.reach.online(&online.prepare()?).await?;
                let presence = Presence { users, missing };
                Ok(Done::new(&presence, 0).with_missing(presence.missing))
            }
            Command::Members(ref members @ parameters::Members { channel: Some(ref channel), .. }) => {
                self.channel_members(channel, members).await
            }
            Command::Members(members) => self.list_members(members).await,
            Command::Groups(groups) => self.list_groups(groups).await,
            Command::Sessions(sessions) => self.list_sessions(sessions).await,
            Command::Rooms(rooms) => self.list_rooms(rooms).await,
            Command::Call(call) => self.call(call).await,
            Command::Publish(publish) => self.publish(publish).await,
            Command::Pass(pass) => self.pass(pass).await,
            Command::Erase(erase) => self.erase(&erase).await,
            Command::History(history) => self.history(history).await,
            Command::Position(position) => self.position(position).await,
        }
    }

    async fn list_members(&self, members: parameters::Members) -> Result<Done> {
        let list = members.prepare()?;
        let Reached { response: users, missing } = self.reach.members(&list).await?;

        let next = if users.len() == list.limit { users.last().cloned() } else { None };
        let page = UserPage { users, next, missing, ..UserPage::default() };
        Ok(Done::new(&page, 0).with_missing(page.missing))
    }

    async fn list_groups(&self, groups: parameters::Groups) -> Result<Done> {
        let list = groups.prepare()?;
        let Reached { response: groups, missing } = self.reach.groups(&list).await?;

        let next = if groups.len() == list.limit { groups.keys().next_back().cloned() } else { None };
        let page = GroupPage { groups, next, missing };
        Ok(Done::new(&page, 0).with_missing(page.missing))
    }

    async fn list_sessions(&self, sessions: parameters::Sessions) -> Result<Done> {
        let list = sessions.prepare()?;
        let Reached { response, missing } = self.reach.sessions(&list).await?;

        let last = if response.len() == list.limit { response.last_key_value() } else { None };
        let next = last.map(|(id, _)| id.to_string());
        let page = SessionPage { sessions: response.into_values().map(Into::into).collect(), next, missing };
        Ok(Done::new(&page, 0).with_missing(page.missing))
    }

    async fn list_rooms(&self, parameters::Rooms { user }: parameters::Rooms) -> Result<Done> {
        let user = user.ok_or_else(|| Error::bad_request("field `user`: must not be empty"))?;
        let rooms = self.users.rooms(&user).await?.into_iter().map(Into::into).collect();
        Ok(Done::new(&UserRooms { rooms }, 0))
    }

    async fn set(&self, set: parameters::Attributes) -> Result<Done> {
        let Reached { response, missing } = self.reach.set_attributes(&set.prepare()?).await?;
        let count = response.changed;
        let too_long = response.too_long;
        if too_long > 0 {
            let all = count + too_long;
            return Err(Error::bad_request(format!(
                "field `attributes`: {too_long} of {all} sessions are unchanged, because their attributes would be over the limit of 16 KiB"
            )));
        }
        Ok(changed(Reached { response: count, missing }))
    }

    async fn call(&self, call: parameters::Call) -> Result<Done> {
        // These are dunlin's internal node-to-node routes.
        if call.route.starts_with('$') {
            return Err(Error::not_found("no node serves this route"));
        }
        let options = call.key.map(|key| CallOptions::default().key(key)).unwrap_or_default();
        let payload = call.body.get().to_owned();
        let response = self.cluster.call_raw(&call.route, payload, &options).await?;
        let text =
            if response.is_empty() { "null".to_owned() } else { String::from_utf8_lossy(&response).into() };
        let body = RawValue::from_string(text)
            .map_err(|error| Error::internal("the route's response is not JSON").with_cause(error))?;
        Ok(Done { body, count: 0, missing: Vec::new(), failed_channels: 0 })
    }
}

impl CommandResponse {
    /// Builds a command's response, and completes its audit line.
    fn of(method: &str, line: Option<AuditLine<'_>>, result: Result<Done>) -> Self {
        let (response, count, missing) = match result {
            Ok(done) => {
                let failure = done.failure();
                (Self::completed(done.body, failure.as_deref()), done.count, done.missing)
            }
            Err(error) => {
                if error.code() == Error::INTERNAL {
                    tracing::error!(method, error = chain(&error), "a server API command failed");
                }
                (Self::failed(&error), 0, Vec::new())
            }
        };
        if let Some(line) = line {
            line.finish(response.status, count, missing);
        }
        response
    }

    /// Builds an error response. Service-defined codes that are not HTTP statuses map to 400.
    pub(crate) fn failed(error: &Error) -> Self {
        let status = match u16::try_from(error.code()) {
            Ok(code) if (400..600).contains(&code) => code,
            _ => 400,
        };
        Self { status, body: raw(&Failure::from(error)) }
    }
}

impl Done {
    fn new(response: &impl Serialize, count: usize) -> Self {
        Self { body: raw(response), count, missing: Vec::new(), failed_channels: 0 }
    }

    fn with_missing(self, missing: Vec<String>) -> Self {
        Self { missing, ..self }
    }
}

fn changed(reached: Reached<usize>) -> Done {
    revoked(reached, true)
}

fn revoked(Reached { response: count, missing }: Reached<usize>, is_durable: bool) -> Done {
    let durable = if is_durable { None } else { Some(false) };
    let response = Changed { count, missing, durable };
    Done::new(&response, count).with_missing(response.missing)
}

fn raw(response: &impl Serialize) -> Box<RawValue> {
    to_raw_value(response).expect("answers are JSON objects with text keys")
}

impl FromApp for Runner {
    fn from_app(app: &AppParts) -> Result<Self> {
        Ok(Self {
            reach: Reach::from_app(app)?,
            users: Users::from_app(app)?,
            channels: Channels::from_app(app)?,
            cluster: Cluster::from_app(app)?,
            response_cache: State::from_app(app)?.0,
        })
    }

    fn app_needs(needs: &mut Needs) {
        State::<ResponseCache>::app_needs(needs);
    }
}

impl Extract for Runner {
    fn extract(call: &mut Call) -> Result<Self> {
        call.session().extract()
    }

    fn needs(needs: &mut Needs) {
        Self::app_needs(needs);
    }
}

#[cfg(test)]
mod tests {
    use super::{Reached, changed};

    #[test]
    fn a_change_keeps_its_missing_nodes_for_the_audit_line() {
        let done = changed(Reached { response: 1, missing: vec!["two".to_owned()] });

        assert_eq!(done.body.get(), r#"{"count":1,"missing":["two"]}"#);
        assert_eq!(done.missing, ["two"]);
    }
}
