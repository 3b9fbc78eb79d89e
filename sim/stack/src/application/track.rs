//! A room that takes numbered inputs. The value of each input is its number.

use std::collections::BTreeMap;
use std::time::Duration;

use dunlin::{Confirmation, InputBatch, Inputs, Msg, Result, Room, Session, SessionId, service};
use serde::{Deserialize, Serialize};

use crate::bug::Bug;

/// The period of `tick`.
pub(crate) const STEP: Duration = Duration::from_millis(250);

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Track {
    inputs: Inputs<u64>,
    /// The inputs that each member has had, as their count and the last one.
    places: BTreeMap<SessionId, (u64, u64)>,
}

#[service(room, idle = "8s")]
impl Track {
    #[after_init]
    async fn arrive(&mut self) {
        if Bug::InputsNotMoved.is_planted() {
            self.inputs = Inputs::default();
        }
    }

    #[request(enter)]
    async fn enter(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[notify]
    async fn steer(&mut self, session: Session, Msg(batch): Msg<InputBatch<u64>>) {
        self.inputs.push(&session, batch);
    }

    #[every("250ms")]
    async fn tick(&mut self, room: Room) {
        let members = room.members();
        self.places.retain(|id, _| members.iter().any(|member| member.id() == *id));
        for input in self.inputs.take(&room) {
            let (count, last) = self.places.entry(input.member).or_default();
            *count += 1;
            *last = input.value;
        }
    }

    #[synced]
    fn place(&self, session: &Session) -> (u64, u64) {
        self.places.get(&session.id()).copied().unwrap_or_default()
    }

    #[synced]
    fn inputs(&self, session: &Session) -> Confirmation {
        self.inputs.confirmation(session)
    }
}
