//! Removes the rooms' code from source maps.
//!
//! If a page imports one constant from a room's file, a bundler drops the rest from the script, but copies
//! the whole file into the map.

use std::path::{Path, PathBuf};

use dunlin::bytes::Bytes;
use serde_json::Value;

/// How an inline map begins. Its parameters and its data follow.
const INLINE_START: &str = "sourceMappingURL=data:application/json;";

/// Returns a script or page without its inline maps, or `None` if it has none.
pub(super) fn without_inline_maps(body: &[u8]) -> Option<Bytes> {
    let mut pieces = str::from_utf8(body).ok()?.split(INLINE_START);
    let mut kept = pieces.next()?.to_owned();
    for piece in pieces {
        if let Some(rest) = after_inline_map(piece) {
            kept.push_str(rest);
        } else {
            kept.push_str(INLINE_START);
            kept.push_str(piece);
        }
    }
    if kept.len() < body.len() { Some(Bytes::from(kept)) } else { None }
}

/// Skips a map's parameters and data, but not the rest of its line, since it may be in a string for `eval`.
/// Returns `None` without data, as in code that generates maps.
fn after_inline_map(text: &str) -> Option<&str> {
    let (parameters, data) = text.split_once("base64,")?;
    if !parameters.chars().all(|c| c.is_ascii_alphanumeric() || "=-;".contains(c)) {
        return None;
    }

    let rest = data.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || "+/=".contains(c));
    if rest.len() < data.len() { Some(rest) } else { None }
}

/// Returns the map without the text of `room_files`, or `None` if it contains none of them. If one of those
/// may be a bundle, its sources are unknown, so the map loses the text of all.
pub(super) fn redacted(map: &[u8], room_files: &[PathBuf]) -> Option<Bytes> {
    // A byte order mark or a guard against script inclusion may precede the JSON.
    let start = map.iter().position(|byte| *byte == b'{')?;
    let original: Value = serde_json::from_slice(map.get(start..)?).ok()?;

    let own_files = room_files.iter().filter(|path| !path.iter().any(|name| name == "node_modules"));
    let has_bundle = own_files.clone().any(|path| may_be_bundle(path));
    let names: Vec<&str> = own_files.filter_map(|path| path.file_name()?.to_str()).collect();
    let mut map = original.clone();
    redact(&mut map, &|name| has_bundle || names.contains(&name));
    if map == original { None } else { Some(map.to_string().into()) }
}

fn may_be_bundle(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default();
    ["js", "mjs", "cjs"].iter().any(|javascript| extension.eq_ignore_ascii_case(javascript))
}

/// Compares only file names, because a map's paths depend on the bundler and on where it ran.
fn redact(map: &mut Value, is_private: &dyn Fn(&str) -> bool) {
    let sources = items(map, "sources").to_vec();
    for (source, text) in sources.iter().zip(items(map, "sourcesContent")) {
        let mut segments = source.as_str().unwrap_or_default().split(['/', '\\', '?']);
        if segments.any(is_private) {
            *text = Value::Null;
        }
    }

    for inner in items(map, "sections").iter_mut().filter_map(|section| section.get_mut("map")) {
        redact(inner, is_private);
    }
}

fn items<'a>(map: &'a mut Value, field: &str) -> &'a mut [Value] {
    map.get_mut(field).and_then(Value::as_array_mut).map(Vec::as_mut_slice).unwrap_or_default()
}
