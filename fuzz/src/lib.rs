//! Shared by the protocol adapters' targets: a connection without an agent, and an app's signatures.

use dunlin::internal::adapter::{Action, Effects, ProtocolAdapter, Request};
use dunlin_api::Pusher;
use dunlin_wire::Millis;
use ring::hmac::{self, HMAC_SHA256, Key};

/// The time of each request.
pub const UNIX_SECONDS: u64 = 1_800_000_000;
const SECRET: &str = "the secret of the shop";

/// A protocol adapter, and the outputs that haven't been taken yet.
pub struct Connection {
    adapter: Box<dyn ProtocolAdapter>,
    pub out: Vec<u8>,
    pub actions: Vec<Action>,
}

impl Connection {
    /// Passes on a request whose head the agent would accept. Also returns the bytes after that.
    pub fn open(adapter: Box<dyn ProtocolAdapter>, bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (head, len) = dunlin_wire::ws::parse_request(bytes).ok()??;
        let (bytes, rest) = bytes.split_at(len);
        let request =
            Request { head: &head, bytes, address: None, unix_ms: UNIX_SECONDS * 1_000, rejection: None };
        let mut connection = Self { adapter, out: Vec::new(), actions: Vec::new() };
        connection.run(|adapter, effects| adapter.handle_request(&request, effects));
        Some((connection, rest))
    }

    pub fn run(&mut self, input: impl FnOnce(&mut dyn ProtocolAdapter, &mut Effects<'_>)) {
        let Self { adapter, out, actions } = self;
        input(&mut **adapter, &mut Effects { now: Millis::ZERO, out, actions, wake_at: &mut None });
    }
}

pub fn pusher() -> Pusher {
    Pusher::new("7", "key", SECRET)
}

pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

pub fn sign(text: &str) -> String {
    hex(hmac::sign(&Key::new(HMAC_SHA256, SECRET.as_bytes()), text.as_bytes()).as_ref())
}
