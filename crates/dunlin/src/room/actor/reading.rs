//! Decides whether this release can read a room, including its scheduled calls. Also samples the open rooms
//! for a joining node, which asks the same question about its own release.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use dunlin_cluster_proto::rooms::{RoomId, RoomKey, RoomToken};
use dunlin_files::chain;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, timeout, timeout_at};

use super::draining::Drain;
use super::mounted::MountedService;
use crate::context::{AppContext, contain};
use crate::room::handle::node::LocalService as _;
use crate::room::handle::{Instance, Room};
use crate::room::limits::{INSPECTIONS_MAX, LARGE_SAMPLE_TIME, SAMPLE_TIME, SAMPLES_MAX};
use crate::room::state::codec::{Codec, CodecError, ReadPurpose};
use crate::room::state::packed::{PackedCall, PackedRoom};
use crate::room::state::samples::{Declared, Mismatch, Sample};
use crate::room::state::strikes::Exposure;
use crate::service::AnyValue;

/// Stands for a room's opening in a strike that its sample has earned. No room has this token.
const CHECK_TOKEN: RoomToken = RoomToken::new(0, 0);

impl MountedService {
    /// Decodes a stored or arriving room in order to run it.
    pub(super) fn decode(
        &self,
        codec: &Codec,
        id: &RoomId,
        state: &[u8],
    ) -> Result<PackedRoom<AnyValue>, CodecError> {
        let read = codec.read(state, ReadPurpose::Run);
        if let Err(CodecError::Strike(strike)) = &read {
            self.table.strike(id, &strike.to_string(), Exposure::Players);
        }
        let (mut room, unread) = read?;

        let error = if let Some(app) = self.app()
            && app.gate.checks_rooms
        {
            let lost_fields = codec.check_unread(&mut room, &unread).err();
            // Only deadlines are validated when they are set, and retried forever. A timer that never fit its
            // handler must not lock its room.
            let mut deadlines = room.scheduled.iter().filter(|call| call.deadline.is_some());
            lost_fields.or_else(|| deadlines.find_map(|call| call_error(&app, call)))
        } else {
            None
        };
        if let Some(error) = error {
            contain("dropping a room", || drop(room));
            return Err(error);
        }

        self.table.log_unread(&id.key.key, &unread);
        Ok(room)
    }

    /// Returns the parts of a sample that this node, which is joining, can't read.
    pub(super) fn try_sample(&self, sample: &Sample) -> Vec<Mismatch> {
        if let Some(running) = &sample.declared {
            return self.compare_declared(running);
        }
        // Its hosts wouldn't vouch for it anyway.
        if self.table.strikes_of(&sample.key).is_some() {
            return Vec::new();
        }
        self.read_sample(sample).unwrap_or_else(|error| whole_room(error.to_string()))
    }

    /// Returns the parts of a sample that this running node can't read. A room with strikes counts as
    /// unreadable, because reading it may block all other rooms again.
    pub(super) fn confirm_sample(&self, sample: &Sample) -> Vec<Mismatch> {
        if let Some(running) = &sample.declared {
            return self.compare_declared(running);
        }
        if let Some(record) = self.table.strikes_of(&sample.key) {
            return whole_room(record.cause);
        }

        let error = match self.read_sample(sample) {
            Ok(mismatches) => return mismatches,
            Err(error) => error,
        };
        // A check counts only the first strike, so a parked room always has the token of a real failure.
        if let CodecError::Strike(strike) = &error
            && self.table.strikes_of(&sample.key).is_none()
        {
            let key = RoomKey::new(self.table.name.clone(), sample.key.as_str());
            self.table.strike(&RoomId { key, token: CHECK_TOKEN }, &strike.to_string(), Exposure::Players);
        }
        whole_room(error.to_string())
    }

    fn compare_declared(&self, running: &Declared) -> Vec<Mismatch> {
        let own = self.codec.as_ref().and_then(Codec::readable);
        own.and_then(|own| own.lack(running)).map_or_else(Vec::new, whole_room)
    }

    /// Returns the scheduled calls that this node can't read. Fails if it can't read the room at all.
    fn read_sample(&self, sample: &Sample) -> Result<Vec<Mismatch>, CodecError> {
        let (Some(codec), Some(app)) = (&self.codec, self.app()) else { return Ok(Vec::new()) };
        let (mut room, unread) = codec.read(sample.state.as_bytes(), ReadPurpose::Check)?;
        let has_all_fields = codec.check_unread(&mut room, &unread);

        let calls = room.scheduled.iter().enumerate().filter_map(|(index, call)| {
            Some(Mismatch { call: Some(index), error: call_error(&app, call)?.to_string() })
        });

        let mismatches = calls.collect();
        contain("dropping a room", || drop(room));
        has_all_fields.map(|()| mismatches)
    }

    pub(super) async fn sample_open_rooms(self: Arc<Self>) -> Vec<Sample> {
        let mut rooms = self.rooms_to_sample().into_iter();
        let began = Instant::now();
        let mut deadline = began + SAMPLE_TIME;

        // Each room holds a reference while it is being serialized.
        let sampling = Arc::new(());
        let mut copying = FuturesUnordered::new();
        let declared = self.codec.as_ref().and_then(Codec::writable);
        let mut samples = Vec::from_iter(declared.map(Sample::of_declared));

        while !Sample::is_full(&samples) {
            for room in rooms.by_ref().take(INSPECTIONS_MAX - copying.len()) {
                copying.push(self.clone().copy(room, Arc::downgrade(&sampling)));
            }
            match timeout_at(deadline, copying.next()).await {
                Ok(Some(sample)) => samples.extend(sample),
                // A large room may be the only one that the joining node can't read.
                Err(_) if Arc::strong_count(&sampling) > 1 && began.elapsed() < LARGE_SAMPLE_TIME => {
                    deadline += SAMPLE_TIME;
                }
                Ok(None) | Err(_) => break,
            }
        }
        samples
    }

    /// Starts with one room for each scheduled route, so that a rare route isn't missed.
    fn rooms_to_sample(&self) -> Vec<Room> {
        let mut routes = BTreeSet::new();
        // A job would start a room that hasn't had its first call.
        let settled = self.rooms().into_iter().filter(Room::is_settled);
        let (first, others): (Vec<_>, Vec<_>) = settled.partition(|room| {
            let known = routes.len();
            routes.extend(room.scheduled_routes());
            routes.len() > known
        });
        first.into_iter().chain(others).take(SAMPLES_MAX).collect()
    }

    /// Serializes a room between two calls, unless `sampling` is over by then. This neither resets its idle
    /// timeout nor causes a save.
    async fn copy(self: Arc<Self>, room: Room, sampling: Weak<()>) -> Option<Sample> {
        let copying = room.mailbox().ask(None, move |instance| {
            Box::pin(async move {
                let _sampling = sampling.upgrade()?;
                let Instance { value, room } = instance;
                if let Some(work) =
                    self.external.as_ref().and_then(|rooms| rooms.drain(value, room, Drain::Value))
                {
                    timeout(LARGE_SAMPLE_TIME, work).await.ok()?;
                }
                self.codec.as_ref()?.write(room.packed(Vec::new()), value).ok()
            })
        });

        let state = copying.ok()?.await.ok()??;
        Some(Sample::new(room.key(), &state))
    }

    pub(super) fn app(&self) -> Option<Arc<AppContext>> {
        self.table.started().ok()?.parts.groups().app().upgrade()
    }
}

fn whole_room(error: String) -> Vec<Mismatch> {
    vec![Mismatch { call: None, error }]
}

/// Returns why no handler of this release accepts a scheduled call.
fn call_error(app: &AppContext, call: &PackedCall) -> Option<CodecError> {
    let cause = match app.own_routes().ok()?.own(&call.route) {
        None => "this release has no such route".to_owned(),
        Some(entry) => {
            let mut cause = Some("decoding its payload panicked".to_owned());
            contain("decoding a payload", || {
                cause = entry.check_payload(&call.body).err().map(|error| chain(&error));
            });
            cause?
        }
    };
    Some(CodecError::Call { route: call.route.clone(), cause })
}
