//! Points a script that needs more than QuickJS has to Node.

use super::engine::Engine;
use super::sources::Sources;
use crate::fault::ScriptError;
use crate::limits::SETUP_TIME;
use crate::warnings::Warnings;

pub(crate) const USE_NODE: &str = "set `scripts.node` to run the rooms on Node";

/// Globals that only Node has.
const NODE_GLOBALS: &[&str] = &[
    "AbortController",
    "AbortSignal",
    "Blob",
    "Buffer",
    "EventTarget",
    "FormData",
    "Headers",
    "Intl",
    "Request",
    "Response",
    "TextDecoder",
    "TextEncoder",
    "URL",
    "URLSearchParams",
    "WebAssembly",
    "WebSocket",
    "crypto",
    "global",
    "process",
    "require",
    "setImmediate",
    "structuredClone",
];

/// Code whose `ReferenceError` may never reach the log. A validator takes it for an invalid URL, for example.
const QUIET_USES: [Use; 4] = [
    Use { global: "URL", code: "new URL(" },
    Use { global: "crypto", code: "crypto.getRandomValues(" },
    Use { global: "crypto", code: "crypto.randomUUID(" },
    Use { global: "crypto", code: "crypto.subtle." },
];

const LOCALE_METHODS: [&str; 3] = ["toLocaleString", "toLocaleDateString", "toLocaleTimeString"];

struct Use {
    global: &'static str,
    code: &'static str,
}

/// Extends an exception's text if Node would have run the code. QuickJS gives the cause only as text.
pub(super) fn add_hint(text: &mut String) {
    let lacks_global =
        NODE_GLOBALS.iter().any(|name| text.contains(&format!("ReferenceError: {name} is not defined")));
    let is_about_state = text.contains("cannot save `state") || text.ends_with("can't be synchronized");
    let needs_node = ["an instance of", "a bigint", "levels deep"].iter().any(|kind| text.contains(kind));

    if lacks_global || (is_about_state && needs_node) {
        text.push_str("; QuickJS doesn't support this, so ");
        text.push_str(USE_NODE);
    }
}

/// Warns of what would otherwise fail silently. `engine` has evaluated the script, and thus its polyfills.
pub(crate) fn check(
    sources: &Sources,
    engine: &mut Engine,
    warnings: &mut Warnings,
) -> Result<(), ScriptError> {
    for Use { global, code } in QUIET_USES {
        if let Some(place) = find_line(sources, |line| line.contains(code))
            && !engine.enter(SETUP_TIME, |runner| runner.ctx().globals().contains_key(global))?
        {
            warnings.warn(&place, format_args!("QuickJS has no `{global}`: {USE_NODE}"));
        }
    }

    for method in LOCALE_METHODS {
        let call = format!(".{method}(");
        let has_arguments = |line: &str| line.split(&call).skip(1).any(|rest| !rest.starts_with(')'));
        if let Some(place) = find_line(sources, has_arguments) {
            let problem = format!("QuickJS ignores the locale and options of `{method}`, such as `timeZone`");
            warnings.warn(&place, format_args!("{problem}: {USE_NODE}"));
        }
    }

    if let Some(place) = find_line(sources, declares_known) {
        warnings.warn(&place, format_args!("QuickJS ignores `static known`: {USE_NODE}"));
    }
    Ok(())
}

/// Returns the place of the first line that matches and is no comment.
fn find_line(sources: &Sources, is_match: impl Fn(&str) -> bool) -> Option<String> {
    sources.texts().find_map(|(name, text)| {
        let index =
            text.lines().position(|line| !line.trim_start().starts_with(['/', '*']) && is_match(line))?;
        Some(format!("{name}:{}", index + 1))
    })
}

fn declares_known(line: &str) -> bool {
    line.split("static ").skip(1).any(|rest| {
        let mut words = rest.split([' ', '=', ':']);
        words.find(|word| !["override", "readonly"].contains(word)) == Some("known")
    })
}
