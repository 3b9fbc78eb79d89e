//! Server-Sent Events on one node.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use dunlin::{ClientConfig, Error, LocalClient, Logins, Node, OriginPolicy};
use dunlin_channels::{Body, ChannelRules, Erase, Grant, Item, WithChannels as _};
use serde_json::{Value, json};

use crate::adapters::reader::{Source, get};
use crate::adapters::support::{HOUR, Wire, app, channels, item, pause, publish};

/// A native protocol client.
async fn native(node: &Node, user: &str) -> LocalClient {
    let config = ClientConfig { user: json!({"token": user}), ..ClientConfig::default() };
    node.connect_with(config).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_stream_has_the_headers_for_proxies_and_each_kind_of_body_as_text() {
    let app = app();
    let node = app.local().await.unwrap();
    let mut wire = get(&node, "channel=news:a&channel=news%3Ab&cache=1").await;
    let mut text = wire.text().await;
    for header in [
        "HTTP/1.1 200 OK",
        "content-type: text/event-stream",
        "cache-control: no-store",
        "x-accel-buffering: no",
    ] {
        assert!(text.contains(&format!("{header}\r\n")), "{text}");
    }
    assert_eq!(Source::of(&text).events, [("$open".into(), "{}".into())]);
    publish(&node, "news:a", "onPaid", json!({"order": 7})).await;
    publish(&node, "news:b", "message", " <p>\r\n\n</p>").await;
    publish(&node, "news:b", "$reset", "skipped").await;
    publish(&node, "news:b", "$end", "skipped with several channels").await;
    channels(&node).publish_item("news:a", Item::new("onBytes", Body::Bytes("hi".into()))).await.unwrap();
    channels(&node).pass_item("news:a", item("onTyping", "ann")).await.unwrap();
    text += &wire.text().await;
    let source = Source::of(&text);
    assert_eq!(
        source.shown(),
        [r#"onPaid={"order":7}"#, "message= <p>\n\n</p>", "onBytes=aGk=", "onTyping=ann"]
    );
    assert!(!text.contains("event: message") && (500..=1_500).contains(&source.retry_ms), "{text}");
    let positions = (
        channels(&node).position("news:a").await.unwrap(),
        channels(&node).position("news:b").await.unwrap(),
    );
    // A stream that starts at these positions opens with the same ID.
    let query = format!("channel=news:a&channel=news:b&since={},{}", positions.0, positions.1);
    let started = Source::of(&get(&node, &query).await.text().await);
    assert_eq!(started.events, [("$open".into(), "{}".into())]);
    assert_eq!(source.last_id, started.last_id);

    pause(15.5).await;
    assert!(wire.text().await.ends_with("\n:\n\n"), "a comment after 15 s of silence");
    pause(600.0).await;
    assert!(wire.text().await.matches(":\n\n").count() >= 39 && !wire.is_closed);
}

#[tokio::test(start_paused = true)]
async fn items_of_users_and_notices_of_erasures_come_only_in_envelopes() {
    let app = app();
    let node = app.local().await.unwrap();
    let (mut plain, mut wrapped) =
        (get(&node, "channel=news:a").await, get(&node, "channel=news:a&envelope=true").await);
    pause(0.1).await;
    let ann = native(&node, "ann").await;
    ann.request::<Value>("$channel:news.subscribe", json!({"key": "a"})).await.unwrap();
    for event in ["message", "$end"] {
        ann.request::<Value>("$channel:news.send", json!({"key": "a", "event": event, "body": "<script>"}))
            .await
            .unwrap();
    }
    channels(&node).erase("news:a", Erase::All).await.unwrap();
    assert!(Source::of(&plain.text().await).shown().is_empty() && !plain.is_closed);
    let events = Source::of(&wrapped.text().await).events;
    let [_, sent, erased] = [0, 1, 2].map(|index| serde_json::from_str::<Value>(&events[index].1).unwrap());
    assert_eq!([&sent["channel"], &sent["from"], &sent["body"]], ["news:a", "ann", "<script>"]);
    assert_eq!(
        (&erased["event"], &erased["body"], events.len()),
        (&json!("$erased"), &json!({"all": true}), 3)
    );
}

#[tokio::test(start_paused = true)]
async fn the_notice_of_an_oversized_item_and_a_deep_item_arrive_with_and_without_envelopes() {
    let app = app();
    let node = app.local().await.unwrap();
    let (mut plain, mut wrapped) =
        (get(&node, "channel=news:a").await, get(&node, "channel=news:a&envelope=true").await);
    pause(0.1).await;
    publish(&node, "news:a", "$too_large", json!({"event": "onIssue"})).await;
    let deep = ["[".repeat(8_000), "]".repeat(8_000)].concat();
    let body = Body::Json(serde_json::from_str(&deep).unwrap());
    channels(&node).publish_item("news:a", Item::new("onDeep", body)).await.unwrap();
    let expected = [r#"$too_large={"event":"onIssue"}"#.to_owned(), format!("onDeep={deep}")];
    assert_eq!(Source::of(&plain.text().await).shown(), expected);
    let events = Source::of(&wrapped.text().await).events;
    assert!(events[1].1.contains(r#""event":"$too_large""#) && events[2].1.contains(&deep), "{events:?}");
}

#[tokio::test(start_paused = true)]
async fn a_removed_reader_cannot_return_with_its_old_token() {
    let app = app().channels("staff", ChannelRules::users().removal_lasts(HOUR));
    let node = app.local().await.unwrap();
    let mut wire = get(&node, "channel=staff:a&token=ann").await;
    assert!(wire.text().await.contains("$open"));
    assert_eq!(channels(&node).remove("staff:a", "ann").await.unwrap().count, 1);
    for (query, status) in [("channel=staff:a&token=ann", "403"), ("channel=staff:a&token=bob", "200")] {
        let text = get(&node, query).await.text().await;
        assert!(text.starts_with(&format!("HTTP/1.1 {status}")), "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn no_body_and_no_name_forges_a_field() {
    let app = app();
    let node = app.local().await.unwrap();
    let (mut wire, mut random, mut sent) =
        (get(&node, "channel=news:a").await, fastrand::Rng::with_seed(1), Vec::new());
    let mut text = wire.text().await;
    let parts = [
        "\n",
        "\r",
        "\r\n",
        " ",
        ":",
        "id: 1",
        "event: $reset",
        "data",
        "retry: 1",
        "é\u{1f438}",
        "\0",
        "\"",
        "\u{feff}",
    ];
    for _ in 0..2_000 {
        let mut join =
            |count| (0..random.usize(..count)).map(|_| random.choice(parts).unwrap()).collect::<String>();
        let (name, body) = (join(3), join(8));
        if channels(&node).publish_item("news:a", item(&name, &*body)).await.is_ok() {
            sent.push((name, body.replace("\r\n", "\n").replace('\r', "\n")));
        }
        text += &wire.text().await;
    }
    assert!(sent.len() > 500);
    assert_eq!(Source::of(&text).events[1..], sent);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_stream_that_is_cut_at_any_byte_continues_with_the_rest_or_a_reset() {
    let app = app();
    let node = app.local().await.unwrap();
    let start = [
        channels(&node).position("news:a").await.unwrap(),
        channels(&node).position("news:b").await.unwrap(),
    ];
    for number in 0..3 {
        publish(&node, "news:a", "a", number).await;
        publish(&node, "news:b", "b", number).await;
    }
    let since = format!("since={},{}", start[0], start[1]);
    for (parameter, resets_max) in [(&*since, 0), ("last=3", 2), ("since=nonsense&last=3", 4)] {
        let query = format!("channel=news:a&channel=news:b&{parameter}");
        let whole = get(&node, &query).await.text().await;
        for len in 0..=whole.len() {
            let mut source = Source::of(&whole[..len]);
            source.take(&source.connect(&node, &query).await.unwrap().text().await);
            for name in ["a", "b"] {
                let (shown, reset) = (source.shown(), format!(r#"$reset={{"channel":"news:{name}"}}"#));
                let after_reset = shown.rsplit(|event| *event == reset).next().unwrap();
                let items: Vec<_> = after_reset.iter().filter_map(|event| event.strip_prefix(name)).collect();
                assert_eq!(items, ["=0", "=1", "=2"], "{query}, cut at {len}: {shown:?}");
                assert!(shown.contains(&reset) || !parameter.contains("nonsense"), "cut at {len}: {shown:?}");
                assert!(shown.len() <= 6 + resets_max, "{query}, cut at {len}: {shown:?}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn a_long_response_is_read_from_its_start_and_ends_for_good() {
    let app = app();
    let node = app.local().await.unwrap();
    let piece = |number| json!({"type": "text-delta", "id": "0", "delta": format!("word{number} ")});
    for number in 0..15_000 {
        publish(&node, "news:answer", "message", piece(number)).await;
    }
    let mut wire = get(&node, "channel=news:answer&since=start").await;
    // A slow reader holds one page, and the remaining pages don't get it disconnected.
    pause(5.0).await;
    let mut text = wire.text().await;
    publish(&node, "news:answer", "$end", Value::Null).await;
    text += &wire.text().await;
    let source = Source::of(&text);
    let expected = (0..15_000).map(|number| ("message".to_owned(), piece(number).to_string()));
    assert!(
        source.events.iter().cloned().eq(expected.chain([("$end".into(), "[DONE]".into())]))
            && wire.is_closed
    );
    let again = source.connect(&node, "channel=news:answer&since=start").await.unwrap().text().await;
    assert!(again.starts_with("HTTP/1.1 204"), "{again}");
}

#[tokio::test(start_paused = true)]
async fn a_start_that_the_channel_no_longer_has_is_a_reset() {
    let app = app().channels("short", ChannelRules::anyone().history(1, HOUR));
    let node = app.local().await.unwrap();
    publish(&node, "short:a", "n", 1).await;
    publish(&node, "short:a", "n", 2).await;
    let shown = Source::of(&get(&node, "channel=short:a&since=start").await.text().await).shown();
    assert_eq!(shown, [r#"$reset={"channel":"short:a"}"#, "n=2"]);
}

#[tokio::test(start_paused = true)]
async fn failures_that_pass_end_a_stream_of_200_and_lasting_ones_have_their_status() {
    let check = async |_, key: String, _| Err(Error::new(key.parse().unwrap(), "no"));
    let app = app().channels("checked", ChannelRules::allow(check)).channels("inbox", ChannelRules::owner());
    let node = app.local().await.unwrap();
    publish(&node, "news:a", "n", 1).await;
    for code in [409, 429, 500, 503, 504, 529] {
        for query in [
            format!("channel=news:a&last=1&token={code}"),
            format!("channel=news:a&last=1&channel=checked:{code}"),
        ] {
            let mut wire = get(&node, &query).await;
            let text = wire.text().await;
            let source = Source::of(&text);
            assert!(text.starts_with("HTTP/1.1 200") && wire.is_closed && source.retry_ms >= 500, "{text}");
            assert!(source.events.is_empty() && source.last_id.is_empty(), "{text}");
        }
    }
    let many = (0..17).map(|number| format!("channel=news:{number}&")).collect::<String>();
    for (query, status, cause) in [
        ("channel=news:a&last=1&token=401", 401, "refused"),
        ("channel=news:a&last=1&channel=inbox:ann", 401, r#""channel":"inbox:ann""#),
        ("channel=inbox:ann&token=bob", 403, "another user"),
        ("channel=pusher:public", 403, "Pusher"),
        ("channel=other:a", 404, "namespace"),
        ("", 400, "specify a channel"),
        ("channel=news", 400, "a colon"),
        ("channel=news:a&channel=news:a", 400, "twice"),
        ("channel=news:a&last=all", 400, "`last`"),
        ("channel=news:a&data=%7B", 400, "`data`"),
        ("channel=news:a&channel=news:b&since=start", 400, "single"),
        (&many, 400, "at most 16"),
    ] {
        let text = get(&node, query).await.text().await;
        assert!(text.starts_with(&format!("HTTP/1.1 {status}")) && text.contains(cause), "{query}: {text}");
        assert!(!text.contains("event: n"), "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_an_allowed_origin_gets_events_and_its_preflight() {
    let app = app().configure(|gate| gate.origin = OriginPolicy::List(vec!["https://shop.example".into()]));
    let node = app.local().await.unwrap();
    let ask = async |method: &str, origin: &str| {
        let mut wire = Wire::open(&node).unwrap();
        let headers = format!(
            "Origin: https://{origin}\r\nAccess-Control-Request-Headers: hx-request\r\nAuthorization: bearer ann"
        );
        wire.send(format!(
            "{method} /events?channel=news:a HTTP/1.1\r\nHost: a.example\r\n{headers}\r\n\r\n"
        ))
        .await;
        (wire.text().await, wire)
    };
    let allowed =
        "access-control-allow-origin: https://shop.example\r\naccess-control-allow-credentials: true";
    let (text, _open) = ask("GET", "shop.example").await;
    assert!(
        text.contains(allowed) && text.contains("$open") && node.users().sessions("ann").len() == 1,
        "{text}"
    );
    let (text, _) = ask("OPTIONS", "shop.example").await;
    assert!(
        text.starts_with("HTTP/1.1 204") && text.contains(allowed) && text.contains("headers: hx-request"),
        "{text}"
    );
    let (text, _) = ask("GET", "evil.example").await;
    assert!(text.starts_with("HTTP/1.1 403") && !text.contains("access-control"), "{text}");
    assert!(ask("POST", "shop.example").await.0.starts_with("HTTP/1.1 405"));
    assert_eq!(node.stats().origins_refused, 1);
}

#[tokio::test(start_paused = true)]
async fn streams_take_no_slot_of_a_login_and_end_with_a_removal_or_a_kick() {
    let rejection = Arc::new(AtomicU32::new(0));
    let code = rejection.clone();
    let check = move |_, _, _| {
        std::future::ready(
            Some(code.load(Ordering::Relaxed))
                .filter(|code| *code > 0)
                .map_or(Ok(Grant::new()), |code| Err(Error::new(code, "no"))),
        )
    };
    let app = app().logins(Logins::newest_wins()).channels("team", ChannelRules::allow(check));
    let node = app.local().await.unwrap();
    let ann = native(&node, "ann").await;
    let (mut team, mut news) =
        (get(&node, "channel=team:a&token=ann").await, get(&node, "channel=news:a&token=ann").await);
    pause(1.0).await;
    assert_eq!(node.users().sessions("ann").len(), 3);
    ann.request::<Value>("$channel:news.subscribe", json!({"key": "a"})).await.unwrap();

    rejection.store(403, Ordering::Relaxed);
    channels(&node).remove("team:a", "ann").await.unwrap();
    publish(&node, "team:a", "n", 1).await;
    assert!(Source::of(&team.text().await).shown().is_empty() && team.is_closed);
    assert!(get(&node, "channel=team:a&token=ann").await.text().await.starts_with("HTTP/1.1 403"));
    node.users().kick("ann", "banned").await.unwrap();
    news.settle().await;
    assert!(news.is_closed);
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_does_not_read_is_disconnected_and_continues_at_its_id() {
    let app = app();
    let node = app.local().await.unwrap();
    let mut wire = get(&node, "channel=news:a").await;
    pause(0.1).await;
    for number in 0..40 {
        publish(&node, "news:a", &number.to_string(), "x".repeat(60_000)).await;
        pause(0.01).await;
    }
    let mut source = Source::of(&wire.text().await);
    assert!(wire.is_closed && node.stats().slow_clients == 1);
    source.take(&source.connect(&node, "channel=news:a").await.unwrap().text().await);
    assert!(source.events.iter().filter_map(|(name, _)| name.parse::<u8>().ok()).eq(0..40));
}

/// The body of a chunked response, and whether its last chunk has arrived.
fn unchunk(response: &str) -> (String, bool) {
    let (head, mut rest) = response.split_once("\r\n\r\n").unwrap();
    assert!(head.starts_with("HTTP/1.1 200") && head.contains("transfer-encoding: chunked"), "{head}");
    let mut body = String::new();
    while let Some((len, tail)) = rest.split_once("\r\n") {
        let (chunk, tail) = tail.split_at(usize::from_str_radix(len, 16).unwrap());
        rest = tail.strip_prefix("\r\n").unwrap();
        if chunk.is_empty() {
            assert_eq!(rest, "");
            return (body, true);
        }
        body += chunk;
    }
    assert_eq!(rest, "");
    (body, false)
}

#[tokio::test(start_paused = true)]
async fn retry_is_a_part_of_the_first_event() {
    let app = app();
    let node = app.local().await.unwrap();
    publish(&node, "news:a", "message", 1).await;
    for parameter in ["last=0", "since=start"] {
        let text = get(&node, &format!("channel=news:a&{parameter}")).await.text().await;
        let (_, body) = text.split_once("\r\n\r\n").unwrap();
        assert!(body.starts_with("retry: "), "{text}");
        assert!(body.split_once("\n\n").is_none_or(|(first, _)| first.contains("\ndata: ")), "{text}");
    }
    let rejected = get(&node, "channel=news:a&token=503").await.text().await;
    assert!(rejected.ends_with("\n\n"), "sse.js reads `retry` only from a whole block: {rejected}");
}

#[tokio::test(start_paused = true)]
async fn a_strict_stream_has_heartbeats_but_no_block_without_data() {
    let app = app();
    let node = app.local().await.unwrap();
    let mut wire = get(&node, "channel=news:a&since=start&strict=true").await;
    for event in ["message", "$skipped", "$end"] {
        pause(16.0).await;
        publish(&node, "news:a", event, "é\r\nb").await;
    }
    let (body, is_complete) = unchunk(&wire.text().await);
    assert!(is_complete && wire.is_closed && body.matches(":\n").count() == 3, "{body}");
    assert!(body.split_terminator("\n\n").all(|block| block.contains("\ndata: ")), "{body}");
    assert_eq!(Source::of(&format!("\r\n\r\n{body}")).shown(), ["message=é\nb", "$end=[DONE]"]);
}

#[tokio::test(start_paused = true)]
async fn a_strict_stream_is_incomplete_after_a_transient_failure_a_removal_and_a_stop() {
    let app = app().channels("staff", ChannelRules::users());
    let node = app.local().await.unwrap();
    let mut wires = Vec::new();
    for query in ["channel=news:a&token=503", "channel=staff:a&token=ann", "channel=news:a"] {
        wires.push(get(&node, &format!("{query}&strict=true")).await);
    }
    pause(1.0).await;
    assert_eq!(channels(&node).remove("staff:a", "ann").await.unwrap().count, 1);
    pause(1.0).await;
    let _report = node.stop().await;
    for mut wire in wires {
        let (body, is_complete) = unchunk(&wire.text().await);
        assert!(wire.is_closed && !is_complete, "{body}");
        assert_eq!(body.matches("\n\n").count(), body.matches("\ndata: ").count(), "{body}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_strict_stream_reports_a_reset_as_an_error_and_rejects_http_1_0() {
    let app = app();
    let node = app.local().await.unwrap();
    let (body, _) = unchunk(&get(&node, "channel=news:a&since=nonsense&strict=true").await.text().await);
    assert!(body.contains("event: $reset") && body.contains(r#""error":{"message":"#), "{body}");
    let mut wire = Wire::open(&node).unwrap();
    wire.send("GET /events?channel=news:a&strict=true HTTP/1.0\r\nHost: a\r\n\r\n").await;
    let text = wire.text().await;
    assert!(text.starts_with("HTTP/1.1 400") && text.contains("proxy_http_version"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn a_recheck_ends_a_stream_which_then_continues_without_a_loss() {
    let app = app();
    let node = app.local().await.unwrap();
    let query = "channel=news:a&token=ann";
    let mut wire = get(&node, query).await;
    let source = Source::of(&wire.text().await);

    assert_eq!(node.users().recheck("ann").await.unwrap().count, 1);
    wire.settle().await;
    assert!(wire.is_closed);

    publish(&node, "news:a", "n", 1).await;
    let text = source.connect(&node, query).await.unwrap().text().await;
    assert!(Source::of(&text).shown().contains(&"n=1".to_owned()), "{text}");
}
