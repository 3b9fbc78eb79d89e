//! The room's task during a move: it *stops* between two calls, lets the directory *carry* its state, and
//! then asks its members to *follow*. `crates/dunlin/docs/rooms.md` has the whole path.

use bytes::Bytes;
use dunlin_cluster_proto::rooms::limits::{PIECE_LEN, PIECES_TIMEOUT};
use tokio::time::{Instant, timeout};

use super::Actor;
use super::draining::Drain;
use crate::error::Result;
use crate::room::handle::Instance;
use crate::room::handle::node::LocalService as _;
use crate::room::limits::{MOVE_TIME, SETTLE_TIME};
use crate::room::state::codec::{Codec, CodecError};
use crate::room::state::life::{Content, Event};
use crate::room::state::packed::{PackedRoom, PackedSync};
use crate::room::sync::Syncer;
use crate::service::AnyValue;
use crate::service::Clearance;
use crate::session::SessionId;

type Write = fn(&Codec, PackedRoom<()>, &mut AnyValue) -> Result<Bytes, CodecError>;

impl Actor {
    /// Stops the room for a move, while calls wait in the mailbox.
    pub(super) async fn stop_for_move(&mut self) {
        self.stopped_at = Some(std::time::Instant::now());
        let time = SETTLE_TIME * self.instance.room.slowness();
        if self.is_external() {
            self.drain_for_move(time).await;
        }

        // A gate must receive the response to an entering call before it learns of the room's next host.
        let sent = timeout(time, self.instance.room.entry_responses_sent()).await;
        match sent {
            Ok(()) => self.instance.room.record(Event::StoppedForMove { until: Instant::now() + time }),
            Err(_) => self.carry(Content::Nothing).await,
        }
    }

    /// Packs the room for its next host, and waits until that node has taken it, or the room stays here.
    pub(super) async fn carry(&mut self, content: Content) {
        let room = self.instance.room.clone();
        // Listen for the outcome before `respond_to_stop`, which can trigger it right away.
        let outcome = room.move_outcome();
        let packed = match content {
            Content::Value => self.pack_for_move().await,
            Content::FinalState => room.pack_finished(),
            Content::Nothing => None,
        };
        let has_pieces = packed.as_ref().is_some_and(|state| state.len() > PIECE_LEN);
        let time = if has_pieces { MOVE_TIME + PIECES_TIMEOUT } else { MOVE_TIME };
        room.respond_to_stop(packed);

        // Without an outcome in time, the room stays here.
        let next = timeout(time * room.slowness(), outcome).await.ok().and_then(Result::ok).flatten();
        if let Some(began) = self.stopped_at.take() {
            self.mounted.table.count(|meter| meter.moved(next.is_some(), began));
        }

        if let Some(next) = next {
            room.ask_members_to_follow(&next);
        }
    }

    async fn pack_for_move(&mut self) -> Option<Bytes> {
        // Flush before packing, so that the next node's clock continues from this round.
        self.send_farewells().await;
        self.drain(Drain::Parts(&[])).await;
        self.with_syncer(Syncer::flush);

        if !self.drain_value().await {
            return None;
        }

        // Late rooms are numerous, and the next host reads the state anyway. If it can't, the retry checks
        // it.
        let is_first = !std::mem::replace(&mut self.has_tried_move, true);
        let write = if is_first && self.mounted.moves_late() { Codec::write_unchecked } else { Codec::write };
        let sync = self.syncer.as_ref().map(|syncer| syncer.pack());
        let room = &self.instance.room;
        let clearances = room.pack_clearances();
        let held = room.pack_held_seats();
        self.pack_with(write, sync, clearances, held).ok()
    }

    /// Serializes the room for another node or a store.
    pub(super) fn pack(&mut self, sync: Option<PackedSync>) -> Result<Bytes, CodecError> {
        self.pack_with(Codec::write, sync, Vec::new(), Vec::new())
    }

    fn pack_with(
        &mut self,
        write: Write,
        sync: Option<PackedSync>,
        clearances: Vec<(SessionId, Clearance)>,
        held: Vec<(SessionId, Option<String>)>,
    ) -> Result<Bytes, CodecError> {
        let codec = self.mounted.codec.as_ref().ok_or(CodecError::Ephemeral)?;
        let now = Instant::now();
        let Instance { value, room } = &mut self.instance;
        let packed = PackedRoom { sync, clearances, held, ..room.packed(self.ticks.waits(now).collect()) };
        room.handle_packed(&packed);

        match write(codec, packed, value) {
            Ok(state) => {
                self.set_unsavable(self.flaw().as_ref().map(|flaw| flaw as _));
                Ok(state)
            }
            Err(error) => {
                self.mounted.table.log_unwritable(room, &error);
                self.set_unsavable(Some(&error));
                Err(error)
            }
        }
    }
}
