//! Splits a batch into waves of commands that run concurrently. Pure.
//!
//! Pushes share a wave only if that cannot reorder them for any client. Events for users or sessions take
//! different paths, such as the login directory, so their recipients must be distinct within a wave. Group
//! events are sent to all nodes in order, unless an ID routes them through another node first. Items in
//! different channels are unordered, so they form waves of their own. A wave of publishes may repeat a
//! channel, because the runner publishes each channel's items in order.

use std::collections::HashSet;

use dunlin::internal::reach::Recipients;

use crate::server::command::Command;

/// Maximum commands per wave. Each one calls every other node, and links reject calls when thousands are
/// pending.
const WAVE_LEN_MAX: usize = 100;

/// The kind of recipient shared by all commands in a wave.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Users,
    Sessions,
    Groups,
    All,
    Passes,
    Publishes,
}

/// Groups the commands into waves, preserving their order.
pub(crate) fn waves(commands: Vec<Command>) -> Vec<Vec<Command>> {
    let mut waves: Vec<Vec<Command>> = Vec::new();
    let mut open = None;
    let mut named = HashSet::new();
    for command in commands {
        let (kind, names) = receivers(&command).unzip();
        let names = names.unwrap_or_default();
        let fits = kind.is_some() && kind == open && !names.iter().any(|name| named.contains(name));

        match waves.last_mut() {
            Some(wave) if fits && wave.len() < WAVE_LEN_MAX => wave.push(command),
            _ => {
                waves.push(vec![command]);
                open = kind;
                named.clear();
            }
        }
        named.extend(names);
    }
    waves
}

/// Whether the wave consists of publishes to one channel each.
pub(crate) fn is_of_publishes(wave: &[Command]) -> bool {
    matches!(wave.first(), Some(Command::Publish(publish)) if publish.channels.is_none())
}

/// Returns a command's kind, and the recipients that must be unique within its wave. `None` if the command
/// runs alone.
fn receivers(command: &Command) -> Option<(Kind, Vec<String>)> {
    let push = match command {
        Command::Push(push) => push,
        // With `channels`, a single command makes as many concurrent calls as a full wave.
        Command::Publish(publish) if publish.channels.is_none() => {
            return Some((Kind::Publishes, Vec::new()));
        }
        Command::Pass(pass) if pass.channels.is_none() => {
            return Some((Kind::Passes, vec![pass.channel.clone()]));
        }
        _ => return None,
    };

    match push.selection().ok()? {
        Recipients::Users(uids) => Some((Kind::Users, uids)),
        Recipients::Session(id) => Some((Kind::Sessions, vec![id.to_string()])),
        _ if push.id.is_some() => None,
        Recipients::Group(_) | Recipients::Groups(_) => Some((Kind::Groups, Vec::new())),
        Recipients::All => Some((Kind::All, Vec::new())),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Returns the wave lengths for pushes with these fields. `null` stands for a different command.
    fn lens(pushes: impl IntoIterator<Item = Value>) -> Vec<usize> {
        let command = |mut push: Value| {
            if push.is_null() {
                return json!({ "kick": { "user": "ann" } });
            }
            push["event"] = json!("e");
            json!({ "push": push })
        };
        let commands =
            pushes.into_iter().map(|push| serde_json::from_str(&command(push).to_string()).unwrap());
        waves(commands.collect()).iter().map(Vec::len).collect()
    }

    #[test]
    fn pushes_for_different_users_or_for_groups_do_not_wait_for_each_other() {
        assert_eq!(lens((0..250).map(|user| json!({ "user": user, "id": user }))), [100, 100, 50]);
        assert_eq!(
            lens([json!({ "group": "a" }), json!({ "groups": ["a", "b"] }), json!({ "group": "a" })]),
            [3]
        );
    }

    #[test]
    fn publishes_share_a_wave_and_a_pass_waits_only_for_its_own_channel() {
        for (method, expected) in [("publish", &[5][..]), ("pass", &[2, 2, 1][..])] {
            let command = |channel| json!({ method: { "channel": channel, "event": "e" } }).to_string();
            let commands =
                ["a:1", "a:2", "a:1", "b:1", "b:1"].map(|name| serde_json::from_str(&command(name)).unwrap());
            assert_eq!(waves(commands.into()).iter().map(Vec::len).collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn push_waits_if_it_could_overtake_another_command() {
        let (ann, bob, pond) =
            (json!({ "user": "ann" }), json!({ "user": "bob" }), json!({ "group": "pond" }));
        assert_eq!(lens([ann.clone(), bob.clone(), json!({ "users": ["eve", "ann"] }), bob.clone()]), [2, 2]);
        assert_eq!(lens([ann.clone(), pond.clone(), bob.clone(), json!({ "session": 7 })]), [1; 4]);
        assert_eq!(lens([ann, Value::Null, Value::Null, bob]), [1; 4]);
        assert_eq!(lens([pond.clone(), json!({ "group": "pond", "id": 1 }), pond]), [1; 3]);
    }
}
