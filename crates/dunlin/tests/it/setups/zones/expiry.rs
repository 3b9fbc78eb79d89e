//! The users' lists of seats expire, but never before a stored room that may still have a seat.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use dunlin::bytes::Bytes;
use dunlin::internal::seats::SEATS_PREFIX;
use dunlin::{App, RoomStore, RoomStoreError, RoomToken, SaveId};
use tokio::time::sleep;

use super::{Bank, Zone};
use crate::support::Journal;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
const SAVE_INTERVAL: Duration = Duration::from_secs(1);

/// An empty store that records which lists it must drop, and after how many days.
struct Recorder {
    can_wake: bool,
    expiries: Journal,
}

impl RoomStore for Recorder {
    async fn load(&self, _: &str, _: &str, _: RoomToken) -> Result<Option<Bytes>, RoomStoreError> {
        Ok(None)
    }

    async fn save_in_order(
        &self,
        _: &str,
        _: &str,
        _: SaveId,
        _: Option<Bytes>,
    ) -> Result<(), RoomStoreError> {
        Ok(())
    }

    async fn contains(&self, _: &str, _: &str) -> Result<bool, RoomStoreError> {
        Ok(false)
    }

    fn can_wake(&self) -> bool {
        self.can_wake
    }

    async fn expire(&self, service: &str, before: SystemTime) -> Result<(), RoomStoreError> {
        if let Some(service) = service.strip_prefix(SEATS_PREFIX) {
            let days = before.elapsed().unwrap().as_secs() / DAY.as_secs();
            self.expiries.note(format!("{service} {days}"));
        }
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn lists_of_seats_expire_30_days_after_their_seats_do() {
    for (can_wake, expected) in [(true, &["Camp 30", "Farm 30", "Zone 30"][..]), (false, &["Camp 37"][..])] {
        let expiries = Journal::default();
        let app = App::for_tests()
            .state(Bank::default())
            .rooms::<Zone>()
            .rooms_as("Farm", Zone::default, |rooms| rooms.saved(SAVE_INTERVAL))
            .rooms_as("Camp", Zone::default, |rooms| rooms.saved(SAVE_INTERVAL).expires(7 * DAY))
            .room_store(Recorder { can_wake, expiries: expiries.clone() });
        let _server = app.local().await.unwrap();
        sleep(Duration::from_secs(6 * 60)).await;

        let seen: BTreeSet<String> = expiries.entries().into_iter().collect();
        assert_eq!(seen.iter().map(String::as_str).collect::<Vec<_>>(), expected, "can wake: {can_wake}");
    }
}
