//! The API's methods, and parsed requests.

use std::slice;

use dunlin::{Error, Result};
use schemars::JsonSchema;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize};

use crate::lenient;
use crate::server::parameters::{
    Attributes, Call, Erase, Groups, History, Kick, Members, Membership, Online, Position, Publish, Push,
    Recheck, Rooms, Sessions, limited,
};

/// Maximum number of users, sessions, commands or list items per request.
pub(crate) const ITEMS_MAX: usize = 1_000;
/// How many channels count as one command toward a key's rate limit.
const CHANNELS_PER_COUNT: usize = 100;

/// One command.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Command {
    Push(Push),
    Kick(Kick),
    Join(Membership),
    Leave(Membership),
    Online(Online),
    Members(Members),
    Sessions(Sessions),
    Call(Call),
    Set(Attributes),
    Groups(Groups),
    Publish(Publish),
    History(History),
    Position(Position),
    Pass(Publish),
    Erase(Erase),
    Recheck(Recheck),
    Rooms(Rooms),
}

/// A command as typed languages serialize it: one field per method, all but one of them missing or `null`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CommandFields {
    push: Option<Object<Push>>,
    kick: Option<Object<Kick>>,
    join: Option<Object<Membership>>,
    leave: Option<Object<Membership>>,
    online: Option<Object<Online>>,
    members: Option<Object<Members>>,
    sessions: Option<Object<Sessions>>,
    call: Option<Object<Call>>,
    set: Option<Object<Attributes>>,
    groups: Option<Object<Groups>>,
    publish: Option<Object<Publish>>,
    history: Option<Object<History>>,
    position: Option<Object<Position>>,
    pass: Option<Object<Publish>>,
    erase: Option<Object<Erase>>,
    recheck: Option<Object<Recheck>>,
    rooms: Option<Object<Rooms>>,
}

/// The parameters of a command in a batch.
#[derive(Deserialize)]
#[serde(bound = "T: Deserialize<'de>")]
struct Object<T>(#[serde(deserialize_with = "lenient::object")] T);

/// Several commands.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Batch {
    /// Up to 1,000 commands. Each is an object whose only field is the method's name.
    #[serde(deserialize_with = "lenient::list")]
    #[schemars(length(max = 1000))]
    commands: Vec<Command>,
}

/// The work that one request asks for.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "there is one for each request, and most are single commands")]
pub(crate) enum Task {
    One(Command),
    Batch(Vec<Command>),
}

impl Task {
    /// Parses the request body for a method.
    pub(crate) fn parse(method: &str, body: &[u8]) -> Result<Self> {
        let command = match method {
            "push" => Command::Push(read(body)?),
            "kick" => Command::Kick(read(body)?),
            "recheck" => Command::Recheck(read(body)?),
            "join" => Command::Join(read(body)?),
            "leave" => Command::Leave(read(body)?),
            "set" => Command::Set(read(body)?),
            "online" => Command::Online(read(body)?),
            "members" => Command::Members(read(body)?),
            "groups" => Command::Groups(read(body)?),
            "sessions" => Command::Sessions(read(body)?),
            "rooms" => Command::Rooms(read(body)?),
            "call" => Command::Call(read(body)?),
            "publish" => Command::Publish(read(body)?),
            "history" => Command::History(read(body)?),
            "position" => Command::Position(read(body)?),
            "pass" => Command::Pass(read(body)?),
            "erase" => Command::Erase(read(body)?),
            "batch" => return Ok(Self::Batch(limited("commands", read::<Batch>(body)?.commands)?)),
            _ => return Err(Error::not_found("unknown method; see /v1/openapi.json")),
        };

        command.checked().map(Self::One).map_err(|fault| Error::bad_request(format!("invalid body: {fault}")))
    }

    pub(crate) fn commands(&self) -> &[Command] {
        match self {
            Self::One(command) => slice::from_ref(command),
            Self::Batch(commands) => commands,
        }
    }

    /// Returns how many commands this counts as toward a key's rate limit.
    pub(crate) fn count(&self) -> usize {
        let channels = self.commands().iter().map(|command| command.channels().unwrap_or_default().len());
        channels.map(|len| len.div_ceil(CHANNELS_PER_COUNT).max(1)).sum()
    }

    /// Returns the ID given in the body.
    pub(crate) fn id(&self) -> Option<&str> {
        match self {
            Self::One(command) => command.id(),
            Self::Batch(_) => None,
        }
    }
}

/// Parses a method's parameters.
fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    lenient::parse(body).map_err(|error| Error::bad_request(format!("invalid body: {error}")))
}

impl Command {
    /// The name of the method.
    pub(crate) const fn method(&self) -> &'static str {
        match self {
            Self::Push(_) => "push",
            Self::Kick(_) => "kick",
            Self::Recheck(_) => "recheck",
            Self::Join(_) => "join",
            Self::Leave(_) => "leave",
            Self::Set(_) => "set",
            Self::Online(_) => "online",
            Self::Members(_) => "members",
            Self::Groups(_) => "groups",
            Self::Sessions(_) => "sessions",
            Self::Rooms(_) => "rooms",
            Self::Call(_) => "call",
            Self::Publish(_) => "publish",
            Self::History(_) => "history",
            Self::Position(_) => "position",
            Self::Pass(_) => "pass",
            Self::Erase(_) => "erase",
        }
    }

    /// Returns the command's channel names, if it affects only channels.
    pub(crate) fn channels(&self) -> Option<&[String]> {
        match self {
            Self::Publish(publish) | Self::Pass(publish) => Some(publish.names()),
            Self::History(History { channel, .. }) | Self::Position(Position { channel }) => {
                Some(slice::from_ref(channel))
            }
            Self::Leave(Membership { channel, .. })
            | Self::Members(Members { channel, .. })
            | Self::Erase(Erase { channel, .. }) => channel.as_ref().map(slice::from_ref),
            _ => None,
        }
    }

    /// Resolves empty recipients. Fails if the command lacks its group or channel, or sets both.
    fn checked(mut self) -> Result<Self, &'static str> {
        match &mut self {
            Self::Push(push) => push.resolve_empty(),
            Self::Kick(kick) => kick.resolve_empty(),
            Self::Join(change) | Self::Leave(change) => change.resolve_empty(),
            Self::Sessions(sessions) => sessions.resolve_empty(),
            Self::Publish(publish) | Self::Pass(publish) => publish.check()?,
            _ => {}
        }

        match &self {
            Self::Join(Membership { channel: Some(_), .. }) => {
                Err("field `channel`: not supported, because only a client can subscribe itself")
            }
            Self::Join(Membership { group, .. }) if group.is_empty() => {
                Err("field `group`: must not be empty")
            }
            Self::Leave(Membership { group, channel, .. })
            | Self::Members(Members { group, channel, .. })
                if group.is_empty() == channel.is_none() =>
            {
                Err("expected either `group` or `channel`")
            }
            Self::Pass(Publish { id: Some(_), .. } | Publish { author: Some(_), .. }) => {
                Err("a passing (ephemeral) event cannot have an `id` or `author`, because it is not stored")
            }
            _ => Ok(self),
        }
    }

    /// Returns the idempotency ID. For `publish`, the channel handles the ID instead.
    pub(crate) fn id(&self) -> Option<&str> {
        match self {
            Self::Push(push) => push.id.as_deref(),
            _ => None,
        }
    }
}

impl<'de> Deserialize<'de> for Command {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let fields: CommandFields = lenient::object(deserializer)?;
        let commands = [
            fields.push.map(|Object(push)| Self::Push(push)),
            fields.kick.map(|Object(kick)| Self::Kick(kick)),
            fields.join.map(|Object(join)| Self::Join(join)),
            fields.leave.map(|Object(leave)| Self::Leave(leave)),
            fields.online.map(|Object(online)| Self::Online(online)),
            fields.members.map(|Object(members)| Self::Members(members)),
            fields.sessions.map(|Object(sessions)| Self::Sessions(sessions)),
            fields.call.map(|Object(call)| Self::Call(call)),
            fields.set.map(|Object(set)| Self::Set(set)),
            fields.groups.map(|Object(groups)| Self::Groups(groups)),
            fields.publish.map(|Object(publish)| Self::Publish(publish)),
            fields.history.map(|Object(history)| Self::History(history)),
            fields.position.map(|Object(position)| Self::Position(position)),
            fields.pass.map(|Object(pass)| Self::Pass(pass)),
            fields.erase.map(|Object(erase)| Self::Erase(erase)),
            fields.recheck.map(|Object(recheck)| Self::Recheck(recheck)),
            fields.rooms.map(|Object(rooms)| Self::Rooms(rooms)),
        ];

        let mut commands = commands.into_iter().flatten();
        match (commands.next(), commands.next()) {
            (Some(command), None) => command.checked().map_err(D::Error::custom),
            _ => Err(D::Error::custom("expected exactly one field that names a method")),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn commands_are_sent_to_other_nodes_without_their_unset_fields() {
        let commands = json!({ "commands": [
            { "push": { "event": "e", "user": 7, "group": "", "groups": null, "all": false, "except": null }, "kick": null },
            { "kick": { "session": 5, "reason": null } },
            { "members": { "group": 1, "after": null, "limit": 0 } },
            { "sessions": [], "publish": null },
            { "leave": { "group": "a", "channel": "", "user": 7 } },
            { "sessions": { "user": "" } },
            { "push": { "event": "e", "user": "" } },
            { "publish": { "channel": "a:b", "channels": [], "event": "e", "author": "" } },
            { "history": { "channel": "a:b", "after": null } },
        ] });
        let task = Task::parse("batch", commands.to_string().as_bytes()).unwrap();
        let sent = json!({ "Batch": [
            { "push": { "event": "e", "body": null, "user": "7" } },
            { "kick": { "session": "5" } },
            { "members": { "group": "1" } },
            { "sessions": {} },
            { "leave": { "group": "a", "user": "7" } },
            { "sessions": { "after": "18446744073709551615" } },
            { "push": { "event": "e", "body": null, "users": [] } },
            { "publish": { "channel": "a:b", "event": "e", "body": null } },
            { "history": { "channel": "a:b" } },
        ] });
        assert_eq!(json!(task), sent);
        assert_eq!(json!(serde_json::from_str::<Task>(&sent.to_string()).unwrap()), sent);
    }
}
