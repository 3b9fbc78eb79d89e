//! The audit log: one line per mutating command, without its payload.

use crate::server::command::Command;
use crate::server::parameters::{Attributes, Kick, Membership, Push};

/// The status logged when the caller closes the connection, as in nginx. The command may still have taken
/// effect.
const ABANDONED: u16 = 499;

/// A running command's audit line. It is written on drop, so canceled commands are logged too.
pub(crate) struct AuditLine<'a> {
    key: &'a str,
    method: &'static str,
    subject: String,
    status: u16,
    count: usize,
    missing: Vec<String>,
}

impl<'a> AuditLine<'a> {
    /// Starts the line for a command sent with the named key. Returns `None` for read-only commands.
    pub(crate) fn begin(key: &'a str, command: &Command) -> Option<Self> {
        let subject = subject(command)?;
        Some(Self {
            key,
            method: command.method(),
            subject,
            status: ABANDONED,
            count: 0,
            missing: Vec::new(),
        })
    }

    /// Writes the line, with the number of sessions or items that the command has reached or changed, and the
    /// nodes that did not respond.
    pub(crate) fn finish(mut self, status: u16, count: usize, missing: Vec<String>) {
        self.status = status;
        self.count = count;
        self.missing = missing;
    }
}

impl Drop for AuditLine<'_> {
    fn drop(&mut self) {
        let Self { key, method, ref subject, status, count, ref missing } = *self;
        let missing = if missing.is_empty() { None } else { Some(missing.join(", ")) };

        // The subject comes last, because long lines are truncated.
        tracing::info!(target: "dunlin::audit", key, method, count, status, missing, subject, "server API");
    }
}

fn subject(command: &Command) -> Option<String> {
    let client = |user: &Option<String>, session: &Option<String>| match (user, session) {
        (Some(user), _) => format!("user {user}"),
        (None, Some(session)) => format!("session {session}"),
        (None, None) => "no client".to_owned(),
    };

    Some(match command {
        Command::Push(Push { all: true, .. }) => "all clients".to_owned(),
        Command::Push(Push { group: Some(group), .. }) => format!("group {group}"),
        Command::Push(Push { groups: Some(groups), .. }) if !groups.is_empty() => {
            format!("{} groups", groups.len())
        }
        Command::Push(Push { users: Some(users), .. }) if !users.is_empty() => {
            format!("{} users", users.len())
        }
        Command::Push(Push { user, session, .. })
        | Command::Kick(Kick { user, session, .. })
        | Command::Set(Attributes { user, session, .. }) => client(user, session),
        Command::Publish(publish) | Command::Pass(publish) => match publish.names() {
            [channel] => format!("channel {channel}"),
            channels => format!("{} channels", channels.len()),
        },
        Command::Recheck(recheck) => client(&recheck.user, &None),
        Command::Erase(erase) => erase.subject(),
        Command::Leave(Membership { channel: Some(channel), user, session, .. }) => {
            format!("{} in channel {channel}", client(user, session))
        }
        Command::Join(change) | Command::Leave(change) => {
            format!("{} in group {}", client(&change.user, &change.session), change.group)
        }
        Command::Call(call) => format!("route {}", call.route),
        Command::Online(_)
        | Command::Members(_)
        | Command::Groups(_)
        | Command::Sessions(_)
        | Command::Rooms(_)
        | Command::History(_)
        | Command::Position(_) => return None,
    })
}
