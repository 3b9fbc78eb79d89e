//! Excessive lengths: in headers, of packets, frames, routes and HTTP.

use std::time::Instant;

use dunlin_wire::PacketKind;

use super::Row;
use super::victim::{Client, End, PATIENCE, Victim, packet, request, resident};

const TRIES: usize = 1_000;

pub(crate) fn attack(victim: &Victim) -> Vec<Row> {
    vec![lengths(victim), handshake(victim), http(victim), routes(victim)]
}

/// Headers that announce data that is never sent. They are rejected on the header alone, without allocating.
fn lengths(victim: &Victim) -> Row {
    let lie = |bytes: &'static [u8], is_ws: bool| {
        move |victim: &Victim| {
            let mut client = victim.connect();
            if is_ws {
                client.upgrade("");
            } else {
                client.come_in();
            }
            client.send(bytes);
            client
        }
    };
    let frame_2_63 = lie(b"\x82\xff\x80\0\0\0\0\0\0\0abcd", true);
    let frame_2_40 = lie(b"\x82\xff\0\0\x01\0\0\0\0\0abcd", true);
    let packet_16_mib = lie(b"\x04\xff\xff\xff", false);
    let begun = Instant::now();
    let (mut closed, mut codes) = (0, Vec::new());
    // Warm up before measuring memory, so that permanent allocations already exist.
    packet_16_mib(victim).end(PATIENCE);
    let before = resident();
    for n in 0..TRIES {
        match n % 3 {
            0 => codes.extend(frame_2_63(victim).close_code()),
            1 => codes.extend(frame_2_40(victim).close_code()),
            _ => closed += usize::from(packet_16_mib(victim).end(PATIENCE) != End::Open),
        }
    }
    let grown = (resident() - before).max(0);
    codes.sort_unstable();
    let rejected = codes.len() + closed;
    codes.dedup();
    Row {
        attack: "oversized lengths",
        tried: format!(
            "{TRIES} headers that announce WebSocket frames of 2^63 or 2^40 bytes, or 16 MiB packets"
        ),
        wanted: "each rejected by its header, using under 1 MiB in total",
        happened: format!(
            "{rejected} rejected in {:.1} s, close codes {codes:?}; {} KiB more memory",
            begun.elapsed().as_secs_f64(),
            grown / 1024
        ),
        is_held: rejected == TRIES && grown < 1 << 20 && codes.iter().all(|code| matches!(code, 1002 | 1009)),
    }
}

fn handshake(victim: &Victim) -> Row {
    let mut client = victim.connect();
    let long = format!("{{\"user\":\"{}\"}}", "x".repeat(1 << 20));
    let rejected = client.send(&packet(PacketKind::Handshake, long.as_bytes())).end(PATIENCE);
    let is_held = rejected != End::Open && victim.honest().is_some();
    Row {
        attack: "oversized handshake",
        tried: "a handshake of 1 MiB".to_owned(),
        wanted: "closed",
        happened: if is_held { "closed" } else { "open" }.to_owned(),
        is_held,
    }
}

fn http(victim: &Victim) -> Row {
    let ask = |head: String| Client::connect(victim.plain).send(head.as_bytes()).status();
    let line = "X-Long: ".to_owned() + &"x".repeat(1 << 20) + "\r\n";
    let statuses = [
        ask(format!("GET /{} HTTP/1.1\r\n\r\n", "x".repeat(1 << 20))),
        ask(format!("GET / HTTP/1.1\r\n{line}\r\n")),
        ask(format!("GET / HTTP/1.1\r\n{}\r\n", "A: b\r\n".repeat(1000))),
        ask("POST / HTTP/1.1\r\nContent-Length: 99999999999\r\n\r\n".to_owned()),
    ];
    let reported: Vec<u16> = statuses.iter().flatten().copied().collect();
    Row {
        attack: "oversized HTTP",
        tried: "a path of 1 MiB, a header of 1 MiB, 1,000 headers, a body of 100 GB".to_owned(),
        wanted: "an HTTP error status",
        happened: format!("{reported:?}"),
        is_held: reported.len() == 4 && reported.iter().all(|status| matches!(status, 400 | 405 | 431)),
    }
}

/// Unknown routes share one counter and get a response, but aren't stored.
fn routes(victim: &Victim) -> Row {
    let mut client = victim.connect();
    client.come_in();
    let before = (victim.stats().unknown_routes, resident());
    let (mut rejected, count) = (0, 1_500_u32);
    for n in 0..count {
        let route = format!("{n:x}.{}", "r".repeat(240));
        client.send(&request(0, 1, &route, b"{}"));
        rejected +=
            u64::from(client.response().is_some_and(|body| String::from_utf8_lossy(&body).contains("404")));
    }
    let inner = client.send(&request(0, 1, "Inner.secret", b"{}")).response().unwrap_or_default();
    let is_inner_hidden = String::from_utf8_lossy(&inner).contains("404");
    let grown = (resident() - before.1).max(0) / 1024;
    let counted = victim.stats().unknown_routes - before.0;
    Row {
        attack: "made-up routes",
        tried: format!("{count} routes of 250 bytes, and an internal route"),
        wanted: "code 404 for each, no memory kept",
        happened: format!(
            "{rejected} got 404, {counted} counted, {grown} KiB more memory; the internal route {}",
            if is_inner_hidden { "404" } else { "answered" }
        ),
        is_held: rejected == u64::from(count) && is_inner_hidden && grown < 2048,
    }
}
