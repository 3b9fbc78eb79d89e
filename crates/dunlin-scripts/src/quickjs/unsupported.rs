//! Points a script that needs more than QuickJS has to Node.

use super::engine::Engine;
use super::sources::Sources;
use crate::fault::ScriptError;
use crate::limits::SETUP_TIME;
use crate::warnings::Warnings;

pub(crate) const USE_NODE: &str = "set `scripts.node` to run the rooms on Node";

/// Warns of what would otherwise fail silently, or only in the middle of a game.
pub(crate) fn check(
    sources: &Sources,
    engine: &mut Engine,
    warnings: &mut Warnings,
) -> Result<(), ScriptError> {
    let has_url = engine.enter(SETUP_TIME, |runner| runner.ctx().globals().contains_key("URL"))?;
    for (name, text) in sources.texts() {
        if !has_url && text.contains("new URL(") {
            warnings.warn(name, format_args!("QuickJS has no `URL`; {USE_NODE}"));
        }
    }
    Ok(())
}
