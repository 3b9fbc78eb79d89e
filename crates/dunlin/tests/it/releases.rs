//! Behavior that programs built on older releases rely on. Where two releases differ, both meanings are
//! tested.

mod calls;
#[cfg(feature = "cluster")]
mod formats;
#[cfg(feature = "nano")]
mod nano;
#[cfg(feature = "cluster")]
mod nodes;
mod pages;
mod rooms;
mod settings;
mod tasks;
mod waiting_hooks;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};

use dunlin::{Admitted, App, Msg, Refusal, Result, Resume, RoomToken, SaveId, Session, service};
use dunlin_client::Received;
use dunlin_directory::RoomKey;
use serde_json::{Value, json};

use crate::rooms::{because, refused};
use crate::support::{Journal, Wire, serve};

// Programs match it without a wildcard, so this has to compile.
const _: fn(Received) = |(Received::Item(_) | Received::Reset)| ();

/// A page that found `token` in its storage, and its handshake response.
async fn load_page(addr: SocketAddr, token: &Value) -> (Wire, Value) {
    let client = format!("{:016x}", fastrand::u64(1..));
    let sys =
        json!({ "caps": ["resume/1"], "client": client, "connection": 1, "resume": { "token": token } });
    let mut wire = Wire::tcp(addr).await;
    let answer = wire.shake_hands(&json!({ "sys": sys }).to_string()).await;
    (wire, answer)
}

#[tokio::test]
async fn a_page_whose_ticket_works_once_continues_only_if_reloads_are_trusted() {
    let trusting = Resume::default().trust_reloads();
    for (resume, code) in
        [(Resume::default(), 401), (trusting.clone(), 200), (trusting.validate_again(), 401)]
    {
        let is_used = AtomicBool::new(false);
        let app =
            App::for_tests().configure(|gate| gate.resume = Some(resume)).validate(move |session, _| {
                let is_used = is_used.swap(true, Ordering::Relaxed);
                async move {
                    if is_used {
                        return Err(Refusal::new(401, "the ticket was used"));
                    }
                    session.bind("ann").await?;
                    Ok(Admitted::new())
                }
            });
        let app = app
            .route("Me.uid", |session: Session| async move { Ok(session.uid().map(|uid| uid.to_string())) });
        let (_node, addr) = serve(app).await;
        let (mut first, answer) = load_page(addr, &Value::Null).await;
        assert_eq!(first.request(1, "Me.uid", b"null").await.1, br#""ann""#);
        assert_eq!(load_page(addr, &json!("guessed")).await.1["code"], 401);
        let (_second, answer) = load_page(addr, &answer["sys"]["resume"]["token"]).await;
        assert_eq!(answer["code"], code);
        assert_eq!(answer["sys"]["resume"]["reason"] == "reloaded", code == 200, "{answer}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_second_validator_adds_to_the_first_unless_that_was_cleared() {
    for (clears, expected) in [(false, "check production test"), (true, "check test")] {
        let journal = Journal::default();
        let validator = |name: &'static str| {
            let journal = journal.clone();
            move |_, _| {
                journal.note(name);
                async { Ok(Admitted::new()) }
            }
        };
        let app = App::for_tests().validate_first(validator("check")).validate(validator("production"));
        let app = if clears { app.clear_validators() } else { app };
        app.validate(validator("test")).connect().await.unwrap();
        assert_eq!(journal.entries().join(" "), expected);
    }
}

#[derive(Default)]
struct Booth;

#[service(room, members_max = 1)]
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
            assert_eq!(refused(&second, "Booth.enter", "a").await, because(409, "full"));
        } else {
            second.request::<()>("Booth.enter", "a").await.unwrap();
        }
        assert_eq!(first.request::<()>("Booth.sit", ()).await.is_ok(), keeps);
    }
}

#[test]
fn keys_of_rooms_sort_by_service_and_text_and_saves_by_token_and_number() {
    let keys =
        ["Chat", "Table"].map(|service| ["a", "b", "c", "d", "e"].map(|key| RoomKey::new(service, key)));
    assert!(keys.as_flattened().is_sorted());
    let save = |(view, number)| SaveId { token: RoomToken::new(view, 1), number };
    assert!([(1, 2), (1, 3), (2, 1)].map(save).is_sorted());
}
