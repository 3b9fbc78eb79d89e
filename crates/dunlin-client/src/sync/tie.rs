//! Ends a membership that is tied to its handles, when the last of them is dropped.

use std::sync::Arc;

use dunlin_wire::HandshakeResponse;
use dunlin_wire::member::{CAP_MEMBER, RELEASE_ROUTE};
use tokio::runtime::Handle;

use super::mirror::Mirror;
use crate::client::WeakClient;
use crate::state::{State, StateWatch};
use crate::stay::spawn_started;

/// Whether the gate takes the notifications of [`dunlin_wire::member`].
pub(crate) fn takes_member_calls(handshake: &HandshakeResponse) -> bool {
    handshake.sys.as_ref().is_some_and(|sys| sys.caps.iter().any(|cap| cap == CAP_MEMBER))
}

/// Leaves the room of a mirror that has ended: before the caller's next call, or with the next connection. If
/// another handle has the room by then, that one gets the tie.
pub(super) fn release(runtime: &Handle, client: WeakClient, mut states: StateWatch, mirror: Arc<Mirror>) {
    let _runtime = runtime.enter();
    spawn_started(async move {
        while matches!(states.current(), State::Connecting | State::Reconnecting { .. }) {
            if states.changed().await.is_none() {
                return;
            }
        }
        let Some(client) = client.upgrade() else { return };
        if !client.shared().mirrors.pass_tie(&mirror) && takes_member_calls(&client.handshake()) {
            let seat = mirror.seat();
            client.shared().gathering.handle_left(&seat);
            // It fails only if the session is about to end.
            client.notify(RELEASE_ROUTE, &seat).await.ok();
        }
    });
}
