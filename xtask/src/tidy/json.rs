//! The rule that servers parse clients' JSON with `dunlin_wire::parse_json`. serde_json rejects half of a
//! surrogate pair, which JavaScript sends whenever it cuts a string within an emoji.

use super::{Finding, Source};

/// The crates that clients' JSON reaches, each with the paths under `src` that may call serde_json. Those
/// read what a node wrote, keep the text raw, or only look for an error's place or a routing field.
const CRATES: [(&str, &[&str]); 5] = [
    (
        "dunlin",
        &[
            "cluster/",
            "edge/agent/adapter.rs",
            "edge/agent/redirect.rs",
            "reach/request.rs",
            "room/rooms/seats.rs",
            "room/state/",
            "room/store/",
            "serializer/exact",
            "service/room_order.rs",
            "service/strand.rs",
            "session/claims.rs",
            "session/handle/grants.rs",
            "session/revocations/record.rs",
            "session/shared_values.rs",
        ],
    ),
    (
        "dunlin-api",
        &[
            "adapter/pushes.rs",
            "http_services/reply.rs",
            "lenient.rs",
            "pusher/service.rs",
            "pusher/socket.rs",
            "server/run/once.rs",
            "webhooks/watch.rs",
        ],
    ),
    (
        "dunlin-channels",
        &[
            "channel/renewals.rs",
            "channels.rs",
            "entry.rs",
            "erasure.rs",
            "erasure/logged.rs",
            "info.rs",
            "item.rs",
            "removal.rs",
            "shared.rs",
        ],
    ),
    ("dunlin-matchmaking", &["matchmaker.rs"]),
    ("dunlin-scripts", &["node/cells.rs"]),
];

const PARSERS: [&str; 3] = ["from_slice", "from_str", "from_reader"];

pub(crate) fn check(file: &Source) -> Vec<Finding> {
    if !is_checked(file) {
        return Vec::new();
    }

    let code = file.text.lines().take_while(|line| *line != "mod tests {");
    let faulty = code.zip(1..).filter(|(line, _)| names_parser(line));
    let fault =
        "use `dunlin_wire::parse_json`, which accepts a cut emoji, or call `repair_json` and exempt the file";
    faulty.map(|(_, line_number)| Finding::at_line(&file.path, line_number, fault)).collect()
}

fn is_checked(file: &Source) -> bool {
    if file.extension() != "rs" || file.path.contains("/tests") {
        return false;
    }

    CRATES.iter().any(|(name, exempt)| {
        let path = file.path.strip_prefix(&format!("crates/{name}/src/"));
        path.is_some_and(|path| !exempt.iter().any(|prefix| path.starts_with(prefix)))
    })
}

/// Finds calls and imports.
fn names_parser(line: &str) -> bool {
    let code = line.split_once("//").map_or(line, |(code, _)| code);
    code.split("serde_json::").skip(1).any(|rest| {
        let path = rest.split_once('(').map_or(rest, |(path, _)| path);
        path.split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| PARSERS.contains(&word))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn serde_json_parses_only_in_tests_and_exempt_files() {
        let text = "use serde_json::{Value, from_str};\nserde_json::from_slice::<T>(body)\n\
            serde_json::from_value(T::from_str(text))\n// serde_json::from_str\nmod tests {\nserde_json::from_str(a)";
        let count =
            |path: &str| check(&Source { path: format!("crates/{path}"), text: text.to_owned() }).len();

        assert_eq!(count("dunlin-scripts/src/service.rs"), 2);
        assert_eq!(count("dunlin/src/room/call/mod.rs"), 2);
        for path in ["dunlin/src/cluster/kicks.rs", "dunlin/src/room/tests.rs", "dunlin-gen/src/lib.rs"] {
            assert_eq!(count(path), 0, "{path}");
        }
    }
}
