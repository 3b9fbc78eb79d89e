//! Messages that a gate has received are handled even if their client disconnects.

use std::time::Duration;

use dunlin::{App, LocalClient, Logins, Msg, Result, Session, State, service};
use serde::de::IgnoredAny;
use tokio::time::{sleep, timeout};

use crate::logs::Lines;
use crate::support::{Journal, Wire, eventually, serve};

#[derive(Default)]
struct Diary;

#[service(room, ephemeral)]
impl Diary {
    #[request(enter)]
    async fn open(&mut self, Msg(_diary): Msg<String>) -> Result<()> {
        Ok(())
    }

    #[notify]
    async fn write(&mut self, Msg(ms): Msg<u64>, State(journal): State<Journal>) {
        sleep(Duration::from_millis(ms)).await;
        journal.note(ms.to_string());
    }
}

/// `Note.write` and `Diary.write` sleep for their payload in milliseconds, then record it.
fn notes(journal: &Journal) -> App {
    let write = |session: Session, Msg(ms): Msg<u64>, State(journal): State<Journal>| async move {
        sleep(Duration::from_millis(ms)).await;
        session.push_raw("onWritten", "{}").ok();
        journal.note(ms.to_string());
    };
    let wait = || async {
        sleep(Duration::from_secs(9)).await;
        Ok(())
    };
    let closed = journal.clone();
    let app = App::for_tests().state(journal.clone()).rooms::<Diary>().notify_route("Note.write", write);
    app.route("Note.wait", wait).on_closed(move |_, _| closed.note("closed"))
}

async fn write_and_leave(client: LocalClient, route: &str, times: &[u64]) {
    client.request::<IgnoredAny>("Diary.open", "mine").await.unwrap();
    for ms in times {
        client.notify(route, ms).await.unwrap();
    }
    client.close().await;
}

#[tokio::test(start_paused = true)]
async fn notifications_are_handled_in_order_before_the_session_of_their_client_ends() {
    for route in ["Note.write", "Diary.write"] {
        for times in [&[50, 40, 30, 20, 10][..], &[10]] {
            let journal = Journal::default();
            let app = notes(&journal);
            write_and_leave(app.connect().await.unwrap(), route, times).await;
            sleep(Duration::from_secs(1)).await;
            let expected: Vec<_> = times.iter().map(u64::to_string).chain(["closed".to_owned()]).collect();
            assert_eq!(journal.entries(), expected, "{route}");
        }
    }
}

#[cfg(feature = "cluster")]
#[tokio::test(start_paused = true)]
async fn forwarded_notifications_are_handled_before_the_session_ends_on_their_backend() {
    for route in ["Note.write", "Diary.write"] {
        let (journal, mut cluster) = (Journal::default(), dunlin::TestCluster::new());
        cluster.start("backend", notes(&journal)).await.unwrap();
        cluster.start("gate", App::for_tests()).await.unwrap();
        write_and_leave(cluster.connect("gate").await.unwrap(), route, &[50, 40, 30, 20, 10]).await;
        sleep(Duration::from_secs(1)).await;
        assert_eq!(journal.entries(), ["50", "40", "30", "20", "10", "closed"], "{route}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stop_waits_for_the_notifications_of_a_client_that_has_left() {
    let journal = Journal::default();
    let app = notes(&journal);
    write_and_leave(app.connect().await.unwrap(), "Note.write", &[900, 800]).await;
    sleep(Duration::from_millis(10)).await;
    assert!(app.local().await.unwrap().stop().await.is_clean);
    assert_eq!(journal.entries(), ["900", "800", "closed"]);
}

#[tokio::test(start_paused = true)]
async fn no_call_starts_later_than_the_request_timeout_after_its_client_has_left() {
    let ((lines, _guard), journal) = (Lines::caught(), Journal::default());
    let app = notes(&journal);
    write_and_leave(app.connect().await.unwrap(), "Note.write", &[4_000; 5]).await;
    sleep(Duration::from_secs(60)).await;
    assert_eq!(journal.entries(), ["4000", "4000", "4000", "closed"]);
    let [line] = &lines.with("dropped a closed session's queued calls")[..] else {
        panic!("{:?}", lines.with(""))
    };
    assert!(line.contains("calls=2"), "{line}");
}

#[tokio::test(start_paused = true)]
async fn the_next_login_of_the_user_waits_for_the_notifications_of_a_client_that_has_left() {
    let journal = Journal::default();
    let login = |session: Session| async move { Ok(session.bind("ann").await?) };
    let app = notes(&journal).logins(Logins::newest_wins()).route("Note.login", login);
    let page = app.connect().await.unwrap();
    page.request::<()>("Note.login", ()).await.unwrap();
    write_and_leave(page, "Note.write", &[300, 200, 900, 100]).await;
    sleep(Duration::from_millis(10)).await;
    let reloaded = app.connect().await.unwrap();
    reloaded.request::<()>("Note.login", ()).await.unwrap();
    assert_eq!(journal.entries(), ["300", "200", "900", "closed"]);
}

#[tokio::test(start_paused = true)]
async fn a_stop_starts_no_call_of_a_client_that_has_left_so_late_that_it_is_cut_off_and_is_not_clean() {
    let journal = Journal::default();
    let app = notes(&journal).configure(|gate| gate.drain_window = Duration::ZERO);
    write_and_leave(app.connect().await.unwrap(), "Note.write", &[100, 6_000, 7_000]).await;
    sleep(Duration::from_millis(10)).await;
    assert_eq!(app.local().await.unwrap().stop().await.to_string(), "calls cut off: 1");
    assert_eq!(journal.entries(), ["100", "6000", "closed"]);
}

#[tokio::test(start_paused = true)]
async fn a_single_running_request_does_not_delay_the_end_of_its_session() {
    let journal = Journal::default();
    let app = notes(&journal);
    let client = app.connect().await.unwrap();
    timeout(Duration::from_millis(10), client.request::<IgnoredAny>("Note.wait", ())).await.unwrap_err();
    client.close().await;
    sleep(Duration::from_millis(10)).await;
    assert_eq!(journal.entries(), ["closed"]);
}

#[tokio::test]
async fn notifications_before_the_close_of_a_socket_are_handled() {
    let journal = Journal::default();
    let (node, addr) = serve(notes(&journal)).await;
    let mut wire = Wire::ws(addr).await;
    wire.shake_hands("{}").await;
    for _ in 0..20 {
        wire.send_message(b"\x02\x0aNote.write5").await;
    }
    wire.send(&[0x88, 0x82, 0, 0, 0, 0, 0x03, 0xe8]).await;
    wire.expect_closed().await;
    assert_eq!(wire.close_code, Some(1000));
    eventually("the session has ended", || journal.entries().contains(&"closed".to_owned())).await;
    assert_eq!(journal.entries().len(), 21);
    assert!(node.stop().await.is_clean);
}
