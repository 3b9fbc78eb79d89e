//! Tests a node with the server API and a web application that handles calls, authorizes logins and receives
//! events.

#[cfg(target_os = "linux")]
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use dunlin_client::Client;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::secrets::{assert_silent, dunlin};

/// A web application that responds based on the request's path, and records each head and body.
struct Application {
    addr: SocketAddr,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Application {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (addr, requests) = (listener.local_addr().unwrap(), Arc::new(Mutex::new(Vec::new())));
        let log = requests.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let log = log.clone();
                thread::spawn(move || respond(stream, &log));
            }
        });
        Self { addr, requests }
    }

    /// Waits for the first request to a path.
    fn request(&self, path: &str) -> String {
        let (began, start) = (Instant::now(), format!("POST {path} "));
        loop {
            let found = self.requests.lock().unwrap().iter().find(|text| text.starts_with(&start)).cloned();
            if let Some(request) = found {
                return request;
            }
            assert!(began.elapsed() < Duration::from_secs(30), "no request to {path}");
            thread::sleep(Duration::from_millis(10));
        }
    }
}

fn respond(mut stream: TcpStream, log: &Mutex<Vec<String>>) -> io::Result<()> {
    let mut reader = BufReader::new(stream.try_clone()?);
    loop {
        let mut request = String::new();
        while !request.ends_with("\r\n\r\n") {
            if reader.read_line(&mut request)? == 0 {
                return Ok(());
            }
        }
        let len = request.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
        let mut body = vec![0; len.parse().unwrap()];
        reader.read_exact(&mut body)?;
        request.push_str(&String::from_utf8(body).unwrap());
        let (status, reply) = match request.split(' ').nth(1).unwrap() {
            "/login" => (200, r#"{"uid":"ann"}"#.to_owned()),
            // Echo the request, as debug error pages do.
            "/chat/fail" => (500, format!("<pre>{request}</pre>")),
            _ => (200, r#"{"body":"ok"}"#.to_owned()),
        };
        log.lock().unwrap().push(request);
        write!(stream, "HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n{reply}", reply.len())?;
    }
}

/// A running node, and the files with its secrets.
struct Node {
    process: Child,
    folder: TempDir,
    /// The client, admin and server API ports.
    ports: [u16; 3],
}

impl Node {
    /// Starts a node with every web application feature enabled, and waits for it to announce itself.
    fn start(application: &Application, settings: &[&str]) -> Self {
        let node = Self::serve(|file, api_port| {
            for arguments in [["secret".to_owned(), file("secret")], ["certs".to_owned(), file("certs")]] {
                assert_eq!(dunlin(&arguments).0, Some(0));
            }
            let key = dunlin(&["key", "shop", "--may", "*", "--file", &file("keys.toml")]);
            assert_eq!(key.0, Some(0), "{}", key.1);
            fs::write(file("key"), key.1).unwrap();
            let mut all = vec![
                "node.stop_delay=1ms".to_owned(),
                format!("api.listen=127.0.0.1:{api_port}"),
                format!("api.keys_file={}", file("keys.toml")),
                "clients.login.headers=cookie".to_owned(),
            ];
            let sections =
                [("http_services.Chat", "chat"), ("clients.login", "login"), ("webhooks.app", "events")];
            for (section, path) in sections {
                all.push(format!("{section}.url=http://{}/{path}", application.addr));
                all.push(format!("{section}.secret_file={}", file("secret")));
            }
            all.extend(settings.iter().map(|setting| (*setting).to_owned()));
            all
        });
        application.request("/events");
        node
    }

    /// Starts a node. `settings` receives a function that builds paths in the node's directory, and the
    /// server API's port.
    fn serve(settings: impl FnOnce(&dyn Fn(&str) -> String, u16) -> Vec<String>) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let file = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
        let ports = [(); 3].map(|()| dunlin_test_ports::reserve().unwrap().port());
        fs::write(file("token"), "0123456789-abcdefghijk").unwrap();
        let mut all = vec![
            "node.stop_delay=1ms".to_owned(),
            format!("clients.listen=127.0.0.1:{}", ports[0]),
            format!("admin.listen=127.0.0.1:{}", ports[1]),
            format!("admin.token_file={}", file("token")),
        ];
        all.extend(settings(&file, ports[2]));
        let process = Command::new(env!("CARGO_BIN_EXE_dunlin"))
            .arg("serve")
            .args(all.iter().flat_map(|setting| ["--set", setting]))
            .env_clear()
            .env("RUST_LOG", "trace")
            .stdin(Stdio::null())
            .stderr(fs::File::create(file("log")).unwrap())
            .spawn()
            .unwrap();
        Self { process, folder, ports }
    }

    fn text(&self, name: &str) -> String {
        fs::read_to_string(self.folder.path().join(name)).unwrap()
    }

    /// Sends a request, and returns the whole response.
    fn http(&self, port: usize, line: &str, headers: &[(&str, &str)], body: &str) -> String {
        let mut request = format!("{line} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n");
        for (name, value) in headers {
            write!(request, "{name}: {value}\r\n").unwrap();
        }
        let mut stream = TcpStream::connect(("127.0.0.1", self.ports[port])).unwrap();
        write!(stream, "{request}content-length: {}\r\n\r\n{body}", body.len()).unwrap();
        let mut response = Vec::new();
        stream.read_to_end(&mut response).unwrap();
        String::from_utf8_lossy(&response).into_owned()
    }

    /// Stops the node, and returns its log.
    fn stop(mut self) -> String {
        kill_process(Pid::from_child(&self.process), Signal::TERM).unwrap();
        assert!(self.process.wait().unwrap().success());
        self.text("log")
    }
}

/// The ports on which a process accepts connections.
#[cfg(target_os = "linux")]
fn listening(pid: u32) -> BTreeSet<u16> {
    let files = fs::read_dir(format!("/proc/{pid}/fd")).unwrap();
    let targets = files.filter_map(|file| fs::read_link(file.unwrap().path()).ok());
    let sockets: BTreeSet<String> = targets.map(|target| target.to_string_lossy().into_owned()).collect();
    let table = fs::read_to_string(format!("/proc/{pid}/net/tcp")).unwrap();
    let port = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let is_own = fields[3] == "0A" && sockets.contains(&format!("socket:[{}]", fields[9]));
        is_own.then(|| u16::from_str_radix(fields[1].split_once(':').unwrap().1, 16).unwrap())
    };
    table.lines().skip(1).filter_map(port).collect()
}

fn client(node: &Node) -> dunlin_client::ClientBuilder {
    Client::builder(&format!("ws://127.0.0.1:{}/", node.ports[0]))
}

#[tokio::test]
async fn run_with_every_kind_of_secret_shows_none() {
    let application = Application::start();
    let node = Node::start(&application, &[]);
    let (cookie, password) = ("session=c00k1e-0f-ann", "correct horse battery");
    let connecting = client(&node).header("cookie", cookie).user(json!({ "password": password })).connect();
    let ann = connecting.await.unwrap();
    assert_eq!(ann.request::<_, String>("Chat.say", &"hello").await.unwrap(), "ok");
    let failed = ann.request::<_, Value>("Chat.fail", &password).await.unwrap_err();

    let key =
        node.text("key").split_whitespace().find(|word| word.starts_with("dunlin_key_")).unwrap().to_owned();
    let (bearer, token) = (format!("Bearer {key}"), format!("Bearer {}", node.text("token")));
    let push = r#"{"event":"onGift","user":"ann"}"#;
    let pushed = node.http(2, "POST /v1/push", &[("authorization", &bearer)], push);
    assert!(pushed.contains(r#""queued":1"#), "{pushed}");
    let mut output = vec![format!("{failed} {failed:?}"), pushed];
    let wrong = format!("{bearer}0");
    for (port, line, value) in [
        (2, "POST /v1/push", &wrong),
        (2, "POST /v1/none", &bearer),
        (2, "GET /v1/openapi.json", &bearer),
        (1, "GET /metrics", &token),
        (1, "GET /metrics", &wrong),
        (1, "GET /admin/", &token),
        (1, "GET /admin/api/state", &token),
        (1, "GET /admin/api/sessions", &token),
    ] {
        output.push(node.http(port, line, &[("authorization", value)], "{"));
    }
    assert!(output.iter().any(|text| text.contains("dunlin_http_service_calls_total")), "{output:#?}");
    let response = application.request("/chat/say");
    let signature = response.lines().find_map(|line| line.strip_prefix("webhook-signature: v1,")).unwrap();
    let mut secrets: Vec<Vec<u8>> = [cookie, password, signature, &key].map(|text| text.into()).into();
    secrets.push(node.text("token").into());
    secrets.push(node.text("secret").trim().trim_start_matches("whsec_").into());
    let keys = node.text("keys.toml");
    secrets.push(keys.split('"').find(|text| text.len() == 64).unwrap().into());
    output.push(node.stop());
    assert!(output.last().unwrap().contains("dunlin::audit"));
    for text in output {
        assert_silent(&text, &secrets, "a run");
    }
}

#[test]
fn erase_removes_an_item_those_of_a_user_or_a_history_and_needs_one_of_them_named() {
    let node =
        Node::start(&Application::start(), &["channels.chat.allow=anyone", "channels.chat.history=10"]);
    let began = Instant::now();
    while !node.text("log").contains("serving") {
        assert!(began.elapsed() < Duration::from_secs(30), "{}", node.text("log"));
        thread::sleep(Duration::from_millis(10));
    }
    let key =
        node.text("key").split_whitespace().find(|word| word.starts_with("dunlin_key_")).unwrap().to_owned();
    for (id, author) in ["ann", "bob", "bob", "bob"].into_iter().enumerate() {
        let item = json!({ "channels": ["chat:a", "chat:b"], "event": "e", "id": id, "author": author });
        node.http(2, "POST /v1/publish", &[("authorization", &format!("Bearer {key}"))], &item.to_string());
    }
    let (api, key) = (format!("http://127.0.0.1:{}", node.ports[2]), &*key);
    for (words, key, code, text) in [
        ("chat:a", key, 2, "required"),
        ("--user ann", key, 2, "required"),
        ("--all --all-channels", key, 2, "cannot be used with"),
        ("chat:a --id=", key, 1, "expected one of"),
        ("chat:a --all", "wrong", 1, "missing or unknown key (code 401)"),
        ("chat:a --id 1", key, 0, "erased items: 1"),
        ("--user ann --all-channels --json", key, 0, r#"{"count":2}"#),
        ("chat:b --all", key, 0, "erased items: 3"),
    ] {
        let words: Vec<&str> =
            ["erase", "--api", &api, "--key", key].into_iter().chain(words.split(' ')).collect();
        let (found, output) = dunlin(&words);
        assert!(found == Some(code) && output.contains(text), "{words:?}: {output}");
    }
    node.stop();
}

#[tokio::test]
async fn trace_of_a_call_goes_on_in_the_application() {
    let application = Application::start();
    // No collector listens there.
    let unused = dunlin_test_ports::reserve().unwrap();
    let node = Node::start(&application, &[&format!("log.traces=http://{unused}")]);
    let ann = client(&node).connect().await.unwrap();
    assert_eq!(ann.request::<_, String>("Chat.say", &"hello").await.unwrap(), "ok");
    let response = application.request("/chat/say");
    let trace = response.lines().find_map(|line| line.strip_prefix("traceparent: 00-")).unwrap();
    let ids: Vec<&str> = trace.split('-').collect();
    assert!(
        ids[0].len() == 32 && ids[1].len() == 16 && !ids[0].trim_start_matches('0').is_empty(),
        "{trace}"
    );
    node.stop();
}

#[tokio::test]
async fn node_without_these_settings_has_neither_their_ports_nor_their_metrics() {
    let node = Node::serve(|_, _| Vec::new());
    let began = Instant::now();
    while !node.text("log").contains("serving") {
        assert!(began.elapsed() < Duration::from_secs(30), "{}", node.text("log"));
        thread::sleep(Duration::from_millis(10));
    }
    client(&node).connect().await.unwrap().close().await;
    let token = format!("Bearer {}", node.text("token"));
    let metrics = node.http(1, "GET /metrics", &[("authorization", &token)], "");
    assert!(metrics.contains("dunlin_"), "{metrics}");
    for prefix in ["dunlin_http_service", "dunlin_api", "dunlin_webhook"] {
        assert!(!metrics.contains(prefix), "{metrics}");
    }
    #[cfg(target_os = "linux")]
    assert_eq!(listening(node.process.id()), BTreeSet::from([node.ports[0], node.ports[1]]));
    node.stop();
}
