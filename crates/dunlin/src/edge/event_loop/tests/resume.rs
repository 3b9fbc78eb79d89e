//! Clients that lose their connections and reconnect: the real client and the real shard over a scripted
//! network.

mod simulation;

use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use dunlin_wire::resume::{ResumeOutcome, ResumeReason, ResumeRequest, ResumeResponse, Returned};
use dunlin_wire::{
    ClientConfig, ClientEvent, ClientProtocol, ClientSys, HandshakeRequest, HandshakeResponse, Millis,
    PacketKind,
};
use futures_util::FutureExt as _;
use tokio::time::advance;

use super::rig::{Rig, packets, received, request};
use super::script::event;
use crate::app::App;
use crate::context::{Admitted, Refusal, Resume, Resumed, lines_of};
use crate::edge::net::Event;
use crate::service::Raw;
use crate::session::{CloseReason, SendQueue, Session, WhenFull};

const GRACE: Duration = Duration::from_secs(60);

fn with_resume(app: App) -> App {
    app.configure(|gate| gate.resume = Some(Resume::default()))
}

/// A client. Its events are kept until the test reads them.
struct Player {
    protocol: ClientProtocol,
    line: usize,
    events: Vec<ClientEvent>,
}

impl Player {
    fn open(rig: &mut Rig) -> Self {
        let protocol = ClientProtocol::resumable(ClientConfig::default(), 7, Millis::ZERO).unwrap();
        let mut player = Self { protocol, line: rig.script.connect(), events: Vec::new() };
        player.pump(rig);
        assert!(matches!(player.events.remove(0), ClientEvent::Connected { .. }));
        player
    }

    /// Moves bytes both ways until there are none.
    fn pump(&mut self, rig: &mut Rig) {
        loop {
            let mut bytes = Vec::new();
            while self.protocol.poll_transmit(&mut bytes) {}
            rig.script.send(self.line, &bytes);
            rig.settle();
            let output = rig.script.take_output(self.line);
            if bytes.is_empty() && output.is_empty() {
                return;
            }
            self.protocol.handle_bytes(Millis::ZERO, &output).unwrap();
            self.events.extend(std::iter::from_fn(|| self.protocol.poll_event()));
        }
    }

    /// Loses the connection and tries to resume the session on another one. The gate notices the loss only if
    /// the test has closed the old connection.
    fn reconnect(&mut self, rig: &mut Rig) -> ClientEvent {
        self.protocol.disconnect();
        self.protocol.reconnect(Millis::ZERO).unwrap();
        self.line = rig.script.connect();
        self.pump(rig);
        self.events.remove(0)
    }

    /// Reconnects, and resumes the session.
    fn come_back(&mut self, rig: &mut Rig) -> Returned {
        match self.reconnect(rig) {
            ClientEvent::Resumed { returned, .. } => returned,
            other => panic!("{other:?}"),
        }
    }

    fn pushes(&mut self) -> Vec<String> {
        let events = std::mem::take(&mut self.events).into_iter();
        events
            .map(|event| match event {
                ClientEvent::Push { payload, .. } => String::from_utf8(payload).unwrap(),
                other => panic!("{other:?}"),
            })
            .collect()
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn stream_that_is_cut_at_any_byte_arrives_whole() {
    for is_from_gate in [true, false] {
        for cut in 0..600 {
            let mut rig = Rig::with(with_resume);
            let mut player = Player::open(&mut rig);
            for number in 0..10_u8 {
                rig.session(0).push_raw("onNote", vec![b'0' + number]).unwrap();
                player.protocol.request(Millis::ZERO, "Echo.now", &[number], 10_000).unwrap();
                player.protocol.notify("Echo.now", &[number]).unwrap();
            }
            let mut bytes = Vec::new();
            while player.protocol.poll_transmit(&mut bytes) {}
            let sent = if is_from_gate { &bytes } else { &bytes[..cut.min(bytes.len())] };
            rig.script.send(player.line, sent);
            rig.settle();
            let output = rig.script.take_output(player.line);
            let received = if is_from_gate { &output[..cut.min(output.len())] } else { &output };
            player.protocol.handle_bytes(Millis::ZERO, received).unwrap();
            player.events.extend(std::iter::from_fn(|| player.protocol.poll_event()));
            let before = std::mem::take(&mut player.events);
            assert_eq!(player.come_back(&mut rig).outcome, ResumeOutcome::Resumed);
            let (mut pushes, mut responses) = (Vec::new(), Vec::new());
            for event in before.into_iter().chain(std::mem::take(&mut player.events)) {
                match event {
                    ClientEvent::Push { payload, .. } => pushes.extend(payload),
                    ClientEvent::Response { result, .. } => responses.extend(result.unwrap()),
                    other => panic!("{other:?}"),
                }
            }
            // A request and a notification for each push.
            assert_eq!((&*pushes, rig.desk.begun()), (&b"0123456789"[..], 20), "cut at {cut}");
            assert_eq!(responses, (0..10).collect::<Vec<u8>>(), "cut at {cut}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn client_is_back_before_its_loss_is_noticed_and_late_news_changes_nothing() {
    let mut rig = Rig::with(with_resume);
    let mut player = Player::open(&mut rig);
    let mut old = Vec::new();
    for round in 0..10 {
        old.push(player.line);
        let old_key = rig.script.line(player.line, |line| line.key).unwrap();
        let returned = player.come_back(&mut rig);
        assert_eq!((returned.outcome, returned.replayed), (ResumeOutcome::Resumed, 0), "round {round}");
        for line in &old {
            // Input of the old connections arrives too late.
            rig.script.send(*line, &request(1, "Echo.now", b"late"));
            rig.script.finish(*line);
        }
        // An error that was reported before the session had another connection.
        rig.script.push_event(Event { is_closed: true, is_lost: true, ..event(old_key, true, true) });
        rig.settle();
        rig.session(0).push_raw("onNote", format!("{round}")).unwrap();
        player.pump(&mut rig);
        assert_eq!(player.pushes(), [format!("{round}")]);
    }
    assert_eq!((rig.desk.begun(), rig.desk.closed.lock().unwrap().len()), (0, 0));
    assert!(old.iter().all(|line| !rig.is_open(*line)), "old connections are ended");
}

#[tokio::test(start_paused = true)]
async fn old_connection_that_still_works_is_notified_that_the_session_has_moved() {
    let mut rig = Rig::with(with_resume);
    let mut player = Player::open(&mut rig);
    let old = player.line;
    player.come_back(&mut rig);
    let last = packets(&rig.script.take_output(old)).pop().unwrap();
    assert_eq!(last, (PacketKind::Kick, br#"{"code":"moved","reason":"taken over"}"#.to_vec()));
}

#[tokio::test(start_paused = true)]
async fn sessions_of_clients_that_stay_away_end_once_after_the_grace_period_and_leave_nothing() {
    const COUNT: usize = 2_000;
    let mut rig = Rig::with(with_resume);
    for at in 0..COUNT {
        let player = Player::open(&mut rig);
        rig.session(at).push_raw("onNote", "before").unwrap();
        rig.settle();
        rig.script.finish(player.line);
        rig.settle();
        rig.session(at).push_raw("onNote", "after").unwrap();
    }
    rig.settle();
    assert!(rig.session(0).is_detached() && rig.event_loop.shard.detached_bytes.get() > 0);
    rig.pass(GRACE - Duration::from_millis(200)).await;
    assert!(!rig.session(0).is_closed() && rig.desk.closed.lock().unwrap().is_empty());
    rig.pass(Duration::from_millis(500)).await;
    assert_eq!(*rig.desk.closed.lock().unwrap(), vec![CloseReason::ByClient; COUNT]);
    assert!(rig.event_loop.table.is_empty());
    assert_eq!((rig.event_loop.detached.len(), rig.event_loop.shard.detached_bytes.get()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn client_learns_why_its_session_is_over() {
    let mut rig = Rig::with(with_resume);
    let mut player = Player::open(&mut rig);
    rig.script.finish(player.line);
    rig.settle();
    rig.pass(GRACE + Duration::from_secs(1)).await;
    let lost = ClientEvent::SessionLost { reason: Some(ResumeReason::Expired), outstanding: Vec::new() };
    assert_eq!(player.reconnect(&mut rig), lost);
    assert!(matches!(player.events.remove(0), ClientEvent::Connected { .. }));

    rig.script.finish(player.line);
    rig.settle();
    rig.session(1).kick("enough").unwrap();
    rig.settle();
    let ClientEvent::Rejected { code, .. } = player.reconnect(&mut rig) else { panic!("it was kicked") };
    assert_eq!((code, player.protocol.has_session()), (410, false));
    let reasons = [CloseReason::ByClient, CloseReason::Kicked { reason: "enough".to_owned() }];
    assert_eq!(*rig.desk.closed.lock().unwrap(), reasons);
}

#[tokio::test(start_paused = true)]
async fn goodbye_ends_the_session_at_once() {
    let mut rig = Rig::with(with_resume);
    let player = Player::open(&mut rig);
    rig.script.send(player.line, &[PacketKind::Kick as u8, 0, 0, 0]);
    rig.settle();
    assert_eq!(*rig.desk.closed.lock().unwrap(), [CloseReason::ByClient]);
}

#[tokio::test(start_paused = true)]
async fn goodbye_counts_if_a_push_fails_before_it_is_read() {
    let mut rig = Rig::with(with_resume);
    let player = Player::open(&mut rig);
    rig.script.line(player.line, |line| {
        line.input.extend([PacketKind::Kick as u8, 0, 0, 0]);
        line.is_reset = true;
    });
    rig.session(0).push_raw("onNote", "late").unwrap();
    rig.settle();
    assert_eq!(*rig.desk.closed.lock().unwrap(), [CloseReason::ByClient]);
    assert!(rig.event_loop.table.is_empty());
}

#[tokio::test(start_paused = true)]
async fn responses_and_queued_calls_of_an_absent_client_wait_for_it() {
    let mut rig = Rig::with(with_resume);
    let mut player = Player::open(&mut rig);
    for payload in [b"1", b"2"] {
        player.protocol.request(Millis::ZERO, "Wait.turn", payload, 10_000).unwrap();
    }
    player.pump(&mut rig);
    rig.script.finish(player.line);
    rig.settle();
    rig.desk.permits.add(2);
    rig.settle();
    assert_eq!(rig.desk.begun(), 2, "the second call begins while the client is away");
    player.come_back(&mut rig);
    let responses = std::mem::take(&mut player.events).into_iter().map(|event| match event {
        ClientEvent::Response { result, .. } => result.unwrap(),
        other => panic!("{other:?}"),
    });
    assert_eq!(responses.collect::<Vec<_>>(), [b"1", b"2"]);
}

#[tokio::test(start_paused = true)]
async fn response_to_a_request_that_has_timed_out_in_an_absent_client_has_no_effect() {
    let mut rig = Rig::with(with_resume);
    let mut player = Player::open(&mut rig);
    let id = player.protocol.request(Millis::ZERO, "Wait.turn", b"late", 10_000).unwrap();
    player.pump(&mut rig);
    rig.script.finish(player.line);
    player.protocol.disconnect();
    rig.desk.permits.add(1);
    rig.settle();
    player.protocol.handle_timeout(Millis(10_000));
    assert_eq!(player.protocol.poll_event(), Some(ClientEvent::TimedOut { id }));
    player.protocol.reconnect(Millis(10_000)).unwrap();
    player.line = rig.script.connect();
    player.pump(&mut rig);
    assert!(matches!(&player.events[..], [ClientEvent::Resumed { returned, .. }] if returned.lost == 0));
}

#[tokio::test(start_paused = true)]
async fn pushes_that_do_not_fit_are_counted_and_responses_are_kept() {
    let queue = SendQueue { bytes_max: 100_000, packets_max: 10, when_full: WhenFull::Disconnect };
    let back = Arc::<Mutex<Vec<Resumed>>>::default();
    let noted = back.clone();
    let mut rig = Rig::with(|app| {
        with_resume(app)
            .configure(|gate| gate.send_queue = queue)
            .on_resumed(move |_, resumed| noted.lock().unwrap().push(*resumed))
    });
    let mut player = Player::open(&mut rig);
    player.protocol.request(Millis::ZERO, "Wait.turn", b"answer", 10_000).unwrap();
    player.pump(&mut rig);
    rig.script.finish(player.line);
    rig.settle();
    rig.desk.permits.add(1);
    rig.settle();
    let taken = (0..50).filter(|_| rig.session(0).push_raw("onNote", "x").is_ok()).count();
    assert_eq!(taken, 9, "beside the answer");
    let returned = player.come_back(&mut rig);
    assert_eq!((returned.outcome, returned.lost), (ResumeOutcome::Gap, 50));
    assert!(
        matches!(&player.events[..], [ClientEvent::Response { result: Ok(response), .. }] if response == b"answer")
    );
    let Resumed { lost, is_reloaded, .. } = back.lock().unwrap()[0];
    assert_eq!((lost, is_reloaded), (50, false));
    player.events.clear();
    rig.session(0).push_raw("onNote", "on").unwrap();
    player.pump(&mut rig);
    assert_eq!(player.pushes(), ["on"]);
}

#[tokio::test(start_paused = true)]
async fn client_that_is_too_slow_loses_its_connection_and_keeps_its_session() {
    let queue = SendQueue { bytes_max: 10_000, packets_max: 1000, when_full: WhenFull::Disconnect };
    let mut rig = Rig::with(|app| with_resume(app).configure(|gate| gate.send_queue = queue));
    let mut player = Player::open(&mut rig);
    rig.script.line(player.line, |line| line.room = 0);
    while rig.session(0).push_raw("onNote", vec![b'x'; 1000]).is_ok() {
        rig.settle();
    }
    rig.settle();
    assert!(rig.session(0).is_detached() && !rig.is_open(player.line));
    assert!(player.come_back(&mut rig).lost > 0);
}

#[tokio::test(start_paused = true)]
async fn slow_client_is_counted_and_logged_when_it_is_detached_and_not_again_when_its_session_ends() {
    let queue = SendQueue { bytes_max: 10_000, packets_max: 1000, when_full: WhenFull::Disconnect };
    let mut rig = Rig::with(|app| with_resume(app).configure(|gate| gate.send_queue = queue));
    let player = Player::open(&mut rig);
    let session = rig.session(0);
    rig.script.line(player.line, |line| line.room = 0);

    let lines = lines_of(|| {
        while session.push_raw("onNote", vec![b'x'; 1000]).is_ok() {
            rig.settle();
        }
        rig.settle();
    });
    assert!(session.is_detached());
    assert_eq!(session.app().stats.slow_clients.get(), 1);
    assert_eq!(lines.iter().filter(|line| line.contains("reads too slowly")).count(), 1, "{lines:?}");

    rig.pass(2 * GRACE).await;
    assert!(session.is_closed());
    assert_eq!(session.app().stats.slow_clients.get(), 1);
}

#[tokio::test(start_paused = true)]
async fn only_the_newest_push_of_a_key_waits_for_an_absent_client() {
    #[derive(serde::Serialize, crate::Event)]
    #[event("onMove", key = self.player)]
    struct Move {
        player: u32,
        x: u32,
    }
    let queue = SendQueue { when_full: WhenFull::Coalesce, ..SendQueue::default() };
    let mut rig = Rig::with(|app| with_resume(app).configure(|gate| gate.send_queue = queue));
    let mut player = Player::open(&mut rig);
    rig.script.finish(player.line);
    rig.settle();
    for x in 0..60 {
        for player in 0..10 {
            rig.session(0).push(&Move { player, x }).unwrap();
        }
    }
    assert_eq!(player.come_back(&mut rig).outcome, ResumeOutcome::Resumed);
    let expected: Vec<String> = (0..10).map(|player| format!(r#"{{"player":{player},"x":59}}"#)).collect();
    assert_eq!(player.pushes(), expected);
}

#[tokio::test(start_paused = true)]
async fn stalled_socket_detaches_the_session_instead_of_ending_it() {
    let mut rig = Rig::with(with_resume);
    let mut player = Player::open(&mut rig);
    rig.script.line(player.line, |line| line.room = 0);
    rig.session(0).push_raw("onNote", "late").unwrap();
    rig.settle();
    rig.pass(Duration::from_secs(11)).await;
    assert!(rig.session(0).is_detached() && !rig.is_open(player.line));
    assert_eq!(player.come_back(&mut rig).outcome, ResumeOutcome::Resumed);
    assert_eq!(player.pushes(), ["late"]);
}

#[tokio::test(start_paused = true)]
async fn gate_that_was_restarted_begins_another_session_and_handles_nothing_again() {
    let (mut before, mut after) = (Rig::with(with_resume), Rig::with(with_resume));
    let mut player = Player::open(&mut before);
    let id = player.protocol.request(Millis::ZERO, "Wait.turn", b"once", 10_000).unwrap();
    player.pump(&mut before);
    let lost = ClientEvent::SessionLost { reason: Some(ResumeReason::GateLost), outstanding: vec![id] };
    assert_eq!(player.reconnect(&mut after), lost);
    assert_eq!((before.desk.begun(), after.desk.begun()), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn client_is_asked_to_acknowledge_before_the_gate_keeps_fifty_pushes_of_a_game() {
    const TICK_MS: u64 = 50;
    let mut rig = Rig::with(with_resume);
    let line = rig.script.connect();
    let ack_ms = response(&mut rig, line, &ResumeRequest::new(7, 1)).ack_ms;
    assert!((10..50).contains(&(ack_ms / TICK_MS)), "{ack_ms} ms");
}

/// The response to a handshake that resumes a session.
fn response(rig: &mut Rig, line: usize, request: &ResumeRequest) -> ResumeResponse {
    ResumeResponse::take_from(&mut greet(rig, line, request, "ann").sys.unwrap()).unwrap()
}

fn greet(rig: &mut Rig, line: usize, request: &ResumeRequest, user: &str) -> HandshakeResponse {
    let mut sys = ClientSys::default();
    request.put_into(&mut sys);
    let mut body = Vec::new();
    HandshakeRequest { sys, user: user.into() }.encode(&mut body);
    let mut packet = Vec::new();
    dunlin_wire::encode_packet(PacketKind::Handshake, &body, &mut packet).unwrap();
    rig.script.send(line, &packet);
    rig.settle();
    let (_, body) = packets(&rig.script.take_output(line)).remove(0);
    HandshakeResponse::parse(&body).unwrap()
}

#[tokio::test(start_paused = true)]
async fn validator_that_rejects_a_reloaded_page_rejects_the_connection_and_not_the_session() {
    let sessions = Arc::new(Mutex::new(Vec::new()));
    let seen = sessions.clone();
    let mut rig = Rig::with(|app| {
        app.configure(|gate| gate.resume = Some(Resume::default())).validate(
            move |session: Session, request: HandshakeRequest| {
                seen.lock().unwrap().push(session.id());
                async move {
                    tokio::task::yield_now().await;
                    if request.user == "expired" {
                        Err(Refusal::new(401, "expired"))
                    } else {
                        Ok(Admitted::new())
                    }
                }
            },
        )
    });
    let lines = [0; 4].map(|_| rig.script.connect());
    let mut request = ResumeRequest::new(9, 1);
    request.token = Some(response(&mut rig, lines[0], &request).token);
    rig.script.send(lines[0], &dunlin_wire::ACK_PACKET);
    request.connection = 2;
    assert_eq!(greet(&mut rig, lines[1], &request, "expired").code, 401);
    assert!(rig.is_open(lines[0]) && !rig.session(0).is_closed());
    request.connection = 3;
    let returned = response(&mut rig, lines[2], &request).returned.unwrap();
    assert_eq!(returned.outcome, ResumeOutcome::Gap);
    assert_eq!(*sessions.lock().unwrap(), [rig.session(0).id(); 3]);
    // Without a valid token, the client gets a new session, and the validator decides about that.
    request.token = Some("AA".to_owned());
    assert_eq!(response(&mut rig, lines[3], &request).returned.unwrap().outcome, ResumeOutcome::New);
    assert_ne!(sessions.lock().unwrap()[3], rig.session(0).id());
}

#[tokio::test(start_paused = true)]
async fn page_that_was_loaded_again_keeps_its_login_and_groups_and_gets_no_response_of_the_page_before() {
    let mut rig = Rig::with(with_resume);
    let first = rig.script.connect();
    let token = response(&mut rig, first, &ResumeRequest::new(9, 1)).token;
    rig.script.send(first, &dunlin_wire::ACK_PACKET);
    for id in 1..=3 {
        rig.script.send(first, &request(id, "Wait.turn", b"old"));
    }
    rig.settle();
    let session = rig.session(0);
    session.bind("ann").await.unwrap();
    let group = session.app().groups.group("pond");
    group.add(&session).unwrap();
    let second = rig.script.connect();
    let mut again = ResumeRequest::new(9, 2);
    again.token = Some(token);
    let returned = response(&mut rig, second, &again).returned.unwrap();
    assert_eq!((returned.outcome, returned.reason), (ResumeOutcome::Gap, Some(ResumeReason::Reloaded)));
    rig.script.send(second, &dunlin_wire::ACK_PACKET);
    rig.script.send(second, &request(1, "Wait.free", b"new"));
    rig.settle();
    rig.desk.permits.add(10);
    rig.settle();
    assert_eq!(rig.desk.begun(), 4);
    let received = received(&rig.script.take_output(second));
    assert_eq!(received, [super::rig::Received::Response(1, "new".into())]);
    assert_eq!(
        (session.uid().as_deref(), group.local().count(), session.is_closed()),
        (Some("ann"), 1, false)
    );
}

#[tokio::test(start_paused = true)]
async fn stop_logs_the_sessions_that_it_ends_while_their_clients_are_away() {
    let lines_of_stop = |is_away: bool| {
        let mut rig = Rig::with(with_resume);
        let player = Player::open(&mut rig);
        if is_away {
            rig.script.finish(player.line);
        }
        rig.settle();
        rig.event_loop.shard.inbox.stop(tokio::time::Instant::now());
        let lines = lines_of(|| assert_eq!(rig.turn(), super::super::Turn::Stopped));
        lines
            .iter()
            .filter(|line| line.contains("waiting for its client to reconnect") && line.contains("session="))
            .count()
    };
    assert_eq!([lines_of_stop(true), lines_of_stop(false)], [1, 0]);
}

#[tokio::test(start_paused = true)]
async fn revoked_token_opens_nothing_and_no_token_is_in_the_logs() {
    let mut tokens = Vec::new();
    let lines = lines_of(|| {
        let mut rig = Rig::with(with_resume);
        let (mut request, mut line) = (ResumeRequest::new(9, 1), 0);
        for connection in 1..=3 {
            request.connection = connection;
            line = rig.script.connect();
            let token = response(&mut rig, line, &request).token;
            rig.script.send(line, &dunlin_wire::ACK_PACKET);
            rig.settle();
            tokens.push(token.clone());
            request.token = Some(token);
        }
        let mut rejected = |client, token: &str| {
            let mut request = ResumeRequest::new(client, 4);
            request.token = Some(token.to_owned());
            let line = rig.script.connect();
            greet(&mut rig, line, &request, "eve").code
        };
        // Also for another client, which has found it.
        assert_eq!([rejected(9, &tokens[0]), rejected(8, &tokens[1])], [410, 410]);
        assert_eq!(rig.desk.sessions.lock().unwrap().len(), 1);
        rig.script.send(line, b"\x09\x00\x00\x00");
        rig.settle();
    });
    assert!(lines.iter().any(|line| line.contains("disconnected a client")), "{lines:?}");
    // The secret is the end of a token.
    let secrets: Vec<_> = tokens.iter().map(|token| &token[token.len() - 20..]).collect();
    assert!(!lines.iter().any(|line| secrets.iter().any(|secret| line.contains(secret))), "{lines:?}");
}

#[tokio::test(start_paused = true)]
async fn session_that_waits_longest_ends_when_too_many_wait() {
    let resume = Resume::default().detached_max(2);
    let mut rig = Rig::with(|app| app.configure(|gate| gate.resume = Some(resume)));
    for _ in 0..4 {
        let player = Player::open(&mut rig);
        rig.script.finish(player.line);
        rig.settle();
    }
    let is_closed = [0, 1, 2, 3].map(|at| rig.session(at).is_closed());
    assert_eq!(is_closed, [true, true, false, false]);
}

#[tokio::test(start_paused = true)]
async fn clients_that_cannot_resume_get_the_same_bytes_from_every_gate() {
    let outputs = [Rig::new(), Rig::with(with_resume)].map(|mut rig| {
        let (line, mut output) = (rig.script.connect(), Vec::new());
        let greeting = br#"{"sys":{"type":"js-websocket","version":"0.0.1","caps":["away/1"]},"user":{}}"#;
        let mut handshake = Vec::new();
        dunlin_wire::encode_packet(PacketKind::Handshake, greeting, &mut handshake).unwrap();
        let inputs = [&handshake[..], &dunlin_wire::ACK_PACKET, &request(1, "Echo.now", b"hi")];
        for input in inputs.into_iter().chain([&request(2, "Push.len", b"300000")[..]]) {
            rig.script.send(line, input);
            rig.settle();
            output.extend(rig.script.take_output(line));
        }
        rig.session(0).kick("enough").unwrap();
        rig.settle();
        output.extend(rig.script.take_output(line));
        assert_eq!(*rig.desk.closed.lock().unwrap(), [CloseReason::Kicked { reason: "enough".to_owned() }]);
        output
    });
    assert!(outputs[0].len() > 300_000 && outputs[0] == outputs[1]);
}

#[tokio::test(start_paused = true)]
async fn gate_that_does_not_resume_sessions_responds_as_before() {
    let mut rig = Rig::with(|app| app.configure(|gate| gate.resume = None));
    let mut player = Player::open(&mut rig);
    assert!(!player.protocol.has_session());
    rig.script.finish(player.line);
    rig.settle();
    assert_eq!(*rig.desk.closed.lock().unwrap(), [CloseReason::ByClient]);
    assert!(matches!(player.reconnect(&mut rig), ClientEvent::Connected { .. }));
    // Acknowledgements are not part of the protocol there.
    rig.script.send(player.line, &[6, 0, 0, 1, 0]);
    rig.settle();
    let fault = CloseReason::Protocol { fault: "unknown packet type 6".to_owned() };
    assert_eq!(rig.desk.closed.lock().unwrap().last(), Some(&fault));
}
