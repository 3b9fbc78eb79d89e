//! The dunlin node that `cargo xtask interop nano` runs beside Go nodes.
//!
//! `nano_node --name NAME --listen ADDR --voter ADDR [--client ADDR] [--dir DIR] [--nano-master ADDR]
//! [--heartbeat-ms MS]`. `--client` makes it a gate, and `--dir` the cluster's only voter. It prints its
//! events as JSON lines. It ends with its standard input, so that it never outlives the run that started it.

use std::collections::HashMap;
use std::error::Error;
use std::io::{self, Write as _};
use std::thread;
use std::time::Duration;

use dunlin::{
    App, ClientLoss, CloseReason, ClusterConfig, Groups, Msg, Raw, Recovery, Result, Session, Uid,
    VoterConfig, service,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::oneshot;

struct Room;

#[service(name = "Room", rename = "PascalCase")]
impl Room {
    /// Echoes the payload.
    #[request]
    async fn echo(&self, body: Raw) -> Result<Raw> {
        Ok(body)
    }

    /// Tells what it got.
    #[notify]
    async fn note(&self, session: Session, body: Raw) -> Result<()> {
        called(&session, &body);
        Ok(())
    }

    /// Tells what it got, and pushes it back.
    #[notify]
    async fn say(&self, session: Session, body: Raw) -> Result<()> {
        called(&session, &body);
        session.push_raw("onSay", body.0)?;
        Ok(())
    }

    #[request]
    async fn login(&self, session: Session) -> Result<()> {
        session.bind(session.id().to_string()).await?;
        Ok(())
    }

    #[request]
    async fn join(&self, session: Session, groups: Groups) -> Result<()> {
        groups.group("all").add(&session)?;
        Ok(())
    }

    /// Closes the session.
    #[notify]
    async fn bye(&self, session: Session) -> Result<()> {
        session.close()?;
        Ok(())
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Scene;

#[service(room, rename = "PascalCase")]
impl Scene {
    #[request(enter)]
    async fn enter(&mut self, session: Session, Msg(key): Msg<String>) -> Result<()> {
        welcome(&session, &key).await
    }

    #[request(internal, enter)]
    async fn admit(&mut self, session: Session, _user: Uid, Msg(key): Msg<String>) -> Result<()> {
        welcome(&session, &key).await
    }

    /// Returns the key of the caller's room.
    #[request]
    async fn look(&mut self, room: dunlin::Room) -> Result<String> {
        Ok(room.key().to_owned())
    }

    #[request]
    async fn count(&mut self, room: dunlin::Room) -> Result<usize> {
        Ok(room.members().len())
    }

    #[notify]
    async fn abort(&mut self, room: dunlin::Room) {
        room.abort();
    }
}

/// Keeps the clients of some rooms connected, and tells them which room they have lost.
async fn recover(session: Session, loss: ClientLoss) -> Result<Recovery> {
    let Some(seat) = loss.seats.iter().find(|seat| seat.room.starts_with("recovered")) else {
        return Ok(Recovery::Unhandled);
    };

    session.push_raw("onLoss", json!(seat.room).to_string())?;
    Ok(Recovery::Handled)
}

/// Pushes the room's key, and gives the client time to respond before it has its seat.
async fn welcome(session: &Session, key: &str) -> Result<()> {
    session.push_raw("onEnter", json!(key).to_string())?;
    tokio::time::sleep(Duration::from_millis(20)).await;
    Ok(())
}

fn called(session: &Session, Raw(body): &Raw) {
    let body = String::from_utf8_lossy(body);
    tell(&json!({ "event": "called", "session": session.id(), "body": body }));
}

fn tell(event: &Value) {
    // Without a reader the line is not needed.
    writeln!(io::stdout().lock(), "{event}").ok();
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> std::result::Result<(), Box<dyn Error>> {
    let mut args: HashMap<String, String> = HashMap::new();
    let mut given = std::env::args().skip(1);
    while let (Some(name), Some(value)) = (given.next(), given.next()) {
        args.insert(name, value);
    }
    let get = |name: &str| args.get(name).ok_or_else(|| format!("{name} is missing"));
    let voter_url = format!("http://{}", get("--voter")?);
    let mut config = ClusterConfig::new(get("--name")?, get("--listen")?).voters([(1, &*voter_url)]);
    if let Some(dir) = args.get("--dir") {
        config = config.voter(VoterConfig::new(1, dir));
    }
    config.nano_master = args.get("--nano-master").cloned();
    if let Some(ms) = args.get("--heartbeat-ms") {
        config.nano_heartbeat = Duration::from_millis(ms.parse()?);
    }
    let closed = |session: &Session, reason: &CloseReason| {
        tell(&json!({ "event": "closed", "session": session.id(), "reason": format!("{reason:?}") }));
    };
    let mut app =
        App::new().service(Room).rooms::<Scene>().on_closed(closed).on_client_loss(recover).cluster(config);
    if let Some(addr) = args.get("--client") {
        app = app.listen(&**addr);
    }
    let node = app.start().await?;
    tell(&json!({ "event": "ready" }));

    let (ended, end) = oneshot::channel();
    thread::spawn(move || {
        io::copy(&mut io::stdin().lock(), &mut io::sink()).ok();
        ended.send(()).ok();
    });
    tokio::select! {
        served = node.run_until_signal() => {
            tell(&json!({ "event": "stopped", "error": served.as_ref().err().map(ToString::to_string) }));
            served?;
        }
        // A thread that is gone without a word means the same.
        _ = end => {}
    }
    Ok(())
}
