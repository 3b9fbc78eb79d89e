//! Planted bugs, one for each rule of moves. They rewrite frames in flight, so the shipped code has none.
//! The others are in the application, the settings, the store and the clients.

use std::io;

use clap::ValueEnum;
use dunlin_cluster_proto::frame::{Batch, Client, FrameMessage, UserPushStatus, Versions};
use dunlin_links::{Io, Listening, MemoryNetwork, Network};
use futures_util::future::BoxFuture;
use prost::Message as _;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, duplex, split};

use crate::bug::Bug;

/// A bug that breaks one rule of `docs/design/008-moving-sessions.md` or `012-who-is-alive.md`, or a
/// promise about seats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
pub enum Sabotage {
    /// A node doesn't merge another node's changes into its copy of a session.
    StateNotMerged,
    /// A call from a gate that the session has left runs on its copy.
    LateCallAccepted,
    /// Gates announce no epoch after that of a session's first move.
    EpochNotAnnounced,
    /// A gate that doesn't hold a session confirms pushes to its user.
    PushAcceptedAnywhere,
    /// A gate tells the next one that a session has received all broadcasts.
    PositionsOverstated,
    /// A push doesn't name the login that it is meant for.
    GenerationNotSent,
    /// A new release joins without trying to read the cluster's rooms.
    RoomsNotChecked,
    /// A node passes every readiness check.
    AlwaysReady,
    /// A node doesn't survive a short freeze.
    FreezeKills,
    /// A client rejoins its room without reporting the loss.
    NoticeHidden,
    /// A dead node is removed only after three seconds.
    RemovalDelayed,
    /// The store confirms saves that it doesn't write.
    SaveNotWritten,
    /// A turn ends by `set_deadline` instead of `set_turn_deadline`.
    TurnNotSuspended,
    /// A gate takes a nano client for one that reads notices.
    NoticesSent,
    /// A nano client is welcomed before its gate knows that a handler is seating it.
    WelcomeBeforeSeating,
    /// The same, for dunlin's own client.
    OwnWelcomeBeforeSeating,
    /// A nano client stays connected after it has lost its seat.
    SeatNotRestored,
    /// A nano client stays connected after it has lost its group.
    GroupNotRestored,
    /// A nano client's room ends instead of moving.
    SceneNotMoved,
    /// A client continues before the room that it leaves has run its hook.
    LeaveNotAwaited,
    /// A node measures only half of what its ticks need, so it admits too many matches.
    TicksUnderestimated,
}

impl Sabotage {
    /// Returns the prefix of the cells among which one finds this bug, and a part of the violation there.
    #[must_use]
    pub const fn symptom(self) -> (&'static str, &'static str) {
        match self {
            Self::StateNotMerged => ("gates/stay/back-to-one/110ms", "the copies differ"),
            Self::LateCallAccepted => ("gates/split/one-to-back/1500ms", "ran as the later user"),
            Self::EpochNotAnnounced => ("gates/twice/back-to-one/110ms", "was disturbed"),
            Self::PushAcceptedAnywhere => ("equal/move/", "lost without a notice"),
            Self::PositionsOverstated => ("gates/late/back-to-one/1500ms", "lost without a notice"),
            Self::GenerationNotSent => ("gates/stay/", "after that user's logout"),
            Self::RoomsNotChecked => ("rollout/route/stopfirst/closed", "became ready"),
            Self::AlwaysReady => ("outage/log/node/silence/plain/8000ms", "is still ready"),
            Self::FreezeKills => ("outage/log/node/freeze/plain/1500ms", "returned within its lease"),
            Self::NoticeHidden => ("outage/log/node/kill/plain/", "without a notice"),
            Self::RemovalDelayed => ("outage/log/node/kill/plain/", "after the kill"),
            Self::SaveNotWritten => ("outage/log/node/kill/plain/", "lost the confirmed save"),
            Self::TurnNotSuspended => ("outage/log/all/kill/matches/", "forfeited"),
            Self::NoticesSent => ("gates/stay/", Bug::NoticesSent.symptom()),
            Self::WelcomeBeforeSeating => ("gates/stay/", Bug::WelcomeBeforeSeating.symptom()),
            Self::OwnWelcomeBeforeSeating => ("gates/stay/", "ran in the zone of"),
            Self::SeatNotRestored => ("outage/log/node/kill/", Bug::SeatNotRestored.symptom()),
            Self::GroupNotRestored => ("gates/stay/back-to-one/8000ms", Bug::GroupNotRestored.symptom()),
            Self::SceneNotMoved => ("equal/stop/", Bug::SceneNotMoved.symptom()),
            Self::LeaveNotAwaited => ("gates/move/", "before its leave hook"),
            Self::TicksUnderestimated => ("overload/crowd-6/", "matches run at less than"),
        }
    }

    /// Returns the bug that plants it, if the seeds have the same one.
    pub(super) const fn bug(self) -> Option<Bug> {
        match self {
            Self::SaveNotWritten => Some(Bug::SaveNotWritten),
            Self::NoticesSent => Some(Bug::NoticesSent),
            Self::WelcomeBeforeSeating | Self::OwnWelcomeBeforeSeating => Some(Bug::WelcomeBeforeSeating),
            Self::SeatNotRestored => Some(Bug::SeatNotRestored),
            Self::GroupNotRestored => Some(Bug::GroupNotRestored),
            Self::SceneNotMoved => Some(Bug::SceneNotMoved),
            _ => None,
        }
    }

    fn apply(self, message: &mut FrameMessage) {
        match (self, message) {
            (Self::StateNotMerged, FrameMessage::Altered(change)) => change.client = None,
            (Self::LateCallAccepted, FrameMessage::Call(call))
                if call.session != 0 && call.client.is_none() =>
            {
                // An empty state changes no copy, but this one seems to come from the session's latest gate.
                let versions = Some(Box::new(Versions { epoch: u64::MAX, ..Versions::default() }));
                call.client = Some(Client { versions, ..Client::default() });
                call.logouts = None;
            }
            (Self::EpochNotAnnounced, FrameMessage::Rehome(rehome)) => rehome.epoch = rehome.epoch.min(2),
            (Self::PushAcceptedAnywhere, FrameMessage::UserPushed(response)) => {
                response.status = UserPushStatus::Accepted.into();
                response.queued = vec![true];
            }
            (Self::PositionsOverstated, FrameMessage::Late(done)) => {
                for position in &mut done.positions {
                    position.number = u64::MAX;
                }
            }
            (Self::GenerationNotSent, FrameMessage::Push(push)) => push.generations.clear(),
            _ => {}
        }
    }

    /// Copies one direction of a link, batch by batch.
    async fn relay(
        self,
        mut from: impl AsyncRead + Unpin,
        mut to: impl AsyncWrite + Unpin,
    ) -> io::Result<()> {
        loop {
            let len = from.read_u32().await?;
            if len >> 24 != 0 {
                // This connection uses gRPC, so it is no link.
                to.write_u32(len).await?;
                return tokio::io::copy(&mut from, &mut to).await.map(drop);
            }

            let mut bytes = vec![0; len as usize];
            from.read_exact(&mut bytes).await?;
            let mut batch = Batch::read(bytes.into()).map_err(io::Error::other)?;
            batch
                .frames
                .iter_mut()
                .filter_map(|frame| frame.message.as_mut())
                .for_each(|message| self.apply(message));

            to.write_u32(batch.encoded_len() as u32).await?;
            to.write_all(&batch.encode_to_vec()).await?;
        }
    }
}

#[derive(Debug)]
pub(super) struct SabotagedNetwork {
    pub(super) network: MemoryNetwork,
    pub(super) sabotage: Option<Sabotage>,
}

impl Network for SabotagedNetwork {
    fn listen(&self, addr: &str) -> BoxFuture<'_, io::Result<Box<dyn Listening>>> {
        self.network.listen(addr)
    }

    fn dial(&self, from: &str, addr: &str) -> BoxFuture<'_, io::Result<Box<dyn Io>>> {
        let dialing = self.network.dial(from, addr);
        let Some(sabotage) = self.sabotage else { return dialing };
        Box::pin(async move {
            let (near, far) = duplex(256 * 1024);
            let ((from_opener, to_opener), (from_other, to_other)) = (split(far), split(dialing.await?));
            tokio::spawn(async move {
                tokio::select! {
                    _ = sabotage.relay(from_opener, to_other) => {}
                    _ = sabotage.relay(from_other, to_opener) => {}
                }
            });
            Ok(Box::new(near) as Box<dyn Io>)
        })
    }
}
