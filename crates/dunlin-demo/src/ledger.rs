//! The ledger: a service that reports each handled request to the checker.
//!
//! Its calls are dispatched by session, so about two in three are forwarded to another node.

use std::sync::Arc;

use dunlin::{App, Msg, Result, Session, service};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::checker::{Checker, Incarnation};
use crate::messages::{Record, Recorded};

/// The checker that all nodes and bots share.
pub(crate) type SharedChecker = Arc<Mutex<Checker>>;

/// The ledger of one node incarnation.
pub(crate) struct Ledger {
    node: String,
    incarnation: Incarnation,
    checker: SharedChecker,
}

#[service]
impl Ledger {
    /// Records a session's request.
    #[request]
    async fn record(&self, session: Session, Msg(record): Msg<Record>) -> Result<Recorded> {
        let mut checker = self.checker.lock();
        let session = session.id().get();
        checker.handle_known(self.incarnation, session);
        checker.handle_handled(self.incarnation, session, record.number);
        Ok(Recorded { number: record.number, node: self.node.clone() })
    }
}

/// Adds the ledger to a node, and reports the node's sessions to the checker.
pub(crate) fn serve_ledger(app: App, node: &str, incarnation: Incarnation, checker: &SharedChecker) -> App {
    let opened = checker.clone();
    let resumed = checker.clone();
    let closed = checker.clone();
    app.service(Ledger { node: node.to_owned(), incarnation, checker: checker.clone() })
        .dispatch_by("Ledger", |call| call.session().id().get().to_be_bytes().to_vec())
        .on_opened(move |session| opened.lock().handle_opened(incarnation, session.id().get()))
        .on_resumed(move |session, _| resumed.lock().handle_resumed(incarnation, session.id().get()))
        .on_closed(move |session, _| {
            closed.lock().handle_forgotten(Instant::now(), incarnation, session.id().get());
        })
}
