//! Two clients chat: inside the process without sockets, and over a socket.

use dunlin_client::Client;

use super::{Join, Line, app};

fn join(name: &str) -> Join {
    Join { room: "pond".to_owned(), name: name.to_owned() }
}

#[tokio::test]
async fn a_line_is_sent_to_the_other_members() {
    let app = app();
    let (ann, bob) = (app.connect().await.unwrap(), app.connect().await.unwrap());
    let _: Vec<String> = ann.request("Chat.join", join("ann")).await.unwrap();
    let members: Vec<String> = bob.request("Chat.join", join("bob")).await.unwrap();
    assert_eq!(members, ["ann", "bob"]);

    bob.notify("Chat.say", "hi").await.unwrap();
    let line: Line = ann.expect().await.unwrap();
    assert_eq!((line.from.as_str(), line.text.as_str()), ("bob", "hi"));
}

#[tokio::test]
async fn a_client_that_has_not_joined_is_refused() {
    let app = app();
    let (ann, eve) = (app.connect().await.unwrap(), app.connect().await.unwrap());
    let _: Vec<String> = ann.request("Chat.join", join("ann")).await.unwrap();

    let refused = eve.request::<()>("Chat.say", "let me in").await.unwrap_err();
    assert!(refused.to_string().contains("401"), "{refused}");
    assert_eq!(ann.try_push(), None);
}

#[tokio::test]
async fn the_chat_works_over_a_socket() {
    let node = app().listen("127.0.0.1:0").start().await.unwrap();
    let url = format!("ws://{}/", node.addrs()[0]);
    let mut builder = Client::builder(&url);
    let mut lines = builder.subscribe("onLine");
    let ann = builder.connect().await.unwrap();
    let members: Vec<String> = ann.request("Chat.join", &join("ann")).await.unwrap();
    assert_eq!(members, ["ann"]);

    ann.notify("Chat.say", "hello 🐦").await.unwrap();
    let line: Line = lines.recv().await.unwrap().json().unwrap();
    assert_eq!((line.from.as_str(), line.text.as_str()), ("ann", "hello 🐦"));
    assert!(node.stop().await.is_clean);
}
