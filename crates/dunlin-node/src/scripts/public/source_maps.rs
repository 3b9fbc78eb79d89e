//! Removes the rooms' code from source maps.
//!
//! If a page imports one constant from a room's file, a bundler drops the rest from the script, but copies
//! the whole file into the map.

use std::path::PathBuf;

use dunlin::bytes::Bytes;
use serde_json::Value;

/// Returns the map without the text of `room_files`, or `None` if it contains none of them.
pub(super) fn redacted(map: &[u8], room_files: &[PathBuf]) -> Option<Bytes> {
    // A byte order mark or a guard against script inclusion may precede the JSON.
    let start = map.iter().position(|byte| *byte == b'{')?;
    let original: Value = serde_json::from_slice(map.get(start..)?).ok()?;

    let own_files = room_files.iter().filter(|path| !path.iter().any(|name| name == "node_modules"));
    let names: Vec<&str> = own_files.filter_map(|path| path.file_name()?.to_str()).collect();
    let mut map = original.clone();
    redact(&mut map, &names);
    (map != original).then(|| map.to_string().into())
}

/// Compares only file names, because a map's paths depend on the bundler and on where it ran.
fn redact(map: &mut Value, names: &[&str]) {
    let sources = items(map, "sources").to_vec();
    for (source, text) in sources.iter().zip(items(map, "sourcesContent")) {
        let mut segments = source.as_str().unwrap_or_default().split(['/', '\\', '?']);
        if segments.any(|segment| names.contains(&segment)) {
            *text = Value::Null;
        }
    }

    for inner in items(map, "sections").iter_mut().filter_map(|section| section.get_mut("map")) {
        redact(inner, names);
    }
}

fn items<'a>(map: &'a mut Value, field: &str) -> &'a mut [Value] {
    map.get_mut(field).and_then(Value::as_array_mut).map(Vec::as_mut_slice).unwrap_or_default()
}
