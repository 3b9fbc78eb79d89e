//! A backend's copy of a session closes with the link to its gate, and the next link creates a copy with the
//! same ID. Calls and handles that outlive the first copy must not harm the second one.

use std::sync::{Arc, OnceLock};

use dunlin::service::{Call, Next, from_fn};
use dunlin::{LocalClient, Msg, Result, Room, RoomLeft, Session, State, TestCluster, service};
use tokio::sync::Notify;

use crate::rooms::matches::{gate, logged_in, wait};

/// The first call that reaches the backend, which waits there until the test releases it.
#[derive(Clone, Default)]
struct LateCall {
    session: Arc<OnceLock<Session>>,
    release: Arc<Notify>,
}

#[derive(Default)]
struct Hall {
    entries: u32,
}

#[service(room, ephemeral)]
impl Hall {
    #[request(enter)]
    async fn enter(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        self.entries += 1;
        Ok(())
    }

    #[request(watch)]
    async fn watch(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        self.entries += 1;
        Ok(())
    }

    #[request(to)]
    async fn leave(&mut self, room: Room, session: Session, Msg(_key): Msg<String>) -> Result<()> {
        room.remove(&session);
        Ok(())
    }

    #[request]
    async fn remove_first_copy(&mut self, room: Room, State(late): State<LateCall>) -> Result<bool> {
        Ok(room.remove(late.session.get().unwrap()))
    }

    /// The number of entering handlers that have run, and of open sessions in the room.
    #[request]
    async fn counts(&mut self, room: Room) -> Result<(u32, usize)> {
        let sessions = room.members().into_iter().chain(room.spectators());
        Ok((self.entries, sessions.filter(|session| !session.is_closed()).count()))
    }
}

struct Outage {
    cluster: TestCluster,
    late: LateCall,
    /// The caller, whose first copy has closed.
    ann: LocalClient,
    /// A member on the backend itself.
    bob: LocalClient,
}

impl Outage {
    /// Ends the link while Ann's call of `route` is running, and waits for the next link.
    async fn during(route: &str) -> Self {
        let late = LateCall::default();
        let held = late.clone();
        let holding = from_fn(move |call: Call, next: Next| {
            let is_first = call.session().is_remote() && held.session.set(call.session().clone()).is_ok();
            let release = held.release.clone();
            async move {
                if is_first {
                    release.notified().await;
                }
                next.run(call).await
            }
        });
        let host = gate().rooms::<Hall>().route("Account.logout", |session: Session| async move {
            session.unbind();
            Ok(())
        });

        let mut cluster = TestCluster::new();
        cluster.start("gate", gate()).await.unwrap();
        cluster.start("host", host.state(late.clone()).layer(holding)).await.unwrap();
        let bob = cluster.connect("host").await.unwrap();
        bob.request::<()>("Hall.enter", "main").await.unwrap();
        let ann = logged_in(cluster.connect("gate").await.unwrap(), "ann").await;

        let outage = async {
            wait(1).await;
            cluster.cut("gate", "host");
            while !late.session.get().unwrap().is_closed() {
                wait(1).await;
            }
            cluster.heal();
            wait(3).await;
        };
        let (result, ()) = tokio::join!(ann.request::<()>(route, "main"), outage);
        result.unwrap_err();
        Self { cluster, late, ann, bob }
    }

    async fn finish_late_call(&self) {
        self.late.release.notify_one();
        wait(1).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_call_does_not_run_in_a_room_that_the_next_copy_has_entered() {
    for late_route in ["Hall.enter", "Hall.watch", "Hall.leave"] {
        for route in ["Hall.enter", "Hall.watch"] {
            let outage = Outage::during(late_route).await;
            outage.ann.request::<()>(route, "main").await.unwrap();
            outage.finish_late_call().await;

            let counts: (u32, usize) = outage.bob.request("Hall.counts", ()).await.unwrap();
            assert_eq!(counts, (2, 2), "{late_route} after {route}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_learns_of_a_removal_through_its_closed_copy() {
    for route in ["Hall.enter", "Hall.watch"] {
        let outage = Outage::during(route).await;
        outage.ann.request::<()>(route, "main").await.unwrap();

        assert!(outage.bob.request::<bool>("Hall.remove_first_copy", ()).await.unwrap());
        outage.ann.expect::<RoomLeft>().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_logout_leaves_the_next_copy_among_its_users_sessions() {
    let outage = Outage::during("Account.logout").await;
    outage.ann.request::<()>("Hall.enter", "main").await.unwrap();
    outage.finish_late_call().await;

    assert_eq!(outage.late.session.get().unwrap().uid(), None, "the handler has run");
    assert_eq!(outage.cluster.node("host").sessions().of_uid("ann").len(), 1);
}
