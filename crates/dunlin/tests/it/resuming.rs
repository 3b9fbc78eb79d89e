//! Clients that resume their sessions over sockets.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::{Admitted, App, CloseReason, Logins, Raw, Refusal, Resume, Session};
use dunlin_client::{Client, Reconnect, State};
use dunlin_wire::resume::{ResumeOutcome, Returned, client_of};
use dunlin_wire::{ClientConfig, ClientEvent, ClientProtocol, HandshakeRequest, Millis};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

use crate::support::{Journal, PATIENCE, Wire, echo, eventually, serve};

fn resumable(app: App) -> App {
    app.configure(|gate| gate.resume = Some(Resume::default()))
}

/// A client over TCP whose connection the test replaces.
struct Player {
    protocol: ClientProtocol,
    stream: TcpStream,
}

impl Player {
    async fn connect(addr: SocketAddr) -> Self {
        let protocol =
            ClientProtocol::resumable(ClientConfig::default(), fastrand::u64(1..), Millis::ZERO).unwrap();
        let mut player = Self { protocol, stream: TcpStream::connect(addr).await.unwrap() };
        assert!(matches!(player.event().await, ClientEvent::Connected { .. }));
        player
    }

    /// Reconnects. The old connection stays open until then.
    async fn come_back(&mut self, addr: SocketAddr) -> Returned {
        self.protocol.disconnect();
        self.protocol.reconnect(Millis::ZERO).unwrap();
        let old = std::mem::replace(&mut self.stream, TcpStream::connect(addr).await.unwrap());
        let event = self.event().await;
        drop(old);
        match event {
            ClientEvent::Resumed { returned, .. } => returned,
            other => panic!("{other:?}"),
        }
    }

    async fn event(&mut self) -> ClientEvent {
        let next = async {
            loop {
                let mut bytes = Vec::new();
                while self.protocol.poll_transmit(&mut bytes) {}
                self.stream.write_all(&bytes).await.unwrap();
                if let Some(event) = self.protocol.poll_event() {
                    return event;
                }
                let mut input = [0; 4096];
                let len = self.stream.read(&mut input).await.unwrap();
                assert!(len > 0, "the gate closed the connection");
                self.protocol.handle_bytes(Millis::ZERO, &input[..len]).unwrap();
            }
        };
        tokio::time::timeout(PATIENCE, next).await.unwrap()
    }

    async fn request(&mut self, route: &str, payload: &[u8]) -> Vec<u8> {
        self.protocol.request(Millis::ZERO, route, payload, 10_000).unwrap();
        match self.event().await {
            ClientEvent::Response { result, .. } => result.unwrap(),
            other => panic!("{other:?}"),
        }
    }

    async fn echo(&mut self, payload: &[u8]) {
        assert_eq!(self.request("Echo.ping", payload).await, payload);
    }
}

#[tokio::test]
async fn session_continues_whichever_shard_takes_the_new_connection() {
    let journal = Journal::default();
    let (opened, closed) = (journal.clone(), journal.clone());
    let app = resumable(echo())
        .on_opened(move |session: &Session| opened.note(format!("opened {}", session.id())))
        .on_closed(move |session, reason| closed.note(format!("closed {} {reason}", session.id())));
    let (node, addr) = serve(app).await;
    let mut player = Player::connect(addr).await;
    player.echo(b"first").await;
    for round in 0..30 {
        // The kernel distributes new connections over the two shards.
        assert_eq!(player.come_back(addr).await.outcome, ResumeOutcome::Resumed, "round {round}");
        player.echo(format!("{round}").as_bytes()).await;
    }
    assert_eq!(journal.entries().len(), 1, "{:?}", journal.entries());
    eventually("old connections are closed", || node.stats().connections() == 1).await;
    assert_eq!((node.stats().sessions(), node.stats().sessions_resumed), (1, 30));
    node.stop().await;
    assert_eq!(journal.entries().len(), 2);
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn client_that_resumes_on_a_shard_that_was_blocked_is_not_paused_for_that_time_again() {
    let app = resumable(echo()).configure(|gate| gate.messages_burst_max = 10).route("Disk.read", || async {
        std::thread::sleep(Duration::from_millis(2_500));
        Ok(())
    });
    let (node, addr) = serve(app).await;
    let mut player = Player::connect(addr).await;
    player.request("Disk.read", b"null").await;
    // The shard counts as blocked until its next turn, which lies between two echoes.
    for _ in 0..2 {
        node.echo(PATIENCE).await.unwrap();
    }
    // About half of the connections come through the other shard, whose clock is now 2 s ahead.
    let returning = async {
        for _ in 0..60 {
            assert_eq!(player.come_back(addr).await.outcome, ResumeOutcome::Resumed);
            player.echo(b"back").await;
        }
    };
    tokio::time::timeout(PATIENCE, returning).await.expect("the client was paused");
    node.stop().await;
}

#[tokio::test]
async fn session_of_a_client_that_vanishes_ends_after_the_grace_period() {
    let journal = Journal::default();
    let (detached, closed) = (journal.clone(), journal.clone());
    let resume = Resume::default().grace(Duration::from_millis(300));
    let app = echo()
        .configure(|gate| gate.resume = Some(resume))
        .on_detached(move |session| detached.note(format!("detached {}", session.is_detached())))
        .on_closed(move |_, reason: &CloseReason| closed.note(format!("{reason}")));
    let (node, addr) = serve(app).await;
    drop(Player::connect(addr).await);
    eventually("the session ends", || journal.entries().len() == 2).await;
    assert_eq!(journal.entries(), ["detached true", "closed by the client"]);
    assert_eq!((node.stats().sessions(), node.stats().sessions_detached), (0, 0));
    node.stop().await;
}

#[tokio::test]
async fn session_of_a_user_who_logs_in_elsewhere_ends_while_its_client_is_away() {
    let closed = Journal::default();
    let noted = closed.clone();
    let app = resumable(App::for_tests())
        .logins(Logins::newest_wins())
        .route("Chat.login", |session: Session| async move {
            session.bind("ann").await?;
            Ok(())
        })
        .on_closed(move |_, reason| noted.note(reason.to_string()));
    let (node, addr) = serve(app).await;
    let (mut phone, mut tablet) = (Player::connect(addr).await, Player::connect(addr).await);
    phone.request("Chat.login", b"null").await;
    phone.stream.shutdown().await.unwrap();
    eventually("the phone is away", || node.stats().sessions_detached == 1).await;
    tablet.request("Chat.login", b"null").await;
    assert_eq!(closed.entries(), ["logged in elsewhere"]);
    phone.protocol.disconnect();
    phone.protocol.reconnect(Millis::ZERO).unwrap();
    phone.stream = TcpStream::connect(addr).await.unwrap();
    let ended = phone.event().await;
    assert!(matches!(ended, ClientEvent::Rejected { code: 410, .. }), "{ended:?}");
    assert_eq!(node.stats().sessions(), 1);
    node.stop().await;
}

/// A network between clients and a gate, which the test can cut.
async fn network(gate: SocketAddr) -> (SocketAddr, Arc<Notify>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (addr, cut) = (listener.local_addr().unwrap(), Arc::new(Notify::new()));
    let is_cut = cut.clone();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let is_cut = is_cut.clone();
            tokio::spawn(async move {
                let mut server = TcpStream::connect(gate).await.unwrap();
                tokio::select! {
                    _ = tokio::io::copy_bidirectional(&mut client, &mut server) => {}
                    () = is_cut.notified() => {}
                }
            });
        }
    });
    (addr, cut)
}

#[tokio::test]
async fn client_library_continues_its_session_through_a_network_that_is_cut() {
    for scheme in ["tcp", "ws"] {
        let (release, held) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
        let (released, holds) = (release.clone(), held.clone());
        let closed = Journal::default();
        let noted = closed.clone();
        let app = resumable(echo())
            .route("Slow.wait", move |session: Session, Raw(body): Raw| {
                let (released, holds) = (released.clone(), holds.clone());
                async move {
                    holds.notify_one();
                    released.notified().await;
                    session.push_raw("onDone", "pushed")?;
                    Ok(Raw(body))
                }
            })
            .on_closed(move |_, reason| noted.note(reason.to_string()));
        let (node, addr) = serve(app).await;
        let (addr, cut) = network(addr).await;
        let wait = Reconnect::full_jitter(Duration::from_millis(50), Duration::from_secs(1));
        let mut builder = Client::builder(&format!("{scheme}://{addr}")).reconnect(wait);
        let mut pushes = builder.subscribe("onDone");
        let client = builder.connect().await.unwrap();
        for round in 1..=5 {
            let (asked, ()) = tokio::join!(client.request_raw("Slow.wait", "slow"), async {
                held.notified().await;
                cut.notify_waiters();
                eventually("the client is back", || node.stats().sessions_resumed == round).await;
                release.notify_one();
            });
            assert_eq!(asked.unwrap(), "slow");
            assert_eq!(pushes.recv().await.unwrap().payload, "pushed");
            assert!(matches!(client.state(), State::Connected { connection: 1 }), "{:?}", client.state());
        }
        assert_eq!(client.resumed().unwrap().lost, 0);
        assert_eq!(client.request_raw("Echo.ping", "x").await.unwrap(), "x");
        assert!(closed.entries().is_empty());
        client.close().await;
        eventually("the session ends with a goodbye", || closed.entries() == ["closed by the client"]).await;
        node.stop().await;
    }
}

#[tokio::test]
async fn client_that_connects_again_says_that_it_is_the_same_one_also_without_resuming() {
    let seen = Arc::new(Mutex::new(Vec::new()));
    let clients = seen.clone();
    let app = echo().validate(move |_, request: HandshakeRequest| {
        clients.lock().unwrap().push(client_of(&request.sys).unwrap());
        async { Ok(Admitted::new()) }
    });
    let (node, gate) = serve(app).await;
    let (addr, cut) = network(gate).await;
    let wait = Reconnect::full_jitter(Duration::from_millis(10), Duration::from_secs(1));
    let client =
        Client::builder(&format!("tcp://{addr}")).reconnect(wait).without_resume().connect().await.unwrap();
    assert_eq!(client.request_raw("Echo.ping", "x").await.unwrap(), "x");
    cut.notify_waiters();
    eventually("the client is back", || seen.lock().unwrap().len() == 2).await;
    let [(first, 1), (second, 2)] = seen.lock().unwrap()[..] else { panic!("{seen:?}") };
    assert_eq!(first, second);
    client.close().await;
    node.stop().await;
}

#[tokio::test]
async fn client_returns_to_the_gate_by_its_own_address_first() {
    // Like a machine's address, it is known before the gate starts.
    let place = dunlin_test_ports::reserve().unwrap();
    let resume = Resume::default().public_url(format!("tcp://{place}"));
    let app = echo().configure(|gate| gate.resume = Some(resume)).listen(&*place.to_string());
    let node = app.start().await.unwrap();
    let (addr, cut) = network(place).await;
    let wait = Reconnect::full_jitter(Duration::from_millis(50), Duration::from_secs(1));
    let client = Client::builder(&format!("tcp://{addr}")).reconnect(wait).connect().await.unwrap();
    assert_eq!(client.request_raw("Echo.ping", "x").await.unwrap(), "x");
    cut.notify_waiters();
    eventually("the client is back", || node.stats().sessions_resumed == 1).await;
    // A connection through the network would end with it.
    cut.notify_waiters();
    assert_eq!(client.request_raw("Echo.ping", "x").await.unwrap(), "x");
    tokio::time::sleep(Duration::from_millis(50)).await;
    assert_eq!((node.stats().connections_opened, node.stats().sessions_resumed), (2, 1));
    client.close().await;
    node.stop().await;
}

/// A page that found `token` in its storage, and its handshake response.
pub(crate) async fn load_page(addr: SocketAddr, token: &Value) -> (Wire, Value) {
    let client = format!("{:016x}", fastrand::u64(1..));
    let sys =
        json!({ "caps": ["resume/1"], "client": client, "connection": 1, "resume": { "token": token } });
    let mut wire = Wire::tcp(addr).await;
    let response = wire.shake_hands(&json!({ "sys": sys }).to_string()).await;
    (wire, response)
}

#[tokio::test]
async fn a_page_whose_ticket_works_once_continues_only_if_reloads_are_trusted() {
    for (resume, code) in [(Resume::default(), 401), (Resume::default().trust_reloads(), 200)] {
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
        let (mut first, response) = load_page(addr, &Value::Null).await;
        assert_eq!(first.request(1, "Me.uid", b"null").await.1, br#""ann""#);
        assert_eq!(load_page(addr, &json!("guessed")).await.1["code"], 401);
        let (_second, response) = load_page(addr, &response["sys"]["resume"]["token"]).await;
        assert_eq!(response["code"], code);
        assert_eq!(response["sys"]["resume"]["reason"] == "reloaded", code == 200, "{response}");
    }
}
