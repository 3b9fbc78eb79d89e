//! The code in the keys section of `docs/gates.md`, which must stay identical.

use dunlin::App;
use dunlin::service::Call;
use serde::Deserialize;

#[derive(Deserialize)]
struct Join {
    room: String,
}

/// The room that the session enters with this call, or else the one that it is in.
fn room_of(call: &Call) -> Vec<u8> {
    let entering = || call.serializer().deserialize::<Join>(call.body()).ok().map(|join| join.room);
    let entered = || call.session().shared::<String>("room");
    let room = if call.route() == "Chat.join" { entering() } else { entered() };
    room.unwrap_or_default().into_bytes()
}

pub(crate) fn gate() -> App {
    App::for_tests().dispatch_by("Chat", room_of)
}
