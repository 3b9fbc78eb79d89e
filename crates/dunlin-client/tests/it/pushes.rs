//! Pushes and their queues.

use crate::server::{Behaviour, Server};

#[tokio::test]
async fn push_with_the_handshake_reaches_earlier_subscriptions() {
    for (behaviour, scheme) in [(Behaviour::WEBSOCKET, "ws"), (Behaviour::TCP, "tcp")] {
        let server = Server::start(Behaviour { greeting: Some("\"hi\""), ..behaviour }).await;
        let mut builder = server.client(scheme);
        let mut greetings = builder.subscribe("onGreeting");
        let mut all = builder.subscribe_all();
        let _client = builder.connect().await.unwrap();
        assert_eq!(greetings.recv().await.unwrap().json::<String>().unwrap(), "hi");
        assert_eq!(&*all.recv().await.unwrap().route, "onGreeting");
    }
}

#[tokio::test]
async fn pushes_come_in_order() {
    let server = Server::start(Behaviour::WEBSOCKET).await;
    let client = server.client("ws").connect().await.unwrap();
    let mut ticks = client.subscribe("onTick");
    client.request::<_, ()>("Push.many", &1000).await.unwrap();
    for n in 0..1000 {
        assert_eq!(ticks.recv().await.unwrap().json::<u32>().unwrap(), n);
    }
    assert_eq!(ticks.dropped(), 0);
}

#[tokio::test]
async fn pushes_beyond_the_queue_are_dropped_and_counted_without_delaying_responses() {
    let server = Server::start(Behaviour::WEBSOCKET).await;
    let client = server.client("ws").push_queue(10).connect().await.unwrap();
    let mut ticks = client.subscribe("onTick");
    // The response arrives after all the pushes, which stay unread.
    client.request::<_, ()>("Push.many", &25).await.unwrap();
    assert_eq!(ticks.dropped(), 15);
    for n in 0..10 {
        assert_eq!(ticks.recv().await.unwrap().json::<u32>().unwrap(), n);
    }
    assert_eq!(ticks.try_recv(), None);
}

#[tokio::test]
async fn with_backpressure_no_push_is_dropped_and_responses_wait_for_the_reader() {
    let server = Server::start(Behaviour::WEBSOCKET).await;
    let mut builder = server.client("ws").push_queue(10).push_backpressure();
    let mut ticks = builder.subscribe("onTick");
    let client = builder.connect().await.unwrap();
    let response = client.request::<_, ()>("Push.many", &25);
    let mut response = std::pin::pin!(response);
    for n in 0..25 {
        if n < 15 {
            // The response is behind 10 queued pushes and at least one that waits.
            assert!(is_pending(&mut response).await, "after {n} pushes");
        }
        assert_eq!(ticks.recv().await.unwrap().json::<u32>().unwrap(), n);
    }
    response.await.unwrap();
    assert_eq!((ticks.try_recv(), ticks.dropped()), (None, 0));
}

/// Polls a future once, and returns whether it is still pending.
async fn is_pending(future: &mut (impl Future + Unpin)) -> bool {
    std::future::poll_fn(|cx| std::task::Poll::Ready(std::pin::Pin::new(&mut *future).poll(cx).is_pending()))
        .await
}

#[tokio::test]
async fn subscription_ends_with_the_client_and_does_not_keep_it_open() {
    let server = Server::start(Behaviour::WEBSOCKET).await;
    let client = server.client("ws").connect().await.unwrap();
    let mut ticks = client.subscribe("onTick");
    drop(client);
    assert_eq!(ticks.recv().await, None);
}
