//! Removes an ended session from its groups. A session in very many groups leaves them in batches, so that
//! its shard can serve other clients in between.

use std::sync::Arc;

use tokio::runtime::Handle;

use super::{Closing, GroupInner};
use crate::session::SessionId;

/// Groups per batch. One batch takes under a millisecond.
const BATCH: usize = 1024;

/// Removes an ended session from the first [`BATCH`] groups at once, and from the rest in a task on the
/// current runtime. It drops `closing` after the last one.
pub(crate) fn leave_all(mut groups: Vec<Arc<GroupInner>>, id: SessionId, closing: Option<Closing>) {
    let later = groups.split_off(groups.len().min(BATCH));
    forget(groups, id);
    if later.is_empty() {
        return;
    }
    match Handle::try_current() {
        Ok(runtime) => drop(runtime.spawn(async move {
            let mut later = later.into_iter();
            while later.len() > 0 {
                tokio::task::yield_now().await;
                forget(later.by_ref().take(BATCH), id);
            }
            drop(closing);
        })),
        Err(_) => forget(later, id),
    }
}

fn forget(groups: impl IntoIterator<Item = Arc<GroupInner>>, id: SessionId) {
    for group in groups {
        group.forget(id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::app::App;
    use crate::context::AppContext;
    use crate::growth::growth;
    use crate::session::{CloseReason, Session};

    /// These tests need no connection. `add` rejects a session without one, so they call `admit`.
    fn app() -> Arc<AppContext> {
        App::new().into_shard().app.clone()
    }

    #[test]
    #[ignore = "measures: runs alone"]
    fn cost_of_leaving_a_group_does_not_grow_with_the_number_of_groups() {
        let grown = growth([1_000, 50_000], |count| {
            let app = app();
            let session = Session::unconnected(app.clone());
            let groups: Vec<_> =
                (0..count).map(|number| app.groups.local(&format!("room-{number}"))).collect();
            for group in &groups {
                group.admit(&session).unwrap();
            }
            let begin = std::time::Instant::now();
            for group in groups.iter().step_by(count / 1_000) {
                group.remove(&session).unwrap();
            }
            begin.elapsed()
        });
        assert!(grown < 15.0, "{grown:.1} times as long");
    }

    #[tokio::test]
    async fn a_session_in_thousands_of_groups_leaves_them_in_batches() {
        let app = app();
        let session = Session::unconnected(app.clone());
        let groups: Vec<_> =
            (0..3 * BATCH).map(|number| app.groups.local(&format!("room-{number}"))).collect();
        for group in &groups {
            group.admit(&session).unwrap();
        }
        let joined = || groups.iter().map(|group| group.count()).sum::<usize>();
        session.finish(&CloseReason::ByClient, || {});
        assert_eq!(joined(), 2 * BATCH);
        let mut steps = 0;
        while joined() > 0 {
            tokio::task::yield_now().await;
            steps += 1;
            assert!(steps < 10, "{} memberships are left", joined());
        }
        assert!(steps >= 2, "other tasks ran only {steps} times");
    }
}
