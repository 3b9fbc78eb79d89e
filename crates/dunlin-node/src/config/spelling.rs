//! Finds the setting that a misspelled name stands for. A far-fetched guess is worse than none.

use strsim::osa_distance;

use super::keys::{NAME, keys};

/// A name with at least this many letters may have two typos instead of one.
const LONG_NAME_LEN: usize = 12;

/// Returns the path that differs from `name` only in its separators, its case, and a typo or two.
pub(super) fn respelled(name: &str) -> Option<String> {
    closest(name, keys().iter().flat_map(|key| paths_for(&key.path, name)))
}

/// Returns the path of the setting or section that an unknown `path` probably means.
pub(super) fn suggestion(path: &str) -> Option<String> {
    let paths = || keys().iter().map(|key| with_name_of(&key.path, path));
    let sections = paths().filter_map(|key| Some(key.rsplit_once('.')?.0.to_owned()));
    let (section, name) = path.rsplit_once('.').unwrap_or(("", path));
    // In the right section, a word is missing or added, as in `heartbeat` for `heartbeat_interval`.
    let is_part = |key: &String| {
        key.rsplit_once('.').is_some_and(|(own, own_name)| {
            own == section
                && (own_name.starts_with(&format!("{name}_")) || name.starts_with(&format!("{own_name}_")))
        })
    };
    let is_elsewhere = |key: &String| key.ends_with(&format!(".{name}"));

    respelled(path)
        .or_else(|| closest(path, sections))
        .or_else(|| paths().find(is_part))
        .or_else(|| only(keys().iter().map(|key| key.path.clone()).filter(is_elsewhere)))
}

fn closest(name: &str, paths: impl Iterator<Item = String>) -> Option<String> {
    let name = letters(name);
    let typos_max = if name.len() < LONG_NAME_LEN { 1 } else { 2 };
    let scored = paths.map(|path| (osa_distance(&name, &letters(&path)), path));
    scored.filter(|(typos, _)| *typos <= typos_max).min_by_key(|(typos, _)| *typos).map(|(_, path)| path)
}

fn letters(name: &str) -> String {
    name.replace(['.', '_', '-'], "").to_lowercase()
}

/// Fills a key's placeholder with each run of words in `name`, unless dots show which one it is.
fn paths_for(key: &str, name: &str) -> Vec<String> {
    let Some((section, _)) = key.split_once(NAME) else { return vec![key.to_owned()] };
    if name.matches('.').count() >= key.matches('.').count() {
        return vec![with_name_of(key, name)];
    }

    let words = name.split(['.', '_']).filter(|word| !word.is_empty());
    let words: Vec<&str> = words.skip(section.split('_').count()).collect();
    (1..words.len()).filter_map(|count| Some(key.replace(NAME, &words.get(..count)?.join("_")))).collect()
}

/// Fills a key's placeholder with the second segment of `path`.
fn with_name_of(key: &str, path: &str) -> String {
    key.replace(NAME, path.split('.').nth(1).unwrap_or(NAME))
}

fn only(mut paths: impl Iterator<Item = String>) -> Option<String> {
    let first = paths.next()?;
    if paths.next().is_none() { Some(first) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_close_name_is_suggested() {
        for (path, meant) in [
            ("clients.lisen", "clients.listen"),
            ("log.levle", "log.level"),
            ("client", "clients"),
            ("clients.jtw", "clients.jwt"),
            ("clients.jwt_secret", "clients.jwt.secret"),
            ("clients.jwt.issuer", "clients.jwt.issuers"),
            ("clients.heartbeat", "clients.heartbeat_interval"),
            ("node.token_file", "admin.token_file"),
            ("channels.team_chat.histroy", "channels.team_chat.history"),
            ("http_services.Chat.timeout_ms", "http_services.Chat.timeout"),
        ] {
            assert_eq!(suggestion(path).as_deref(), Some(meant), "{path}");
        }
    }

    #[test]
    fn a_distant_name_is_not_suggested() {
        for path in
            ["node.defaults", "clients.null_uid", "cluster.port", "channels.chat.strict_patterns", "zzz"]
        {
            assert_eq!(suggestion(path), None, "{path}");
        }
    }
}
