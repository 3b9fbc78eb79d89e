//! Services of dunlin's servers under load: an echo, a broadcast, logins, and the id of the process.

use bytes::Bytes;
use dunlin::{App, Error, Groups, Logins, Msg, Raw, Result, Session, service};

/// Length of every broadcast body: the sequence number, then padding.
const BODY_LEN: usize = 32;
/// Length of the push that a playing client gets with each tick.
const TICK_BODY_LEN: usize = 100;
const GROUP: &str = "bench";

/// An echo of a serial service.
struct Serial;

#[service(serial, name = "BenchSerial")]
impl Serial {
    #[request(name = "Echo")]
    async fn echo(&mut self, Raw(body): Raw) -> Result<Raw> {
        Ok(Raw(body))
    }
}

/// An echo of a room.
#[derive(Default)]
struct Room;

#[service(room, ephemeral, name = "BenchRoom", members_max = 100_000)]
impl Room {
    #[request(enter, name = "Join")]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request(name = "Echo")]
    async fn echo(&mut self, Raw(body): Raw) -> Result<Raw> {
        Ok(Raw(body))
    }
}

/// Adds `Bench.Echo`, `Bench.Join`, `Bench.Burst`, `Bench.Enter`, `Bench.Tick` and `Bench.Who`, which have raw bytes as bodies, and the echoes of a serial service and of a room.
#[must_use]
pub fn with_handlers(app: App) -> App {
    app.service(Serial)
        .rooms::<Room>()
        .route("Bench.Echo", |Raw(body): Raw| async move { Ok::<_, Error>(Raw(body)) })
        .route("Bench.Join", |session: Session, groups: Groups| async move {
            groups.group(GROUP).add(&session)?;
            Ok::<_, Error>(Raw(Bytes::from_static(b"ok")))
        })
        .route("Bench.Burst", |groups: Groups, Raw(body): Raw| async move {
            burst(&groups, &body)?;
            Ok::<_, Error>(Raw(Bytes::from_static(b"ok")))
        })
        .route("Bench.Enter", |session: Session, groups: Groups, Msg(number): Msg<u32>| async move {
            groups.group(&number.to_string()).add(&session)?;
            Ok::<_, Error>(number)
        })
        .route("Bench.Tick", |groups: Groups, Msg(count): Msg<u32>| async move {
            for number in 0..count {
                groups.group(&number.to_string()).broadcast_raw("onTick", vec![b'x'; TICK_BODY_LEN])?;
            }
            Ok::<_, Error>(())
        })
        .route("Bench.Who", || async { Ok::<_, Error>(Raw(std::process::id().to_string().into())) })
}

/// Allows each user one session in the cluster. A login on which no node can decide fails.
#[must_use]
pub fn with_logins(app: App) -> App {
    app.logins(Logins::newest_wins().strict())
}

/// Adds `BenchLogin.Change`, which logs the session's user out, and another one in whose name is the body.
#[must_use]
pub fn with_login_route(app: App) -> App {
    app.route("BenchLogin.Change", |session: Session, Raw(body): Raw| async move {
        session.unbind();
        session.bind(String::from_utf8_lossy(&body)).await?;
        Ok::<_, Error>(Raw(body))
    })
}

/// Broadcasts `count` messages with consecutive numbers from `first` on. The receivers count losses.
fn burst(groups: &Groups, body: &[u8]) -> Result<(), Error> {
    let (Some(count), Some(first)) =
        (body.first_chunk::<4>(), body.get(4..).and_then(<[u8]>::first_chunk::<8>))
    else {
        return Err(Error::bad_request("a count and a first number are needed"));
    };
    let (count, first) = (u32::from_le_bytes(*count), u64::from_le_bytes(*first));
    let group = groups.group(GROUP);
    for sequence in first..first.saturating_add(u64::from(count)) {
        let mut message = [0; BODY_LEN];
        message[..8].copy_from_slice(&sequence.to_le_bytes());
        group.broadcast_raw("onBench", message.to_vec())?;
    }
    Ok(())
}
