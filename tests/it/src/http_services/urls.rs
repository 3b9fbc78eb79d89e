//! Where requests go, which headers they have, and what the log says about them.

use std::time::Duration;

use axum::Json;
use axum::http::StatusCode;
use dunlin::App;
use dunlin_api::{HttpService, HttpServices as _, Webhook, Webhooks as _};
use serde_json::{Value, json};
use tokio::net::UnixListener;
use tokio::time::sleep;

use crate::http_services::rig::{Log, WebApp, login_at, webhook_at};

/// A gate with a service, a login and a webhook, whose settings `at` makes from their paths.
fn gate(at: impl Fn(&str) -> HttpService) -> App {
    let gate = App::for_tests().http_service("Chat", at("/chat/{method}/?code=hunter2")).unwrap();
    let webhook = Webhook {
        events: vec!["session.opened".to_owned(), "events.lost".to_owned()],
        ..webhook_at(at("/events/?code=hunter2"))
    };
    gate.http_login(login_at(at("/login/"))).unwrap().webhooks("solo", [("app".to_owned(), webhook)]).unwrap()
}

#[tokio::test]
async fn service_login_and_webhook_are_called_at_their_urls_with_their_fixed_headers() {
    let (app, token) = (WebApp::start(|_| async { "{}" }).await, tempfile::NamedTempFile::new().unwrap());
    std::fs::write(&token, "Bearer one\n").unwrap();
    let gate = gate(|path| {
        let headers = [("Host", "shop.example"), ("x-key", "hunter2")];
        let service = HttpService {
            fixed_headers: headers.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
            fixed_header_files: [("authorization".to_owned(), token.path().to_owned())].into(),
            ..app.at_path(path)
        };
        assert!(!format!("{service:?}").contains("hunter2"));
        service
    });
    gate.connect().await.unwrap().request::<Value>("Chat.say", ()).await.unwrap();
    gate.local().await.unwrap().stop().await;
    let mut paths = Vec::new();
    for request in app.received() {
        assert_eq!(request.headers.get_all("host").iter().collect::<Vec<_>>(), ["shop.example"]);
        assert_eq!(request.headers["authorization"], "Bearer one");
        paths.push(request.path);
    }
    paths.sort();
    assert_eq!(paths, ["/chat/say/?code=hunter2", "/events/?code=hunter2", "/login/"]);
}

#[tokio::test(start_paused = true)]
async fn changed_secret_and_changed_header_are_used_after_half_a_minute() {
    let (app, folder) = (WebApp::start(|_| async {}).await, tempfile::tempdir().unwrap());
    let (secret, token) = (folder.path().join("secret"), folder.path().join("token"));
    let write = |secrets: usize, value: &str| {
        let lines: Vec<String> = (0..secrets).map(|_| dunlin_api::new_secret().unwrap()).collect();
        std::fs::write(&secret, lines.join("\n")).unwrap();
        std::fs::write(&token, value).unwrap();
    };
    write(1, "one");
    let service = HttpService {
        fixed_header_files: [("x-token".to_owned(), token.clone())].into(),
        ..app.on_paused_clock().secret_file(&secret)
    };
    let gate = App::for_tests().http_service("Chat", service).unwrap();
    let client = gate.connect().await.unwrap();
    write(2, "another");
    sleep(Duration::from_secs(30)).await;
    client.request::<Value>("Chat.say", ()).await.unwrap();
    let headers = &app.received()[0].headers;
    assert_eq!(headers["x-token"], "another");
    assert_eq!(headers["webhook-signature"].to_str().unwrap().split(' ').count(), 2);
}

#[tokio::test]
async fn application_is_reached_through_its_unix_socket() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("app.sock");
    let router = axum::Router::new().fallback(|| async { Json(json!({ "body": "here" })) });
    tokio::spawn(axum::serve(UnixListener::bind(&path).unwrap(), router).into_future());
    let app = WebApp::own(dunlin_test_ports::reserve().unwrap());
    let gate = App::for_tests()
        .http_service("Chat", HttpService { unix_socket: Some(path), ..app.service() })
        .unwrap();
    assert_eq!(gate.connect().await.unwrap().request::<String>("Chat.say", ()).await.unwrap(), "here");
}

#[tokio::test]
async fn log_of_a_redirect_names_url_location_and_fix_but_no_value_of_the_query() {
    let log = Log::begin();
    let app = WebApp::start(|request| async move {
        (StatusCode::MOVED_PERMANENTLY, [("location", request.path.replace('?', "/?"))])
    })
    .await;
    let gate = App::for_tests().http_service("Chat", app.at_path("/chat?code=hunter2")).unwrap();
    gate.connect().await.unwrap().request::<Value>("Chat.say", ()).await.unwrap_err();
    let line = log.lines("ERROR").concat();
    for part in
        [&*format!("url=http://{}/chat/say?code=***", app.addr), "location /chat/say/?code=***", "{method}/"]
    {
        assert!(line.contains(part), "{part}: {line}");
    }
    assert_eq!(log.lines("hunter2"), [""; 0]);
}

#[tokio::test]
async fn rejection_is_a_warning_only_if_the_setup_may_be_its_cause() {
    let log = Log::begin();
    let app = WebApp::start(|request| async move {
        let text = request.call["body"].as_str().unwrap().to_owned();
        (if text.is_empty() { StatusCode::OK } else { StatusCode::FORBIDDEN }, text)
    })
    .await;
    let gate = app.gate();
    let client = gate.connect().await.unwrap();
    for (text, lines) in [("", 0), ("not your room", 0), ("No matching signature found", 1)] {
        assert_eq!(client.request::<Value>("Chat.say", text).await.is_ok(), text.is_empty());
        assert_eq!(log.lines("dunlin_api").len(), lines, "{text}");
    }
    assert_eq!(log.lines("the same secret?").len(), 1);
}

#[tokio::test]
async fn log_suggests_removing_a_final_slash_that_the_route_lacks() {
    for (path, status, body, hints) in [
        ("/login/", StatusCode::NOT_FOUND, "<h1>Not Found</h1>", 1),
        ("/login/", StatusCode::NOT_FOUND, r#"{"error": "Not Found"}"#, 1),
        ("/login/", StatusCode::TEMPORARY_REDIRECT, "", 1),
        ("/login/", StatusCode::FORBIDDEN, "", 0),
        ("/login", StatusCode::NOT_FOUND, "", 0),
        ("/", StatusCode::NOT_FOUND, "", 0),
    ] {
        let app = WebApp::start(move |_| async move { (status, [("location", "/login")], body) }).await;
        let log = Log::begin();
        App::for_tests().http_login(login_at(app.at_path(path))).unwrap().connect().await.unwrap_err();
        assert_eq!(log.lines("remove the trailing slash").len(), hints, "{path}: {:#?}", log.lines(""));
    }
}
