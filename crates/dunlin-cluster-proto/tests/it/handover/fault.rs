//! Handover bugs. They are injected into the simulated gates to keep them out of the shipped code.

use dunlin_cluster_proto::handover::event::{Effect, Output, Step};

use super::world::Trouble;

/// An injected fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// A backend accepts an older `Rehome` after a newer one.
    RehomeOvertaken,
    /// A new gate's confirmation is lost with its link and never resent.
    InstalledLost,
    /// A gate whose copy is stale is not asked to discard it.
    RevokeMissing,
    /// The new gate starts calls while earlier ones run at the old gate.
    CallsNotHeld,
    /// Packets that arrive after the claim stay at the old gate.
    LateDropped,
    /// The old gate starts calls that the new one may have started.
    CallsRepeated,
    /// The new gate doesn't respond to requests that were running at a lost gate.
    ResponsesMissing,
    /// A backend sends pushes to the new gate before its confirmation has arrived there.
    PushesNotHeld,
    /// A backend sends its confirmation straight to the new gate.
    ConfirmedDirectly,
    /// Gates neither send nor relay confirmations.
    ConfirmationDropped,
    /// The new gate does not release a node that has confirmed.
    ReleaseMissing,
    /// An announcement is lost with its link and never resent.
    AnnouncementLost,
    /// The new gate delivers its own pushes while earlier ones go through the old gate.
    DetourMissing,
    /// The new gate sends pushes on the detour after its confirmation.
    DetourNotHeld,
    /// No wait has a deadline.
    TimerMissing,
    /// The client is not notified of an interrupted move.
    GapMissing,
}

impl Fault {
    pub(crate) const ALL: [Self; 16] = [
        Self::RehomeOvertaken,
        Self::InstalledLost,
        Self::RevokeMissing,
        Self::CallsNotHeld,
        Self::LateDropped,
        Self::CallsRepeated,
        Self::ResponsesMissing,
        Self::PushesNotHeld,
        Self::ConfirmedDirectly,
        Self::ConfirmationDropped,
        Self::ReleaseMissing,
        Self::AnnouncementLost,
        Self::DetourMissing,
        Self::DetourNotHeld,
        Self::TimerMissing,
        Self::GapMissing,
    ];

    /// Removes the actions that a gate with this fault skips.
    pub(crate) fn spoil(self, output: &mut Output) {
        output.steps.retain(|step| match step {
            Step::RepeatInstalled(_) => self != Self::InstalledLost,
            Step::Confirm { .. } => self != Self::ConfirmationDropped,
            Step::Release(_) => self != Self::ReleaseMissing,
            Step::RepeatAnnouncement(..) => self != Self::AnnouncementLost,
            Step::HoldPushes => self != Self::DetourNotHeld,
            Step::WakeAt(_) => self != Self::TimerMissing,
            _ => true,
        });
        output.effects.retain(|effect| match effect {
            Effect::ContinueWithout(_) => self != Self::ResponsesMissing,
            Effect::ReportGap(_) => self != Self::GapMissing,
            _ => true,
        });
    }

    /// The simulation that looks for the fault.
    pub(crate) const fn trouble(self) -> Trouble {
        match self {
            Self::InstalledLost
            | Self::RevokeMissing
            | Self::CallsRepeated
            | Self::ResponsesMissing
            | Self::AnnouncementLost
            | Self::TimerMissing
            | Self::GapMissing => Trouble::LostLinks,
            _ => Trouble::Delays,
        }
    }
}
