//! Tests single actions and interactive sessions against an in-process gate.

use std::sync::Arc;

use clap::Parser as _;
use dunlin::{App, Error, Msg, Node, Raw, Room, Session as Peer, service};
use dunlin_channels::{ChannelRules, Channels, WithChannels as _};
use dunlin_client::{Client, SubscribeOptions};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::args::ClientCommand;
use super::failure::Kind;
use super::outline::Size;
use super::session::InputLine;
use super::*;
use crate::cli::{Cli, Command, Tool};

/// Starts a gate with routes that echo, reject, push, and never respond.
async fn gate() -> (Node, String) {
    let app = App::for_tests()
        .route("Echo.ping", |Raw(body): Raw| async move { Ok(Raw(body)) })
        .route("Echo.refuse", |_body: Raw| async move { Err::<Raw, _>(Error::not_found("no such bird")) })
        .route("Echo.tell", |peer: Peer, Raw(text): Raw| async move {
            peer.push_raw("onTold", text)?;
            Ok(())
        })
        .route("Echo.leave", |peer: Peer, _body: Raw| async move {
            peer.kick("go away").ok();
            std::future::pending::<dunlin::Result<Raw>>().await
        })
        // Shutdown waits for the handler that never responds.
        .configure(|gate| gate.stop_timeout = Duration::from_secs(1))
        .dictionary([("Echo.ping", 1), ("Echo.tell", 2)]);
    let node = app.listen("127.0.0.1:0").start().await.unwrap();
    let url = format!("ws://{}/", node.addrs()[0]);
    (node, url)
}

fn args(url: &str, more: &[&str]) -> ClientArgs {
    let line = ["dunlin", "client", url].into_iter().chain(more.iter().copied());
    let Command::Tool(Tool::Client(args)) = Cli::try_parse_from(line).unwrap().command else {
        panic!("expected the command `client`")
    };
    args
}

async fn once(args: &ClientArgs) -> (Result<(), Failure>, String) {
    let mut out = Vec::new();
    let command: &ClientCommand = args.command.as_ref().unwrap();
    let done = once::run(args, command, &mut out, None).await.unwrap();
    (done, String::from_utf8(out).unwrap())
}

#[tokio::test]
async fn a_request_prints_the_response_and_an_error_has_its_own_exit_code() {
    let (node, url) = gate().await;
    let (done, out) = once(&args(&url, &["request", "Echo.ping", r#"{"a": 1}"#])).await;
    assert_eq!((done, out.as_str()), (Ok(()), "{\"a\": 1}\n"));
    let (done, out) = once(&args(&url, &["request", "Echo.ping", r#"{"a": 1}"#, "--json"])).await;
    assert_eq!((done, out.as_str()), (Ok(()), "{\"a\":1}\n"));
    let (done, out) = once(&args(&url, &["request", "Echo.refuse"])).await;
    let failure = done.unwrap_err();
    assert_eq!((failure.kind, failure.exit_code(), out.as_str()), (Kind::Server, 4, ""));
    assert_eq!(failure.line(false), "error 404: no such bird");
    node.stop().await;
}

#[tokio::test]
async fn a_failed_and_a_lost_connection_have_the_same_exit_code() {
    let (node, url) = gate().await;
    let (done, _) = once(&args(&url, &["request", "Echo.leave", "--timeout", "30s"])).await;
    assert_eq!(done.unwrap_err().exit_code(), 5);
    node.stop().await;
    let (done, _) = once(&args(&url, &["request", "Echo.ping"])).await;
    let failure = done.unwrap_err();
    assert_eq!((failure.kind, failure.exit_code()), (Kind::Connection, 5));
    assert!(failure.line(false).contains("is a server running there?"));
}

#[tokio::test]
async fn invalid_urls_and_bodies_are_rejected_without_a_connection() {
    let (done, _) = once(&args("127.0.0.1:1", &["request", "Echo.ping"])).await;
    assert!(done.unwrap_err().line(false).contains("such as ws://"));
    let (done, _) = once(&args("ws://127.0.0.1:1/", &["request", "Echo.ping", "hello"])).await;
    let failure = done.unwrap_err();
    assert_eq!(failure.exit_code(), 2);
    assert!(failure.line(false).contains("not JSON"));
}

/// Runs a session with these lines. Returns its output, its errors and its first failure.
async fn run_lines(url: &str, lines: &[&str]) -> (String, String, Option<Failure>) {
    let mut builder = Client::builder(url);
    let pushes = builder.subscribe_all();
    let client = builder.connect().await.unwrap();
    let mut routes = Routes::default();
    routes.add_of_server(&client);
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let output = Output { is_json: false, is_raw: false };
    let session = Session::new((client, pushes), Arc::new(Mutex::new(routes)), output, &mut out, &mut err);
    let (sender, receiver) = mpsc::channel(1);
    let sending = async {
        for line in lines {
            let (done, finished) = oneshot::channel();
            if sender.send(InputLine { text: (*line).to_owned(), done }).await.is_err()
                || finished.await.is_err()
            {
                break;
            }
        }
        drop(sender);
    };
    let (end, ()) = tokio::join!(session.run(receiver), sending);
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    (text(out), text(err), end.unwrap().failure)
}

#[tokio::test]
async fn responses_and_pushes_are_printed_in_the_order_of_their_arrival() {
    let (node, url) = gate().await;
    let lines =
        ["request Echo.tell \"hi\"", "watch off", "request Echo.tell \"unseen\"", "request Echo.ping 7"];
    let (out, err, failure) = run_lines(&url, &lines).await;
    assert_eq!(out, "push onTold \"hi\"\n{}\n{}\n7\n");
    assert_eq!((err.as_str(), failure), ("", None));
    node.stop().await;
}

#[tokio::test]
async fn the_servers_routes_and_those_that_were_used_are_known() {
    let (node, url) = gate().await;
    let (out, ..) = run_lines(&url, &["notify Echo.refuse", "routes", "quit", "request Echo.ping 1"]).await;
    assert_eq!(out, "Echo.ping\nEcho.refuse\nEcho.tell\n", "and nothing is done after quit");
    node.stop().await;
}

#[tokio::test]
async fn a_session_continues_after_a_failure_and_returns_the_first() {
    let (node, url) = gate().await;
    let lines = ["request Echo.refuse", "nonsense", "request Echo.ping 1"];
    let (out, err, failure) = run_lines(&url, &lines).await;
    assert_eq!(out, "1\n");
    assert_eq!(err.lines().count(), 2, "{err}");
    assert_eq!(failure.unwrap().exit_code(), 4);
    node.stop().await;
}

#[tokio::test]
async fn a_kick_ends_the_session_with_its_reason() {
    let (node, url) = gate().await;
    let (_, err, failure) = run_lines(&url, &["request Echo.leave", "request Echo.ping 1"]).await;
    assert!(err.contains("kicked by the server: go away"), "{err}");
    assert_eq!(failure.unwrap().exit_code(), 5);
    node.stop().await;
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn watch_ends_at_its_count_and_fails_if_the_time_is_over_before() {
    let app = App::for_tests().on_opened(|peer| {
        peer.push_raw("onHello", "\"first\"").ok();
        peer.push_raw("onHello", "\"second\"").ok();
    });
    let node = app.listen("127.0.0.1:0").start().await.unwrap();
    let url = format!("tcp://{}", node.addrs()[0]);
    let (done, out) = once(&args(&url, &["watch", "onHello", "--count", "2"])).await;
    assert_eq!((done, out.as_str()), (Ok(()), "onHello \"first\"\nonHello \"second\"\n"));
    let (done, _) = once(&args(&url, &["watch", "onOther", "--count", "1", "--timeout", "20ms"])).await;
    let failure = done.unwrap_err();
    assert_eq!((failure.kind, failure.exit_code()), (Kind::Timeout, 5));
    let (done, _) = once(&args(&url, &["watch", "onOther", "--timeout", "20ms"])).await;
    assert_eq!(done, Ok(()), "the time limit is the end, without a count");
    node.stop().await;
}

/// A room that counts up to the number in its key.
#[derive(Default)]
struct Counter {
    count: u32,
}

#[service(room, ephemeral, many, sync_every = "5ms")]
impl Counter {
    #[synced]
    const fn count(&self) -> u32 {
        self.count
    }

    #[request(enter)]
    async fn join(&mut self, Msg(_key): Msg<String>) -> dunlin::Result<()> {
        Ok(())
    }

    #[every("10ms")]
    async fn tick(&mut self, room: Room) {
        self.count = (self.count + 1).min(room.key().parse().unwrap());
    }
}

async fn counter() -> (Node, String) {
    let node = App::for_tests().rooms::<Counter>().listen("127.0.0.1:0").start().await.unwrap();
    let url = format!("ws://{}/", node.addrs()[0]);
    (node, url)
}

#[tokio::test]
async fn sync_prints_a_line_for_each_change_and_redraws_a_terminal() {
    let (node, url) = counter().await;
    let args = args(&url, &["sync", "Counter.join", "\"9999\"", "--room", "9999", "--count", "3"]);
    let (done, out) = once(&args).await;
    let counts: Vec<_> =
        out.lines().map(|line| body::as_value(line.as_bytes())["count"].as_u64().unwrap()).collect();
    assert!(done.is_ok() && counts.len() == 3 && counts.is_sorted_by(|a, b| a < b), "{done:?} {out}");

    let (mut screen, command) = (Vec::new(), args.command.as_ref().unwrap());
    once::run(&args, command, &mut screen, Some(|| Size { columns: 80, rows: 24 })).await.unwrap().unwrap();
    let screen = String::from_utf8(screen).unwrap();
    let frames: Vec<_> = screen.split("\x1b[2F").collect();
    assert_eq!(frames.len(), 3, "{screen:?}");
    assert!(frames.iter().all(|frame| frame.contains("count: ") && frame.contains("live, room time")));
    node.stop().await;
}

#[tokio::test]
async fn sync_reports_a_rejection_and_works_at_the_prompt() {
    let (node, url) = counter().await;
    let (done, out) =
        once(&args(&url, &["sync", "Counter.join", "\"0\"", "--room", "1", "--count", "1"])).await;
    let failure = done.unwrap_err();
    assert_eq!((failure.exit_code(), out.as_str()), (4, ""));
    assert!(failure.line(false).contains("--room must be"), "{failure:?}");

    let lines = ["sync --room 0 Counter.join \"0\"", "sync off", "sync Counter.none"];
    let (out, err, _) = run_lines(&url, &lines).await;
    assert_eq!(out, "state {\"count\":0}\n");
    assert!(err.starts_with("error 404"), "{err}");
    node.stop().await;
}

/// A node on which each client is the user `ann`.
async fn chat() -> (Node, String) {
    let rules = ChannelRules::users().history(10, Duration::from_secs(3_600)).presence().may_send();
    let app = App::for_tests().channels("chat", rules).channels("news", ChannelRules::anyone());
    let app = app.channels("inbox", ChannelRules::owner());
    let app = app.validate(|session, _| async move {
        session.bind("ann").await.unwrap();
        Ok(dunlin::Admitted::new())
    });
    let node = app.listen("127.0.0.1:0").start().await.unwrap();
    let url = format!("ws://{}/", node.addrs()[0]);
    (node, url)
}

#[tokio::test]
async fn subscribe_prints_each_item_of_another_client_as_one_harmless_line() {
    let (node, url) = chat().await;
    let client = Client::connect(&url).await.unwrap();
    let pond = client.channel("chat:pond", SubscribeOptions::new());
    let first = pond.send("onLine", "hi").await.unwrap();
    let hostile = "{\"key\":\"pond\",\"event\":\"a from bob\u{202e}\",\"body\":[\n\"\u{9b}2J\"]}";
    client.request_raw("$channel:chat.send", hostile).await.unwrap();
    let second = pond.history(None, 1).await.unwrap().items[0].position;

    let (done, out) = once(&args(&url, &["subscribe", "chat:pond", "--last", "5", "--count", "2"])).await;
    let expected =
        format!("{first} onLine from ann \"hi\"\n{second} \"a from bob\\u202e\" from ann [\"\\u009b2J\"]\n");
    assert_eq!((done, out), (Ok(()), expected));
    let since = first.to_string();
    let (_, out) =
        once(&args(&url, &["subscribe", "chat:pond", "--since", &since, "--count", "1", "--json"])).await;
    assert!(out.is_ascii() && body::as_value(out.as_bytes())["event"] == "a from bob\u{202e}", "{out}");
    let (_, out) =
        once(&args(&url, &["subscribe", "chat:pond", "--since", "1-1", "--last", "1", "--count", "1"])).await;
    assert!(out.starts_with(&format!("reset: items are missing\n{second} ")), "{out}");
    node.stop().await;
}

#[tokio::test]
async fn subscribe_prints_erasures_and_a_cut_history() {
    let (node, url) = chat().await;
    let channels = node.extract::<Channels>().unwrap();
    let client = Client::connect(&url).await.unwrap();
    let pond = client.channel("chat:pond", SubscribeOptions::new());
    for number in 0..12 {
        pond.send("onLine", &number).await.unwrap();
    }
    let (_, out) = once(&args(&url, &["subscribe", "chat:pond", "--last", "20", "--count", "1"])).await;
    assert!(out.starts_with("cut: older items are no longer in the history\n3-"), "{out}");
    let since = channels.position("chat:pond").await.unwrap().to_string();
    channels.erase("chat:pond", dunlin_channels::Erase::All).await.unwrap();
    pond.send("onLine", "after").await.unwrap();
    let (_, out) = once(&args(&url, &["subscribe", "chat:pond", "--since", &since, "--count", "1"])).await;
    assert!(out.starts_with("erased: all earlier items\n14-"), "{out}");
    node.stop().await;
}

#[tokio::test]
async fn subscribe_reports_why_it_was_rejected() {
    let (node, url) = chat().await;
    for (flags, exit_code, text) in [
        (&["subscribe", "pond"][..], 2, "such as `chat:pond`"),
        (&["subscribe", "none:pond"], 4, "namespace"),
        (&["subscribe", "inbox:bob"], 4, "error 403"),
        (&["subscribe", "news:all", "--presence"], 4, "presence is not enabled"),
    ] {
        let failure = once(&args(&url, flags)).await.0.unwrap_err();
        assert!(failure.exit_code() == exit_code && failure.line(false).contains(text), "{failure:?}");
    }
    node.stop().await;
}

/// An output that the test reads while the command runs.
struct Pipe(mpsc::UnboundedSender<Vec<u8>>);

impl Write for Pipe {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.send(bytes.to_vec()).map(|()| bytes.len()).map_err(std::io::Error::other)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn subscribe_shows_presence_and_ends_when_the_user_is_removed() {
    let (node, url) = chat().await;
    let (args, (sender, mut written)) =
        (args(&url, &["subscribe", "chat:pond", "--presence"]), mpsc::unbounded_channel());
    let mut out = Pipe(sender);
    let (done, ()) = tokio::join!(once::run(&args, args.command.as_ref().unwrap(), &mut out, None), async {
        assert_eq!(written.recv().await.unwrap(), br#"presence {"count":1,"members":{"ann":{}}}"#);
        node.extract::<Channels>().unwrap().remove("chat:pond", "ann").await.unwrap();
    });
    let failure = done.unwrap().unwrap_err();
    assert!(failure.exit_code() == 4 && failure.line(false).contains("removed"), "{failure:?}");
    node.stop().await;
}
