//! Support for tests of blocking code: a barrier on which handlers block, and clients that call them.

use std::sync::{Arc, Condvar, Mutex};

use dunlin::{Node, Result};
use serde_json::Value;

use crate::support::{Wire, eventually};

/// Blocks threads until it is opened, and counts them.
#[derive(Clone, Default)]
pub(crate) struct Gate(Arc<(Mutex<(usize, bool)>, Condvar)>);

impl Gate {
    pub(crate) fn block(&self) -> Result<()> {
        let mut state = self.0.0.lock().unwrap();
        state.0 += 1;
        drop(self.0.1.wait_while(state, |(_, is_open)| !*is_open));
        Ok(())
    }

    pub(crate) fn blocked(&self) -> usize {
        self.0.0.lock().unwrap().0
    }
}

/// Opens the gate when the test ends, even if it fails.
pub(crate) struct Opener(pub(crate) Gate);

impl Drop for Opener {
    fn drop(&mut self) {
        self.0.0.0.lock().unwrap().1 = true;
        self.0.0.1.notify_all();
    }
}

pub(crate) async fn client(node: &Node) -> Wire {
    let mut wire = Wire::tcp(node.addrs()[0]).await;
    wire.shake_hands("{}").await;
    wire
}

pub(crate) async fn call(wire: &mut Wire, route: &str, body: Value) -> Value {
    let (flag, response) = wire.request(1, route, body.to_string().as_bytes()).await;
    assert_eq!(flag, 0x04, "{route}: {}", String::from_utf8_lossy(&response));
    serde_json::from_slice(&response).unwrap_or_default()
}

/// Sends a request with the ID 9, and waits until its handler blocks.
pub(crate) async fn block(wire: &mut Wire, route: &str, gate: &Gate) {
    let before = gate.blocked();
    wire.send_message(&[&[0, 9, u8::try_from(route.len()).unwrap()], route.as_bytes(), b"null"].concat())
        .await;
    eventually(route, || gate.blocked() > before).await;
}
