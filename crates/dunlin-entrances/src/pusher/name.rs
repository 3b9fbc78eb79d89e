//! Names of Pusher's channels: their kinds, and the channels of dunlin that they are.

use dunlin::{Error, Result};
use dunlin_channels::KEY_LEN_MAX;
use ring::digest::{SHA256, digest};

use super::signature::hex;

pub(super) const NAMESPACE: &str = "pusher";
pub(super) const PRESENCE_NAMESPACE: &str = "pusher-presence";
/// Start of the name of a user's own channel.
pub(super) const OF_USER: &str = "#server-to-user-";
/// Length of a name. The libraries for servers allow 200 bytes, or have no limit.
const NAME_LEN_MAX: usize = 1_024;
/// Marks a key that is the hash of a name. No library for servers allows it in a name.
const HASHED: char = '~';

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Public,
    Private,
    Encrypted,
    Presence,
    /// Of a user who has signed in. Other names with `#` are reserved.
    User,
}

/// The kind of a name, and the rest after its prefix.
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

/// Whether a new subscriber gets the last event. It holds for keys too.
pub(super) fn is_cache(name: &str) -> bool {
    split(name).1.starts_with("cache-")
}

/// The channel of dunlin for a name. Its key is the name, or else the prefixes of that and its hash.
pub(super) fn channel_of(name: &str) -> Result<String> {
    if !(1..=NAME_LEN_MAX).contains(&name.len()) {
        return Err(Error::bad_request(format!("the name of a channel has 1 to {NAME_LEN_MAX} bytes")));
    }
    let (kind, rest) = split(name);
    let namespace = if kind == Kind::Presence { PRESENCE_NAMESPACE } else { NAMESPACE };
    if name.len() <= KEY_LEN_MAX && !name.contains(|sign: char| sign == HASHED || sign.is_ascii_control()) {
        return Ok([namespace, name].join(":"));
    }
    let (prefix, cache) =
        (name.strip_suffix(rest).unwrap_or_default(), if is_cache(name) { "cache-" } else { "" });
    Ok(format!("{namespace}:{prefix}{cache}{HASHED}{}", hex(digest(&SHA256, name.as_bytes()).as_ref())))
}

/// The name in what hooks and lists of channels report, if it is one of Pusher's and not reserved.
pub(super) fn name_of(channel: &str) -> Option<&str> {
    let (namespace, name) = channel.split_once(':')?;
    (matches!(namespace, NAMESPACE | PRESENCE_NAMESPACE) && split(name).0 != Kind::User).then_some(name)
}
