//! Pusher channel names and kinds, and how an application maps to dunlin channels, users and routes.

use base16ct::lower::encode_string as hex;
use dunlin::bytes::Bytes;
use dunlin::{Error, Result};
use dunlin_channels::KEY_LEN_MAX;
use ring::digest::{SHA256, digest};

use super::Account;

const NAMESPACE: &str = "pusher";
const PRESENCE_NAMESPACE: &str = "pusher-presence";
/// The name prefix of a user's own channel.
pub(super) const OF_USER: &str = "#server-to-user-";
/// Maximum name length. Server libraries either allow 200 bytes or have no limit.
const NAME_LEN_MAX: usize = 1_024;
/// Marks a key as a hashed name. No server library allows this character in a name.
pub(super) const HASHED: char = '~';

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Public,
    Private,
    Encrypted,
    Presence,
    /// A signed-in user's channel. Other names with `#` are reserved.
    User,
}

/// The [user prefixes](Account::user_prefix) of all applications on this node.
pub(super) struct UserPrefixes(pub(super) Vec<String>);

/// Splits a name into its kind and the part after the prefix.
pub(super) fn split(name: &str) -> (Kind, &str) {
    let prefixes = [
        ("private-encrypted-", Kind::Encrypted),
        ("private-", Kind::Private),
        ("presence-", Kind::Presence),
        ("#", Kind::User),
    ];
    let found = prefixes.into_iter().find_map(|(prefix, kind)| Some((kind, name.strip_prefix(prefix)?)));
    found.unwrap_or((Kind::Public, name))
}

/// Whether new subscribers receive the last event. Also works on keys.
pub(super) fn is_cache(name: &str) -> bool {
    split(name).1.starts_with("cache-")
}

impl Account {
    /// The separator and application name to append to a shared prefix. Empty for the unnamed application.
    fn suffix(&self, separator: &'static str) -> [&str; 2] {
        self.name.as_deref().map_or(["", ""], |name| [separator, name])
    }

    /// The application's plain and presence namespaces.
    pub(super) fn namespaces(&self) -> [String; 2] {
        let [separator, name] = self.suffix("_");
        [NAMESPACE, PRESENCE_NAMESPACE].map(|namespace| [namespace, separator, name].concat())
    }

    /// The application's settings section, for use in messages.
    pub(super) fn section(&self) -> String {
        let [separator, name] = self.suffix("_apps.");
        ["pusher", separator, name].concat()
    }

    pub(super) fn service(&self) -> String {
        let [separator, name] = self.suffix(":");
        ["$pusher", separator, name].concat()
    }

    pub(super) fn route(&self, method: &str) -> String {
        let [separator, name] = self.suffix(":");
        ["$pusher", separator, name, ".", method].concat()
    }

    /// Same as [`route`](Self::route), but doesn't allocate for frequent methods.
    pub(super) fn cached_route(&self, method: &str) -> Bytes {
        let cached = self.hot_routes.iter().find(|(name, _)| *name == method);
        cached.map_or_else(|| self.route(method).into(), |(_, route)| route.clone())
    }

    /// The prefix of a named application's user IDs in the cluster.
    pub(super) fn user_prefix(&self) -> Option<String> {
        self.name.as_ref().map(|name| format!("{NAMESPACE}_{name}:"))
    }

    /// The cluster's ID for one of its users. It never belongs to another application.
    pub(super) fn uid_of(&self, user: String, UserPrefixes(taken): &UserPrefixes) -> String {
        match self.user_prefix() {
            Some(prefix) => format!("{prefix}{user}"),
            None if taken.iter().any(|prefix| user.starts_with(prefix)) => format!("{NAMESPACE}:{user}"),
            None => user,
        }
    }

    /// Maps a name to a dunlin channel. The key is either the name itself or its prefixes plus its hash.
    pub(super) fn channel_of(&self, name: &str) -> Result<String> {
        if !(1..=NAME_LEN_MAX).contains(&name.len()) {
            return Err(Error::bad_request(format!(
                "the channel name must be 1 to {NAME_LEN_MAX} bytes long"
            )));
        }
        let (kind, rest) = split(name);
        let [separator, app] = self.suffix("_");
        let namespace = if kind == Kind::Presence { PRESENCE_NAMESPACE } else { NAMESPACE };
        let is_special = |sign: char| sign == HASHED || sign.is_ascii_control();
        if name.len() <= KEY_LEN_MAX && !name.contains(is_special) {
            return Ok([namespace, separator, app, ":", name].concat());
        }
        let prefix = name.strip_suffix(rest).unwrap_or_default();
        let cache = if is_cache(name) { "cache-" } else { "" };
        let hash = hex(digest(&SHA256, name.as_bytes()).as_ref());
        Ok(format!("{namespace}{separator}{app}:{prefix}{cache}{HASHED}{hash}"))
    }

    /// Extracts the Pusher name from a channel reported by a hook or listing, if it belongs to this
    /// application and isn't reserved.
    pub(super) fn name_of<'a>(&self, channel: &'a str) -> Option<&'a str> {
        let (namespace, name) = channel.split_once(':')?;
        let [separator, app] = self.suffix("_");
        let shared = namespace.strip_suffix(app)?.strip_suffix(separator)?;
        if matches!(shared, NAMESPACE | PRESENCE_NAMESPACE) && split(name).0 != Kind::User {
            Some(name)
        } else {
            None
        }
    }
}
