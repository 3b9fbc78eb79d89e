//! Passes logged errors to the playground, which is how it shows a script's exceptions. Responses to clients
//! never contain them.

use std::sync::OnceLock;

use tracing::{Level, Metadata};

use super::line::Content;

/// The watcher sends the playground its own messages.
const WATCHER: &str = "dunlin_node::scripts::watch";

type Observer = Box<dyn Fn(&str) + Send + Sync>;

static OBSERVER: OnceLock<Observer> = OnceLock::new();

/// Calls `observer` with a summary of each error that this process logs. It must neither block nor log.
pub(crate) fn observe_errors(observer: impl Fn(&str) + Send + Sync + 'static) {
    let is_first = OBSERVER.set(Box::new(observer)).is_ok();
    assert!(is_first, "a process runs only one playground node");
}

pub(super) fn notify(event: &Metadata<'_>, content: &Content) {
    if let Some(observer) = OBSERVER.get()
        && *event.level() == Level::ERROR
        && event.target() != WATCHER
    {
        observer(&summary(content));
    }
}

/// Omits sessions, keys and counts, so that a recurring error always has the same summary.
fn summary(content: &Content) -> String {
    let field = |names: [&str; 2]| content.fields.iter().find(|(name, _)| names.contains(name))?.1.as_str();
    let parts = [field(["route", "service"]), Some(content.message.as_str()), field(["error", "cause"])];
    parts.into_iter().flatten().collect::<Vec<_>>().join(": ")
}
