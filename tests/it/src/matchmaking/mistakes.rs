//! A setup mistake fails with code 500, and the error's cause names the route and the fix.

use dunlin::{App, Msg, Result, Room, Rooms, Session, service};
use dunlin_matchmaking::{Lineup, LineupCall, LineupState, Matchmaker, Queue, Teams, Ticket, fill_teams};
use serde_json::{Value, json};

use crate::matchmaking::support::pause;

#[derive(Default)]
struct Small(Lineup<()>);

#[service(room, ephemeral, members_max = 1)]
impl Small {
    #[request(internal, open)]
    async fn line_up(&mut self, room: Room, Msg(call): Msg<LineupCall<()>>) -> Result<LineupState> {
        self.0.handle(&room, call)
    }

    #[request(internal)]
    async fn closed(&mut self) -> Result<()> {
        Ok(())
    }

    #[request(internal, open)]
    async fn forgetful(&mut self) -> Result<()> {
        Ok(())
    }

    #[request(join)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }
}

/// Its key is the route of its matches.
#[derive(Default)]
struct Waiting(Queue<()>);

fn rule(tickets: &[Ticket<()>]) -> Option<Teams<'_, ()>> {
    fill_teams(tickets, 2, 1)
}

#[service(room, ephemeral)]
impl Waiting {
    #[request(enter)]
    async fn wait(&mut self, room: Room, session: Session, Msg(_route): Msg<String>) -> Result<()> {
        let user = session.id().to_string();
        session.bind(user.clone()).await?;
        self.0.add(&room, &user, (), None)
    }

    #[request]
    async fn tick(&mut self, room: Room, rooms: Rooms) -> Result<String> {
        Ok(format!("{:?}", self.0.tick(&room, &rooms, room.key(), rule).await))
    }
}

async fn find(rooms: Rooms, Msg(route): Msg<String>) -> Result<String> {
    Ok(format!("{:?}", Matchmaker::find(&rooms, &route, &json!({ "mode": 1 }), &["ann"]).await))
}

const OF_BOTH: [(&str, &str); 4] = [
    ("Small.opn", "check its spelling"),
    ("Smal.open", "check its spelling"),
    ("Small.closed", "#[request(internal, open)]"),
    ("Small.join", "use the route that takes"),
];

fn assert_names(error: &str, route: &str, fix: &str) {
    assert!(["code: 500", route, fix].iter().all(|part| error.contains(part)), "{route}: {error}");
}

#[tokio::test(start_paused = true)]
async fn the_matchmaker_names_each_mistake() {
    let app = || App::for_tests().rooms::<Small>().route("Lobby.find", find);
    let (without, with) = (app(), app().rooms::<Matchmaker>());
    let error: String = without.connect().await.unwrap().request("Lobby.find", "Small.open").await.unwrap();
    assert_names(&error, "Small.open", ".rooms::<Matchmaker>()");
    let client = with.connect().await.unwrap();
    for (route, fix) in OF_BOTH.into_iter().chain([("Small.forgetful", "room.set_info")]) {
        assert_names(&client.request::<String>("Lobby.find", route).await.unwrap(), route, fix);
    }
}

#[tokio::test(start_paused = true)]
async fn a_queue_names_each_mistake() {
    for (route, fix) in OF_BOTH.into_iter().chain([("Small.line_up", "members_max")]) {
        let app = App::for_tests().rooms::<Small>().rooms::<Waiting>();
        let (ann, bob) = (app.connect().await.unwrap(), app.connect().await.unwrap());
        for client in [&ann, &bob] {
            client.request::<Value>("Waiting.wait", route).await.unwrap();
        }
        pause(0.1).await;
        assert_names(&ann.request::<String>("Waiting.tick", ()).await.unwrap(), route, fix);
    }
}
