//! `find` retries what a crash causes, but not the game's own errors.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use dunlin::{App, Error, Msg, Result, Rooms, State, TestCluster, service};
use dunlin_matchmaking::Matchmaker;
use serde_json::json;

use crate::matchmaking::support::pause;

/// Counts attempts to open a room.
#[derive(Clone, Default)]
struct Attempts(Arc<AtomicUsize>);

#[derive(Default)]
struct Arena;

#[service(room, ephemeral)]
impl Arena {
    #[request(internal, open)]
    async fn fail(&mut self, State(attempts): State<Attempts>, Msg(code): Msg<u32>) -> Result<()> {
        attempts.0.fetch_add(1, Ordering::Relaxed);
        Err(Error::new(code, "no game server is free"))
    }

    #[request(internal, open)]
    async fn pass_on(&mut self, State(attempts): State<Attempts>) -> Result<()> {
        attempts.0.fetch_add(1, Ordering::Relaxed);
        Err(dunlin::PushError::Unreachable.into())
    }

    #[request(internal, open)]
    async fn freeze(&mut self, State(attempts): State<Attempts>) -> Result<()> {
        attempts.0.fetch_add(1, Ordering::Relaxed);
        pause(7.0).await;
        Ok(())
    }

    #[request(join)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }
}

#[derive(Default)]
struct Ruin;

#[service(room, ephemeral)]
impl Ruin {
    #[init]
    async fn allocate(&mut self, State(attempts): State<Attempts>) -> Result<()> {
        attempts.0.fetch_add(1, Ordering::Relaxed);
        Err(Error::unavailable("no game server is free"))
    }

    #[request(internal, open)]
    async fn open(&mut self) -> Result<()> {
        Ok(())
    }

    #[request(join)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }
}

fn game(attempts: &Attempts) -> App {
    App::for_tests().rooms::<Arena>().rooms::<Ruin>().state(attempts.clone())
}

async fn check_retries(rooms: &Rooms, attempts: &Attempts) {
    for (route, code) in
        [("Arena.fail", 503_u32), ("Arena.fail", 504), ("Arena.pass_on", 503), ("Ruin.open", 503)]
    {
        let error = Matchmaker::find(rooms, route, &code, &["ann"]).await.unwrap_err();
        let count = attempts.0.swap(0, Ordering::Relaxed);
        assert_eq!((error.code(), error.is_from_application(), count), (code, true, 1), "{route}: {error:?}");
    }
    // The handler may be looping, and would do so in every further room.
    let error = Matchmaker::find(rooms, "Arena.freeze", &json!({ "mode": 1 }), &["ann"]).await.unwrap_err();
    assert_eq!((error.code(), error.is_from_application()), (504, false));
    assert_eq!(error.details().unwrap()["reason"], "opening");
    assert_eq!(attempts.0.load(Ordering::Relaxed), 1);
}

#[tokio::test(start_paused = true)]
async fn a_failing_open_runs_once_on_a_single_server() {
    let attempts = Attempts::default();
    let app = game(&attempts).rooms::<Matchmaker>();
    check_retries(&app.local().await.unwrap().rooms(), &attempts).await;
}

#[tokio::test(start_paused = true)]
async fn a_failing_open_runs_once_across_three_nodes() {
    let (attempts, mut cluster) = (Attempts::default(), TestCluster::new());
    cluster.start("game", game(&attempts)).await.unwrap();
    cluster.start("matchmaker", App::for_tests().rooms::<Matchmaker>()).await.unwrap();
    cluster.start("gate", App::for_tests()).await.unwrap();
    pause(1.0).await;
    check_retries(&cluster.node("gate").rooms(), &attempts).await;
}
