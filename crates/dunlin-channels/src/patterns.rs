//! Channel name patterns with placeholders for login values, for [`matching`](crate::ChannelRules::matching).
//!
//! Invariant: values are matched literally. A `*` or a brace in a claim has no special meaning.

use dunlin::{Claims, Error, Result, Session};
use serde_json::Value;

use crate::rejection;

/// The error for an invalid channel name pattern.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid channel pattern {pattern:?}: {cause}")]
pub struct PatternError {
    pattern: String,
    cause: &'static str,
}

pub(crate) struct Patterns(Vec<Vec<Part>>);

#[derive(PartialEq, Eq)]
enum Part {
    Text(String),
    Uid,
    /// Contains the value's path.
    Claim(String),
    Attribute(String),
    /// A trailing `*`, which matches the rest of the name.
    Rest,
}

impl Patterns {
    pub(crate) fn parse(patterns: &[&str]) -> Result<Self, PatternError> {
        let parse = |pattern: &&str| {
            parse(pattern).map_err(|cause| PatternError { pattern: (*pattern).into(), cause })
        };
        patterns.iter().map(parse).collect::<Result<_, _>>().map(Self)
    }

    pub(crate) fn check(&self, session: &Session, name: &str) -> Result<()> {
        let is_valid = |part: &Part, value: &str| !self.has_separator(part, value);
        if self.0.iter().any(|parts| is_match(parts, name, session, &is_valid)) {
            return Ok(());
        }
        session.uid().ok_or_else(rejection::no_user)?;
        Err(Error::forbidden("this login has no access to the channel"))
    }

    /// Whether a pattern with a claim or an attribute grants the channel.
    pub(crate) fn grants_by_value(&self, session: &Session, name: &str) -> bool {
        let is_valid = |part: &Part, value: &str| !self.has_separator(part, value);
        let has_value = |part: &Part| matches!(part, Part::Claim(_) | Part::Attribute(_));
        self.0.iter().any(|parts| parts.iter().any(has_value) && is_match(parts, name, session, &is_valid))
    }

    /// Whether a placeholder may read the session attribute with this name.
    pub(crate) fn reads_attribute(&self, name: &str) -> bool {
        let is_within =
            |path: &str| path.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
        self.0.iter().flatten().any(|part| matches!(part, Part::Attribute(path) if is_within(path)))
    }

    /// Whether a value contains a character that follows its placeholder in any pattern.
    fn has_separator(&self, part: &Part, value: &str) -> bool {
        self.0.iter().flat_map(|parts| parts.windows(2)).any(|pair| match pair {
            [before, Part::Text(text)] if before == part => {
                text.chars().next().is_some_and(|separator| value.contains(separator))
            }
            _ => false,
        })
    }
}

fn parse(pattern: &str) -> Result<Vec<Part>, &'static str> {
    let (mut rest, has_rest) = pattern.strip_suffix('*').map_or((pattern, false), |start| (start, true));
    if has_rest && rest.ends_with('}') {
        // Otherwise user 7 could read the channels of user 77.
        return Err("put a separator between a placeholder and `*`, as in \"org:{claims.org_id}/*\"");
    }

    let mut parts = Vec::new();
    while !rest.is_empty() {
        let (part, after) = if let Some(inside) = rest.strip_prefix('{') {
            let (name, after) = inside.split_once('}').ok_or("a brace is not closed")?;
            let part = match name.split_once('.') {
                None if name == "uid" => Part::Uid,
                Some(("claims", path)) if !path.is_empty() => Part::Claim(path.into()),
                Some(("attributes", path)) if !path.is_empty() => Part::Attribute(path.into()),
                _ => return Err("a placeholder must be {uid}, {claims.NAME} or {attributes.NAME}"),
            };
            (part, after)
        } else {
            let (text, after) = rest.split_at(rest.find('{').unwrap_or(rest.len()));
            if text.contains(['*', '}']) {
                return Err("`*` may only be at the end, and `}` only after `{`");
            }
            (Part::Text(text.into()), after)
        };
        parts.push(part);
        rest = after;
    }

    if parts.iter().all(|part| matches!(part, Part::Text(_))) {
        return Err("it has no placeholder, so it would allow all clients");
    }
    if has_rest {
        parts.push(Part::Rest);
    }
    Ok(parts)
}

fn is_match(parts: &[Part], name: &str, session: &Session, is_valid: &dyn Fn(&Part, &str) -> bool) -> bool {
    let Some((part, later)) = parts.split_first() else { return name.is_empty() };
    let continues = |text: &str| {
        !text.is_empty()
            && name
                .strip_prefix(text)
                .is_some_and(|rest| is_valid(part, text) && is_match(later, rest, session, is_valid))
    };

    let value = match part {
        Part::Rest => return true,
        Part::Text(text) => return continues(text),
        Part::Uid => return session.uid().is_some_and(|uid| continues(&uid)),
        Part::Claim(path) => claim(session, path),
        Part::Attribute(path) => find(path, &|name| session.shared(name)),
    };

    let values =
        value.as_ref().map(|value| value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice));
    values.unwrap_or_default().iter().any(|value| match value {
        Value::String(text) => continues(text),
        Value::Number(number) => continues(&number.to_string()),
        _ => false,
    })
}

pub(crate) fn claim(session: &Session, path: &str) -> Option<Value> {
    let claims = session.get::<Claims>()?;
    find(path, &|name| claims.get(name).cloned())
}

/// Looks up a dotted path. The first name may itself contain dots, because claims are often named by URLs.
fn find(path: &str, get: &dyn Fn(&str) -> Option<Value>) -> Option<Value> {
    get(path).or_else(|| {
        path.match_indices('.').find_map(|(dot, _)| {
            let (first, rest) = path.split_at(dot);
            let value = get(first)?;
            rest.split('.').skip(1).try_fold(&value, |value, name| value.get(name)).cloned()
        })
    })
}
