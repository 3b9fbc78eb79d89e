//! Sends this gate's clients to other gates while it is cut off from the registry and from most nodes.

use std::sync::Weak;
use std::sync::atomic::Ordering;

use dunlin_links::core::IsolationRule;
use tokio::sync::watch;

use crate::context::AppContext;
use crate::edge::ShardMessage;

pub(crate) fn isolation_rule(app: &AppContext) -> IsolationRule {
    if app.gate.serves_in_even_split { IsolationRule::LostMajority } else { IsolationRule::LostHalf }
}

/// Follows the node's isolation until the node stops.
pub(crate) async fn leave_when_isolated(app: Weak<AppContext>, mut isolation: watch::Receiver<bool>) {
    while isolation.changed().await.is_ok() {
        let (Some(app), is_isolated) = (app.upgrade(), *isolation.borrow_and_update()) else { return };
        // Set this first, so that no client gets in after its shard has disconnected the others.
        app.rejects_clients.store(is_isolated, Ordering::Release);
        if is_isolated {
            app.revocations.restart_wait();
            for inbox in &app.inboxes {
                inbox.send(ShardMessage::Isolated);
            }
        }
    }
}
