//! Rooms moving off a stopping node. Each room counts its calls, and the next node must continue from the
//! same count.

use dunlin_cluster_proto::rooms::{RoomId, RoomOutput};
use dunlin_ids::NodeId;

use super::fault::Fault;
use super::nodes::{Phase, Reading, Room};
use super::world::World;
use crate::Verdict;

impl World {
    /// Handles a node's output about a moving room.
    pub(super) fn take_move(&mut self, id: NodeId, output: RoomOutput) -> Verdict {
        let (now, time, fault) = (self.now, self.time(), self.fault);
        let is_slow = self.rng.u8(..) < 20;
        let delay = self.rng.u64(0..if is_slow { 4_000 } else { 30 });
        if let RoomOutput::Stop(room) = &output {
            // It stops between two calls.
            self.runs.remove(&room.key);
        }
        let node = self.node(id);
        match output {
            RoomOutput::Stop(room) => {
                let state = node.rooms.get_mut(&room.key).filter(|own| own.token == room.token);
                let state = state.filter(|own| matches!(own.phase, Phase::Stays(_))).map(|own| {
                    if fault != Some(Fault::NotStopped) {
                        own.phase = Phase::Stopped;
                    }
                    own.calls.to_be_bytes().to_vec().into()
                });
                node.directory.handle_stopped(time, &room, state);
            }
            RoomOutput::Read { room, state } => {
                let calls = u64::from_be_bytes(state.as_ref().try_into().unwrap());
                node.reading.push(Reading { at: now + delay, room, calls });
            }
            RoomOutput::Begin(room) => {
                let calls = node.read.remove(&room).ok_or_else(|| format!("{room:?} was not read"))?;
                let is_up = node.stops_at.is_none_or(|at| at > now);
                if is_up {
                    let phase = Phase::Stays(now + 3_000);
                    let begun = Room { token: room.token, phase, is_used: true, is_moving: false, calls };
                    if let Some(earlier) = node.rooms.insert(room.key.clone(), begun) {
                        return Err(format!("{room:?} arrives on the node of {earlier:?}"));
                    }
                }
                node.directory.handle_begun(time, &room, is_up);
            }
            RoomOutput::Discard(room) => drop(node.read.remove(&room)),
            RoomOutput::Moved { room, .. } => {
                self.tally.moves += 1;
                self.end_moved(id, &room);
            }
            RoomOutput::Kept(room) => {
                if let Some(own) = node.rooms.get_mut(&room.key).filter(|own| own.token == room.token) {
                    own.is_moving = false;
                    if own.phase == Phase::Stopped {
                        own.phase = Phase::Stays(now + 1_000);
                    }
                }
            }
            output => return Err(format!("{output:?} is about no move")),
        }
        Ok(())
    }

    fn end_moved(&mut self, id: NodeId, room: &RoomId) {
        let time = self.time();
        let node = self.node(id);
        node.rooms.remove(&room.key);
        node.directory.handle_ended(time, room);
    }

    /// Checks that a handled call's number follows the previous one, whichever node handled that. The count
    /// restarts after a stall or when the room ends.
    pub(super) fn count_call(&mut self, host: NodeId, room: &RoomId) -> Verdict {
        self.tally.calls += 1;
        let own = self.node(host).rooms.get_mut(&room.key).unwrap();
        own.calls += 1;
        let calls = own.calls;
        let before = self.responses.insert(room.key.clone(), calls).unwrap_or_default();
        if calls == 1 || calls == before + 1 || self.has_stalls() {
            return Ok(());
        }
        Err(format!("{room:?} has lost calls: {calls} after {before}"))
    }
}
