//! A session's *home*: where its client is connected, and how this node reaches a client on another gate.
//!
//! Most sessions are connected to a local shard. They never use [`RemoteGate`]: pushes go to their own queue.

use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;
use dunlin_ids::NodeId;

use super::{BindError, CloseReason, PushContent, PushError, Session, SessionId};
use crate::context::AppContext;
use crate::edge::{ShardHandle, SlotKey};
use crate::service::BoxFuture;

pub(crate) enum Home {
    /// Connected to a shard on this node.
    Shard {
        shard: Arc<ShardHandle>,
        /// The slot in the shard's connection table.
        slot: SlotKey,
    },
    /// Connected to another gate, which forwards the session's calls to this node.
    Gate(Arc<dyn RemoteGate>),
    /// Not connected: the session belongs to a server-side call.
    NoClient(Arc<AppContext>),
}

/// A session's current home. The session can move to another gate while you hold this.
pub(crate) enum HomeRef<'a> {
    /// The original home, or the home after one of the first few moves.
    Kept(&'a Home),
    /// The home after many moves.
    Later(Arc<Home>),
}

impl Deref for HomeRef<'_> {
    type Target = Home;

    #[inline]
    fn deref(&self) -> &Home {
        match self {
            Self::Kept(home) => home,
            Self::Later(home) => home,
        }
    }
}

/// A remote session, and the [generation](Session::generation) that a push to it is meant for.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Addressee {
    pub(crate) id: SessionId,
    pub(crate) generation: u32,
}

impl Addressee {
    pub(crate) fn of(session: &Session) -> Self {
        Self { id: session.id(), generation: session.generation() }
    }
}

/// The maximum number of sessions per [`RemoteGate::push`] call.
pub(crate) const REMOTE_SESSIONS_MAX: usize = 16_384;

/// The gate of a session whose client is connected to another node.
///
/// The methods queue a message and return. If the gate is unreachable, the message is lost. To recover, the
/// gate resends a session's state with its next call, and reports which sessions still exist once the link is
/// back.
pub(crate) trait RemoteGate: Send + Sync {
    fn node(&self) -> NodeId;

    fn app(&self) -> &Arc<AppContext>;

    /// Whether the gate speaks another protocol, such as that of Go's nano.
    fn is_bridged(&self) -> bool {
        false
    }

    /// Sends a push to at most [`REMOTE_SESSIONS_MAX`] of the gate's sessions.
    fn push(&self, push: &PushContent<'_>, sessions: &[Addressee]) -> Result<(), PushError>;

    /// Sends the state of this node's copy. The session is locked meanwhile.
    #[cfg(feature = "cluster")]
    fn update(&self, update: dunlin_cluster_proto::frame::Altered);

    /// Whether one of the session's ordered calls is running or queued on this node.
    #[cfg(feature = "cluster")]
    fn is_serving(&self, session: SessionId) -> bool;

    /// Forwards an encoded packet for a session that has moved from this node to the gate.
    fn forward(&self, session: SessionId, packet: Bytes);

    /// Asks the gate to end a session.
    fn request_end(&self, session: SessionId, reason: &CloseReason);

    /// Asks the gate to log the session in. `None` if the gate has no login directory, so this node must bind
    /// it.
    fn log_in<'a>(
        &'a self,
        session: &'a Session,
        uid: &'a Arc<str>,
    ) -> Option<BoxFuture<'a, Result<(), BindError>>>;
}

/// A session change that is sent to the other nodes with a copy.
#[derive(Debug, Clone, Copy)]
pub(crate) enum SessionChange<'a> {
    Bound,
    Unbound,
    /// The login's token changed.
    Token,
    /// These [`Session::share`] values were set or removed.
    SharedValues(&'a [(&'a str, Option<Bytes>)]),
    Claims,
    /// A validation has replaced the claims and the previous one's grants.
    Granted,
    /// The validators have admitted the client again, with a renewed login.
    Renewed,
    /// The validators have approved the login at a later time.
    Approved,
    /// The client disconnected (`true`) or resumed.
    Detached(bool),
}

#[cfg(all(test, feature = "cluster"))]
mod tests {
    use std::sync::Mutex;

    use dunlin_wire::ClientAbilities;

    use dunlin_cluster_proto::frame::Altered;

    use super::*;
    use crate::app::App;
    use crate::session::{SessionSeed, Transport};

    /// A gate that records its messages.
    struct Recorder {
        app: Arc<AppContext>,
        has_logins: bool,
        messages: Mutex<Vec<String>>,
    }

    impl Recorder {
        fn record(&self, message: String) {
            self.messages.lock().expect("no test panics with the lock").push(message);
        }
    }

    impl RemoteGate for Recorder {
        fn node(&self) -> NodeId {
            NodeId(1)
        }

        fn app(&self) -> &Arc<AppContext> {
            &self.app
        }

        fn push(&self, push: &PushContent<'_>, sessions: &[Addressee]) -> Result<(), PushError> {
            let sessions: Vec<_> = sessions.iter().map(|session| session.id).collect();
            self.record(format!("push {} to {sessions:?}", push.route));
            Ok(())
        }

        fn update(&self, update: Altered) {
            let client = update.client.expect("an update has a client");
            self.record(format!("user {:?}, has values: {}", client.uid, !client.attributes.is_empty()));
        }

        fn is_serving(&self, _: SessionId) -> bool {
            true
        }

        fn forward(&self, session: SessionId, packet: Bytes) {
            self.record(format!("forward {} bytes to {session}", packet.len()));
        }

        fn request_end(&self, session: SessionId, reason: &CloseReason) {
            self.record(format!("end {session}: {reason}"));
        }

        fn log_in<'a>(
            &'a self,
            _: &'a Session,
            uid: &'a Arc<str>,
        ) -> Option<BoxFuture<'a, Result<(), BindError>>> {
            self.has_logins.then(|| -> BoxFuture<'a, _> {
                Box::pin(async move {
                    self.record(format!("log in {uid}"));
                    Ok(())
                })
            })
        }
    }

    /// A session whose client is connected to another gate.
    fn remote(has_logins: bool) -> (Session, Arc<Recorder>) {
        let app = App::for_tests().into_shard().app.clone();
        let gate = Arc::new(Recorder { app, has_logins, messages: Mutex::default() });
        let session = Session::new(SessionSeed {
            id: SessionId::of(7),
            home: Home::Gate(gate.clone()),
            remote_addr: None,
            alias: None,
            transport: Transport::WebSocket,
            abilities: ClientAbilities::default(),
            kind: dunlin_wire::ClientKind::Dunlin,
        });
        (session, gate)
    }

    #[tokio::test]
    async fn a_remote_session_sends_pushes_changes_and_its_end_to_its_gate() {
        let (session, gate) = remote(false);
        assert!(session.is_remote());
        session.push_raw("onLine", "hi").unwrap();
        session.bind("ann").await.unwrap();
        session.share("level", &3).unwrap();
        session.unbind();
        session.kick("enough").unwrap();
        assert_eq!(session.push_raw("onLine", "late"), Err(PushError::Closed));
        let messages = [
            "push onLine to [SessionId(7)]",
            "user Some(\"ann\"), has values: false",
            "user Some(\"ann\"), has values: true",
            "user None, has values: false",
            "end 7: kicked: enough",
        ];
        assert_eq!(*gate.messages.lock().unwrap(), messages);
    }

    #[tokio::test]
    async fn a_gate_with_a_directory_of_logins_binds_its_sessions_itself() {
        let (session, gate) = remote(true);
        session.bind("ann").await.unwrap();
        assert_eq!(session.uid(), None, "the gate sends the uid when the login is admitted");
        assert_eq!(*gate.messages.lock().unwrap(), ["log in ann"]);
    }
}
