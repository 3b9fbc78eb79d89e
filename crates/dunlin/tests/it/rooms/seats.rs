//! A seat belongs to its user.

use std::time::Duration;

use dunlin::{
    Admitted, App, Left, LocalClient, Msg, Result, Room, RoomLeft, Rooms, Session, State, Uid, service,
};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::{because, rejected, rejection};
use crate::support::Journal;

const MINUTE: Duration = Duration::from_secs(60);

/// A room for two, whose key selects what `#[left]` does.
#[derive(Default, Serialize, Deserialize)]
struct Duel;

#[service(room, members_max = 2)]
impl Duel {
    #[request(enter)]
    async fn join(
        &mut self,
        Uid(user): Uid,
        Msg(_key): Msg<String>,
        State(journal): State<Journal>,
    ) -> Result<()> {
        journal.note(format!("{user} enters"));
        Ok(())
    }

    #[request]
    async fn count(&mut self, room: Room) -> Result<usize> {
        Ok(room.count())
    }

    #[request]
    async fn lock(&mut self, room: Room) -> Result<()> {
        room.set_members_max(0);
        Ok(())
    }

    #[request]
    async fn resign(&mut self, room: Room, session: Session) -> Result<bool> {
        Ok(room.remove(&session))
    }

    #[request]
    async fn recurse(&mut self, room: Room, rooms: Rooms) -> Result<usize> {
        rooms.room(room.key()).call("Duel.count", &()).await
    }

    #[left]
    async fn gone(
        &mut self,
        room: Room,
        session: Session,
        why: Left,
        State(journal): State<Journal>,
    ) -> Result<()> {
        let user = session.uid().unwrap_or_default();
        journal.note(format!("{user} has left: {why:?}"));
        match room.key() {
            "by room" => room.reserve(&[user], MINUTE)?,
            "by rooms" => session.extract::<Rooms>()?.reserve("Duel", room.key(), &[user], MINUTE).await?,
            "ends" => room.end(),
            _ => {}
        }
        Ok(())
    }
}

fn with_login(app: App) -> App {
    app.route("Gate.login", |session: Session, Msg(user): Msg<String>| async move {
        Ok(session.bind(user).await?)
    })
}

fn duels(journal: &Journal) -> App {
    App::for_tests().rooms::<Duel>().state(journal.clone())
}

async fn logged_in(client: LocalClient, user: &str) -> LocalClient {
    client.request::<()>("Gate.login", user).await.unwrap();
    client
}

async fn user(app: &App, user: &str) -> LocalClient {
    logged_in(app.connect().await.unwrap(), user).await
}

async fn join(client: &LocalClient, key: &str) -> Result<(), (u32, String)> {
    client.request("Duel.join", key).await.map_err(|error| rejection(&error))
}

#[tokio::test(start_paused = true)]
async fn two_tabs_share_a_room_and_in_a_full_one_the_next_tab_replaces_the_oldest() {
    let journal = Journal::default();
    let app = with_login(duels(&journal));
    let mut tabs = Vec::new();
    for _ in 0..3 {
        let tab = user(&app, "ann").await;
        join(&tab, "pond").await.unwrap();
        tabs.push(tab);
        sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(journal.entries(), ["ann enters", "ann enters", "ann has left: Replaced", "ann enters"]);
    let RoomLeft { service, room, reason, .. } = tabs[0].expect().await.unwrap();
    assert_eq!([service, room, reason], ["Duel", "pond", "replaced"]);
    assert_eq!(rejected(&tabs[0], "Duel.count", ()).await, because(409, "not_in_room"));
    assert_eq!(tabs[1].request::<usize>("Duel.count", ()).await.unwrap(), 2);
    assert_eq!(join(&user(&app, "bob").await, "pond").await, Err(because(409, "full")));
    tabs[1].request::<()>("Duel.lock", ()).await.unwrap();
    assert_eq!(join(&user(&app, "ann").await, "pond").await, Ok(()), "the limit is for other users");
}

#[tokio::test(start_paused = true)]
async fn a_user_leaves_only_with_the_last_tab() {
    let journal = Journal::default();
    let app = with_login(duels(&journal));
    let tabs = [user(&app, "ann").await, user(&app, "ann").await];
    for tab in &tabs {
        join(tab, "pond").await.unwrap();
    }

    for tab in tabs {
        tab.close().await;
        sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(journal.entries()[2..], ["ann has left: Replaced", "ann has left: Closed"]);
}

#[tokio::test(start_paused = true)]
async fn a_user_with_two_tabs_leaves_an_ending_room_once() {
    let journal = Journal::default();
    let app = with_login(duels(&journal));
    let tabs = [user(&app, "ann").await, user(&app, "ann").await];
    for tab in &tabs {
        join(tab, "pond").await.unwrap();
    }

    app.local().await.unwrap().stop().await;
    assert_eq!(journal.entries()[2..], ["ann has left: Replaced", "ann has left: Ended"]);
}

#[tokio::test(start_paused = true)]
async fn a_session_opens_the_next_room_if_the_member_that_it_replaces_ends_the_room() {
    let app = with_login(duels(&Journal::default()));
    let (first, bob, second) = (user(&app, "ann").await, user(&app, "bob").await, user(&app, "ann").await);
    for client in [&first, &bob, &second] {
        join(client, "ends").await.unwrap();
    }
    assert_eq!(second.request::<usize>("Duel.count", ()).await.unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_seat_is_kept_for_a_user_who_has_left() {
    for key in ["by room", "by rooms", "before"] {
        let app = with_login(duels(&Journal::default()));
        let (ann, bob, cid) = (user(&app, "ann").await, user(&app, "bob").await, user(&app, "cid").await);
        join(&ann, key).await.unwrap();
        join(&bob, key).await.unwrap();
        if key == "before" {
            app.local().await.unwrap().rooms().reserve("Duel", key, &["ann"], MINUTE).await.unwrap();
        }
        let began = Instant::now();
        ann.close().await;
        sleep(Duration::from_millis(10)).await;
        assert_eq!(join(&cid, key).await, Err(because(409, "full")), "{key}");
        assert_eq!(join(&user(&app, "ann").await, key).await, Ok(()), "{key}");
        assert!(began.elapsed() < Duration::from_secs(1), "{key}: {:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_room_that_calls_itself_gets_an_error_at_once() {
    let app = with_login(duels(&Journal::default()));
    let (ann, began) = (user(&app, "ann").await, Instant::now());
    join(&ann, "pond").await.unwrap();
    assert_eq!(rejected(&ann, "Duel.recurse", ()).await, because(500, "own_room"));
    assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_removed_member_is_notified() {
    let app = with_login(duels(&Journal::default()));
    let ann = user(&app, "ann").await;
    join(&ann, "pond").await.unwrap();
    ann.request::<IgnoredAny>("Duel.resign", ()).await.unwrap();
    assert_eq!(ann.expect::<RoomLeft>().await.unwrap().reason, "removed");
}

#[tokio::test(start_paused = true)]
async fn the_rooms_that_a_session_opens_in_a_minute_are_a_setting() {
    let app = with_login(duels(&Journal::default())).configure(|gate| gate.rooms_per_minute_max = 25);
    let ann = user(&app, "ann").await;
    for key in 0..25 {
        join(&ann, &key.to_string()).await.unwrap();
    }
    assert_eq!(join(&ann, "one more").await, Err(because(429, "rooms")));
}

#[cfg(feature = "cluster")]
mod in_a_cluster {
    use dunlin::{Admitted, Logins, TestCluster};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn after_a_crash_of_its_gate_a_member_leaves_before_the_next_session_of_its_user_enters() {
        for (has_logins, is_full) in [(true, true), (true, false), (false, true), (false, false)] {
            let (journal, mut cluster) = (Journal::default(), TestCluster::new());
            let with_logins = |app: App| if has_logins { app.logins(Logins::newest_wins()) } else { app };
            cluster.start("backend", with_logins(duels(&journal))).await.unwrap();
            for gate in ["one", "two"] {
                cluster.start(gate, with_logins(with_login(App::for_tests()))).await.unwrap();
            }
            sleep(Duration::from_secs(2)).await;
            let first = logged_in(cluster.connect("one").await.unwrap(), "ann").await;
            let bob = logged_in(cluster.connect("two").await.unwrap(), "bob").await;
            join(&first, "pond").await.unwrap();
            join(&bob, if is_full { "pond" } else { "lake" }).await.unwrap();
            cluster.kill("one");
            sleep(Duration::from_millis(100)).await;
            let second = logged_in(cluster.connect("two").await.unwrap(), "ann").await;
            assert_eq!(join(&second, "pond").await, Ok(()));
            sleep(Duration::from_secs(10)).await;
            let entries = journal.entries();
            let [_, _, left, entered] = &entries[..] else { panic!("{entries:?}") };
            assert!(left.starts_with("ann has left") && entered == "ann enters", "{entries:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn while_no_owner_responds_the_later_login_has_the_seat() {
        for is_later_first in [false, true] {
            let (journal, mut cluster) = (Journal::default(), TestCluster::new());
            let with_logins = |app: App| with_login(app).logins(Logins::newest_wins().strict());
            // The host has no part in logins, so the only owner is the other backend. It is strict, and so
            // stays the owner until its lease expires.
            cluster.start("host", duels(&journal)).await.unwrap();
            cluster.start("owner", with_logins(App::for_tests())).await.unwrap();
            for gate in ["one", "two"] {
                let gate_app =
                    App::for_tests().logins(Logins::newest_wins()).validate(|session, _| async move {
                        session.bind("ann").await?;
                        Ok(Admitted::new())
                    });
                cluster.start(gate, gate_app).await.unwrap();
            }
            sleep(Duration::from_secs(2)).await;
            cluster.kill("owner");
            sleep(Duration::from_millis(1_010)).await;
            let earlier = cluster.connect("one").await.unwrap();
            let later = cluster.connect("two").await.unwrap();
            if is_later_first {
                join(&later, "pond").await.unwrap();
                assert_eq!(join(&earlier, "pond").await, Err(because(503, "later_login")));
                assert_eq!(journal.entries(), ["ann enters"]);
            } else {
                join(&earlier, "pond").await.unwrap();
                join(&later, "pond").await.unwrap();
                assert_eq!(journal.entries(), ["ann enters", "ann has left: Replaced", "ann enters"]);
            }
            assert_eq!(cluster.node("two").logins().unwrap().without_token, 1);
            sleep(Duration::from_secs(20)).await;
            assert_eq!(later.request::<usize>("Duel.count", ()).await.unwrap(), 1);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_seat_of_a_member_moves_with_the_room() {
        let (journal, mut cluster) = (Journal::default(), TestCluster::new());
        cluster.start("gate", with_login(App::for_tests())).await.unwrap();
        cluster.start("old", duels(&journal)).await.unwrap();
        let ann = logged_in(cluster.connect("gate").await.unwrap(), "ann").await;
        join(&ann, "pond").await.unwrap();
        cluster.node("old").rooms().reserve("Duel", "pond", &["ann"], MINUTE).await.unwrap();
        cluster.start("new", duels(&journal)).await.unwrap();
        cluster.stop("old").await;
        let bob = logged_in(cluster.connect("gate").await.unwrap(), "bob").await;
        assert_eq!(join(&bob, "pond").await, Ok(()), "the seat and its member take one place");
        ann.request::<IgnoredAny>("Duel.resign", ()).await.unwrap();
        assert_eq!(ann.expect::<RoomLeft>().await.unwrap().reason, "removed");
        let cid = logged_in(cluster.connect("gate").await.unwrap(), "cid").await;
        assert_eq!(join(&cid, "pond").await, Err(because(409, "full")));
        assert_eq!(join(&ann, "pond").await, Ok(()));
    }
}

#[derive(Default)]
struct Booth;

#[service(room, ephemeral, members_max = 1)]
impl Booth {
    #[request(enter)]
    async fn enter(&mut self, Msg(_key): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[request]
    async fn sit(&mut self) -> Result<()> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_second_tab_replaces_the_first_in_a_full_room_unless_that_keeps_sessions() {
    for keeps in [false, true] {
        let app = App::for_tests()
            .rooms_as(
                "Booth",
                Booth::default,
                move |rooms| if keeps { rooms.keeps_sessions() } else { rooms },
            )
            .validate(|session, _| async move {
                session.bind("ann").await?;
                Ok(Admitted::new())
            });
        let (first, second) = (app.connect().await.unwrap(), app.connect().await.unwrap());
        first.request::<()>("Booth.enter", "a").await.unwrap();
        if keeps {
            assert_eq!(rejected(&second, "Booth.enter", "a").await, because(409, "full"));
        } else {
            second.request::<()>("Booth.enter", "a").await.unwrap();
        }
        assert_eq!(first.request::<()>("Booth.sit", ()).await.is_ok(), keeps);
    }
}
