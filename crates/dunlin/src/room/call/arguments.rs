//! Argument extraction for a room's handlers, hooks and ticks: the usual extractors, plus the room itself.

use crate::error::{Error, Result};
use crate::room::actor::mounted::Leaver;
use crate::room::handle::Room;
use crate::room::state::Left;
use crate::service::{AppParts, Call, Extract, FromApp, Needs, Uid};
use crate::session::Session;

/// An argument of a room's handler: the [`Room`], or any type that implements [`Extract`].
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be an argument of a handler",
    label = "not an extractor",
    note = "to read the payload as `{Self}`, take `Msg(value): Msg<{Self}>` and derive `serde::Deserialize` for it",
    note = "a state of the application is taken as `State(state): State<{Self}>`"
)]
pub trait RoomArgument: Sized {
    /// What is extracted before the call reaches the room.
    type Part: Send + 'static;

    /// Whether the argument reads the payload.
    const READS_BODY: bool;

    /// Extracts [`Part`](Self::Part) from the call.
    ///
    /// # Errors
    ///
    /// Same as [`Extract::extract`].
    fn extract(call: &mut Call) -> Result<Self::Part>;

    /// Completes the argument when the call starts.
    fn complete(part: Self::Part, room: &Room) -> Self;

    /// Declares the argument's dependencies when the application is built.
    fn needs(needs: &mut Needs);
}

impl<T: Extract + 'static> RoomArgument for T {
    type Part = Self;

    const READS_BODY: bool = T::READS_BODY;

    fn extract(call: &mut Call) -> Result<Self> {
        T::extract(call)
    }

    fn complete(part: Self, _: &Room) -> Self {
        part
    }

    fn needs(needs: &mut Needs) {
        T::needs(needs);
    }
}

impl RoomArgument for Room {
    type Part = ();

    const READS_BODY: bool = false;

    fn extract(_: &mut Call) -> Result<()> {
        Ok(())
    }

    fn complete((): (), room: &Self) -> Self {
        room.clone()
    }

    fn needs(_: &mut Needs) {}
}

/// An argument of a room's hook or tick: the [`Room`], or any type that implements [`FromApp`].
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be an argument of a hook or tick of a room",
    label = "not known without a call",
    note = "hooks and ticks belong to no call: they can take `Room`, `State<T>`, `Groups`, `Timers`, `Users`, `Rooms` and `Cluster`"
)]
pub trait FromRoom: Sized + Send {
    /// Extracts the argument from the room or the application.
    ///
    /// # Errors
    ///
    /// Fails if the application doesn't provide the value.
    fn from_room(room: &Room, app: &AppParts) -> Result<Self>;

    /// Declares the argument's dependencies when the application is built.
    fn room_needs(needs: &mut Needs);
}

impl<T: FromApp> FromRoom for T {
    fn from_room(_: &Room, app: &AppParts) -> Result<Self> {
        T::from_app(app)
    }

    fn room_needs(needs: &mut Needs) {
        T::app_needs(needs);
    }
}

impl FromRoom for Room {
    fn from_room(room: &Room, _: &AppParts) -> Result<Self> {
        Ok(room.clone())
    }

    fn room_needs(_: &mut Needs) {}
}

/// An argument of a `#[left]` hook: the [`Session`] that left, its [`Uid`], the reason ([`Left`]), or any
/// type that implements [`FromRoom`].
///
/// A hook that takes `Uid` fails, without running, for a guest. To handle guests too, take `Option<Uid>`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be an argument of a method with `#[left]`",
    label = "not known of a member that has left",
    note = "it can take `Session`, `Uid`, `Left`, `Room`, `State<T>`, `Groups`, `Timers`, `Users`, `Rooms` and `Cluster`"
)]
pub trait FromLeaver: Sized + Send {
    /// Extracts the argument from the member that left, the room or the application.
    ///
    /// # Errors
    ///
    /// Fails if the application doesn't provide the value.
    fn from_leaver(leaver: &Leaver, room: &Room, app: &AppParts) -> Result<Self>;

    /// Declares the argument's dependencies when the application is built.
    fn leaver_needs(needs: &mut Needs);
}

impl<T: FromRoom> FromLeaver for T {
    fn from_leaver(_: &Leaver, room: &Room, app: &AppParts) -> Result<Self> {
        T::from_room(room, app)
    }

    fn leaver_needs(needs: &mut Needs) {
        T::room_needs(needs);
    }
}

impl FromLeaver for Session {
    fn from_leaver(leaver: &Leaver, _: &Room, _: &AppParts) -> Result<Self> {
        Ok(leaver.session.clone())
    }

    fn leaver_needs(_: &mut Needs) {}
}

impl FromLeaver for Uid {
    fn from_leaver(leaver: &Leaver, _: &Room, _: &AppParts) -> Result<Self> {
        let uid = leaver.session.uid().map(Self);
        uid.ok_or_else(|| Error::unauthenticated("the member that left is not logged in; take `Option<Uid>`"))
    }

    fn leaver_needs(_: &mut Needs) {}
}

impl FromLeaver for Option<Uid> {
    fn from_leaver(leaver: &Leaver, _: &Room, _: &AppParts) -> Result<Self> {
        Ok(leaver.session.uid().map(Uid))
    }

    fn leaver_needs(_: &mut Needs) {}
}

impl FromLeaver for Left {
    fn from_leaver(leaver: &Leaver, _: &Room, _: &AppParts) -> Result<Self> {
        Ok(leaver.why)
    }

    fn leaver_needs(_: &mut Needs) {}
}

/// An argument of a `#[dropped]` or `#[reconnected]` hook: the member's [`Session`], its [`Uid`], or any type
/// that implements [`FromRoom`].
///
/// A hook that takes `Uid` fails, without running, for a guest. To handle guests too, take `Option<Uid>`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be an argument of a method with `#[dropped]` or `#[reconnected]`",
    label = "not known of a member",
    note = "it can take `Session`, `Uid`, `Room`, `State<T>`, `Groups`, `Timers`, `Users`, `Rooms` and `Cluster`"
)]
pub trait FromMember: Sized + Send {
    /// Extracts the argument from the member, the room or the application.
    ///
    /// # Errors
    ///
    /// Fails if the application doesn't provide the value.
    fn from_member(member: &Session, room: &Room, app: &AppParts) -> Result<Self>;

    /// Declares the argument's dependencies when the application is built.
    fn member_needs(needs: &mut Needs);
}

impl<T: FromRoom> FromMember for T {
    fn from_member(_: &Session, room: &Room, app: &AppParts) -> Result<Self> {
        T::from_room(room, app)
    }

    fn member_needs(needs: &mut Needs) {
        T::room_needs(needs);
    }
}

impl FromMember for Session {
    fn from_member(member: &Session, _: &Room, _: &AppParts) -> Result<Self> {
        Ok(member.clone())
    }

    fn member_needs(_: &mut Needs) {}
}

impl FromMember for Uid {
    fn from_member(member: &Session, _: &Room, _: &AppParts) -> Result<Self> {
        let uid = member.uid().map(Self);
        uid.ok_or_else(|| Error::unauthenticated("the member is not logged in; take `Option<Uid>`"))
    }

    fn member_needs(_: &mut Needs) {}
}

impl FromMember for Option<Uid> {
    fn from_member(member: &Session, _: &Room, _: &AppParts) -> Result<Self> {
        Ok(member.uid().map(Uid))
    }

    fn member_needs(_: &mut Needs) {}
}
