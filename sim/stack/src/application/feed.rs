//! Services without rooms: one with a value and a timer in each session, and one whose calls take time or push to a user.

use std::time::Duration;

use dunlin::{Msg, Result, Session, Uid, Users, service};
use tokio::time::sleep;

use super::{Cause, Join, Mail, Snapshot, new_life};

/// Time between two pushes of a feed.
const PERIOD: Duration = Duration::from_millis(700);

pub(super) struct Feed;

#[service]
impl Feed {
    /// Starts pushes with consecutive counts, and ends those of an earlier call.
    #[request]
    async fn join(&self, session: Session, Msg(join): Msg<Join>) -> Result<()> {
        let mut snapshot = Snapshot {
            service: "Feed".to_owned(),
            key: join.key,
            cause: Cause::Entered,
            life: new_life(),
            count: 0,
            rounds: 0,
            token: String::new(),
            players: Vec::new(),
            is_intact: true,
        };

        if let Some(earlier) = session.get::<dunlin::Timer>() {
            earlier.stop();
        }
        session.push(&snapshot)?;

        snapshot.cause = Cause::Timer;
        let receiver = session.clone();
        let timer = session.timers().every(PERIOD, move || {
            snapshot.count += 1;
            // The client has to be notified of a push that fails.
            receiver.push(&snapshot).ok();
            async {}
        })?;
        session.set(timer);
        Ok(())
    }
}

pub(super) struct Work;

#[service]
impl Work {
    #[request]
    async fn wait(&self, Msg(delay): Msg<Duration>) -> Result<()> {
        sleep(delay).await;
        Ok(())
    }

    /// Pushes to the user of the caller, through the owner of its login. Returns the number of sessions that were reached.
    #[request]
    async fn mail(&self, users: Users, Uid(uid): Uid, Msg(mail): Msg<Mail>) -> Result<usize> {
        Ok(users.push(&uid, &mail).await?.queued)
    }
}
