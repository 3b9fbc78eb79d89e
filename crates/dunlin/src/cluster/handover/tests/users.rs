//! Pushes to users and changes of user, in the cases that the grid in `sim/stack` leaves out.

use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use tokio::time::{sleep, timeout};

use super::{Player, gate};
use crate::app::{App, TestCluster};
use crate::login::Logins;
use crate::service::{Call, CallService, Msg, Reply};
use crate::session::Session;
use crate::{Error, Result};

const NODES: [&str; 3] = ["one", "two", "three"];
const MOMENT: Duration = Duration::from_millis(20);

async fn log_in(session: Session, Msg(user): Msg<u32>) -> Result<()> {
    session.unbind();
    Ok(session.bind(user.to_string()).await?)
}

/// Rejects every call except a login.
#[derive(Clone)]
struct OnlyLogins(CallService);

impl tower_service::Service<Call> for OnlyLogins {
    type Response = Reply;
    type Error = Error;
    type Future = BoxFuture<'static, Result<Reply>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<()>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, call: Call) -> Self::Future {
        if call.route() == "Desk.log_in" {
            return Box::pin(self.0.call(call));
        }
        Box::pin(async { Err(Error::forbidden("only logins are allowed")) })
    }
}

async fn three_nodes(app: fn(&str) -> App) -> TestCluster {
    let mut cluster = TestCluster::new();
    for name in NODES {
        cluster
            .start(name, app(name).logins(Logins::newest_wins()).route("Desk.log_in", log_in))
            .await
            .unwrap();
    }
    sleep(Duration::from_secs(3)).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn pushes_to_a_user_keep_their_order_during_a_move_even_if_they_are_not_awaited() {
    let cluster = three_nodes(|_| gate()).await;
    // A third of the users have their owner behind the stall.
    for uid in (0..12).map(|user| user.to_string()) {
        let mut player = Player::connect(cluster.node("one")).await;
        player.request("Desk.log_in", &uid).await;
        cluster.cut_one_way("three", "one");
        let push = async |number: u32| {
            sleep(number * MOMENT).await;
            cluster.node("two").users().push_raw(&uid, "onNote", number.to_string()).await.unwrap().queued
        };
        let moving = async {
            sleep(3 * MOMENT / 2).await;
            player.resume_at(cluster.node("two")).await;
            sleep(3 * MOMENT).await;
            cluster.heal();
        };
        assert_eq!(tokio::join!(join_all((0..6).map(push)), moving).0, [1; 6]);
        for number in 0..6 {
            assert_eq!(player.push().await, number.to_string());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_layers_of_an_owner_do_not_apply_to_pushes() {
    let cluster = three_nodes(|_| gate().layer(tower_layer::layer_fn(OnlyLogins))).await;
    let mut player = Player::connect(cluster.node("one")).await;
    player.request("Desk.log_in", "7").await;
    for name in NODES {
        cluster.node(name).users().push_raw("7", "onNote", name).await.unwrap();
        assert_eq!(player.push().await, name);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rerouted_call_does_not_run_as_the_next_user() {
    let mut cluster = TestCluster::new();
    for name in ["two", "three"] {
        let app = App::for_tests()
            .route("Node.name", move || async move { Ok(name) })
            .route("Node.user", async |session: Session| Ok(session.uid().as_deref().map(str::to_owned)));
        cluster.start(name, app).await.unwrap();
    }
    cluster.start("one", gate().route("Desk.log_in", log_in)).await.unwrap();
    let client = cluster.connect("one").await.unwrap();
    client.request::<()>("Desk.log_in", 1).await.unwrap();
    let backend: String = client.request("Node.name", ()).await.unwrap();

    cluster.cut("one", &backend);
    cluster.reset("one", &backend);
    sleep(MOMENT).await;
    let (delayed, login) =
        tokio::join!(client.request::<String>("Node.user", ()), client.request::<()>("Desk.log_in", 2));
    login.unwrap();
    assert_eq!(delayed.unwrap(), "1");
}

#[tokio::test(start_paused = true)]
async fn a_canceled_login_is_withdrawn_from_the_next_gate() {
    async fn give_up(session: Session) -> Result<bool> {
        sleep(3 * MOMENT).await;
        Ok(timeout(3 * MOMENT, session.bind("ann")).await.is_err())
    }
    let mut cluster = three_nodes(|_| gate()).await;
    cluster.start("back", App::for_tests().route("Hasty.log_in", give_up)).await.unwrap();
    let mut player = Player::connect(cluster.node("one")).await;
    player.ask("Hasty.log_in", "");
    player.flush().await;
    sleep(MOMENT).await;
    cluster.cut_one_way("one", "back");
    player.resume_at(cluster.node("two")).await;
    assert_eq!(player.response().await, "true");
    cluster.heal();
    sleep(MOMENT).await;
    assert!(["two", "back"].iter().all(|node| cluster.node(node).sessions().of_uid("ann").is_empty()));
}
