//! What follows a failed join: `onLeave`, if `js/joins.js` finds that `onJoin` has left something behind.

use dunlin::{Room, Session};
use tokio::runtime::Handle;

use crate::embedder::Handles;
use crate::handler::Handler;
use crate::script::Script;

/// The route that makes a quiet room clean up after a join that has timed out.
pub(crate) const CLEAN_UP: &str = "$cleanUp";

/// Calls [`CLEAN_UP`] if it is dropped with its join, which is all that a handler notices of its timeout.
pub(crate) struct TimeoutGuard<'a>(Option<&'a Handles>);

impl<'a> TimeoutGuard<'a> {
    pub(crate) const fn new(handles: Option<&'a Handles>) -> Self {
        Self(handles)
    }

    pub(crate) fn disarm(mut self) {
        self.0 = None;
    }
}

impl Drop for TimeoutGuard<'_> {
    fn drop(&mut self) {
        let (Some(handles), Ok(runtime)) = (self.0, Handle::try_current()) else { return };
        let room = handles.rooms.room(handles.room.key());
        let route = format!("{}.{CLEAN_UP}", handles.room.service());

        runtime.spawn(async move {
            // If this fails, the room's next handler cleans up.
            room.call::<()>(&route, &()).await.ok();
        });
    }
}

/// Lets the script clean up after a session that hasn't become a member.
pub(crate) async fn clean_up(script: &mut Script, room: &Room, session: &Session) {
    let user = session.uid();
    let has_other_seat = user.is_some() && room.members().iter().any(|member| member.uid() == user);
    let why = if has_other_seat { "replaced" } else { "failed" };

    // The client receives the join's own error.
    let result = script.run(Handler::FailedJoin { session, why }, b"null").await;
    if let Err(thrown) = result
        && thrown.rejection.is_none()
    {
        script.embedder().log("mistake", &format!("`onLeave` failed: {thrown}"));
    }
    script.forget(session);
}
