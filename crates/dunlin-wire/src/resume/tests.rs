//! Tests of counts, acknowledgments and the handshake's fields.

use proptest::prelude::*;
use serde_json::json;

use super::ack::ACK_KIND;
use super::*;
use crate::handshake::{ClientSys, HandshakeRequest, HandshakeResponse, ServerSys};
use crate::kick::KickReason;
use crate::packet::{Packet, PacketDecoder, PacketKind, encode_packet};

#[test]
fn three_hundred_packets_are_two_bytes() {
    let mut out = Vec::new();
    encode_ack(300, &mut out);
    assert_eq!(out, [6, 0, 0, 2, 0xac, 2]);
}

#[test]
fn malformed_acknowledgements_are_errors() {
    let error = |bytes: &[u8]| AckDecoder::default().decode(&mut &*bytes).expect_err("it is malformed");
    assert_eq!(error(&[6, 0, 0, 0]), AckError::BodyLen { body_len: 0 });
    assert_eq!(error(&[6, 1, 0, 0]), AckError::BodyLen { body_len: 65_536 });
    assert_eq!(error(&[6, 0, 0, 11]), AckError::BodyLen { body_len: 11 });
    assert_eq!(error(&[6, 0, 0, 2, 1, 1]), AckError::NotANumber { source: None });
    assert!(matches!(error(&[6, 0, 0, 1, 0x80]), AckError::NotANumber { source: Some(_) }));
}

proptest! {
    #[test]
    fn acknowledgements_between_packets_are_read_however_the_stream_is_split(
        counts in proptest::collection::vec(prop_oneof![Just(None), any::<u64>().prop_map(Some)], 1..20),
        piece_len in 1_usize..20,
    ) {
        let mut stream = Vec::new();
        for count in &counts {
            match count {
                Some(count) => encode_ack(*count, &mut stream),
                None => encode_packet(PacketKind::Data, &[ACK_KIND; 9], &mut stream).expect("it fits"),
            }
        }
        let (mut packets, mut acks, mut read) = (PacketDecoder::new(), AckDecoder::default(), Vec::new());
        for mut piece in stream.chunks(piece_len) {
            while !piece.is_empty() {
                if acks.is_next(&packets, piece) {
                    read.extend(acks.decode(&mut piece).expect("it is well-formed").map(Some));
                } else if let Some(Packet { body, .. }) = packets.decode(&mut piece, 100).expect("it is well-formed") {
                    prop_assert_eq!(&*body, &[ACK_KIND; 9][..]);
                    read.push(None);
                }
            }
        }
        prop_assert_eq!(read, counts);
    }

    /// A client that counts its packets and occasionally resumes misses exactly the packets reported as lost.
    #[test]
    fn packets_arrive_once_and_in_order_or_are_counted_as_lost(
        steps in proptest::collection::vec((0_u8..10, any::<bool>(), 0_usize..200), 0..200),
        len_max in 200_usize..2000,
    ) {
        let mut buffer = SentPackets::<Vec<u8>>::default();
        let (mut written, mut count, mut got, mut lost) = (0_u32, 0_u64, Vec::new(), 0);
        for (step, is_taken, len) in steps {
            match step {
                0 => buffer.handle_ack(count).expect("the client counts right"),
                1 => {
                    let replay = buffer.replay_after(Some(count)).expect("every packet is droppable");
                    buffer.resume_after(Some(count));
                    prop_assert_eq!(buffer.kept().len() as u64, replay.replayed);
                    lost += replay.lost;
                    got.extend(buffer.kept().map(|packet| number_of(packet)));
                    count = replay.sent + replay.replayed;
                    prop_assert_eq!(count, buffer.sent());
                }
                _ => {
                    // Once a packet is lost in transit, so are all later ones until the client resumes.
                    let is_next = count == buffer.sent();
                    buffer.record([&written.to_be_bytes()[..], &vec![0; len]].concat(), true, len_max);
                    if is_taken && is_next {
                        got.push(written);
                        count += 1;
                    }
                    written += 1;
                }
            }
            prop_assert!(buffer.kept_len() <= len_max);
        }
        prop_assert!(got.is_sorted_by(|before, after| before < after), "{:?}", got);
        prop_assert_eq!(got.len() as u64 + lost + (buffer.sent() - count), u64::from(written));
    }
}

fn number_of(packet: &[u8]) -> u32 {
    u32::from_be_bytes(packet[..4].try_into().expect("it has four bytes"))
}

#[test]
fn dropped_response_keeps_the_session_from_continuing_until_it_is_acknowledged() {
    let mut buffer = SentPackets::<Vec<u8>>::default();
    buffer.record(vec![0; 100], false, 300);
    buffer.record(vec![1; 100], true, 300);
    buffer.record(vec![2; 100], false, 300);
    assert_eq!(
        buffer.replay_after(Some(0)),
        Ok(Replay { sent: 1, lost: 1, replayed: 2 }),
        "a push is dropped first"
    );
    buffer.record(vec![3; 200], false, 300);
    assert_eq!(buffer.replay_after(Some(1)), Err(ReplayError::Overflow));
    buffer.handle_ack(3).expect("three packets were sent");
    assert_eq!(buffer.replay_after(Some(3)), Ok(Replay { sent: 3, lost: 0, replayed: 1 }));
}

#[test]
fn impossible_counts_are_rejected() {
    let mut buffer = SentPackets::<Vec<u8>>::default();
    (0..5).for_each(|byte| buffer.record(vec![byte], true, 1000));
    assert_eq!(buffer.handle_ack(6), Err(AckError::AboveSent { count: 6, sent: 5 }));
    assert_eq!(buffer.handle_ack(3), Ok(()));
    assert_eq!(buffer.handle_ack(2), Err(AckError::Backwards { count: 2, acked: 3 }));
    for received in [2, 6] {
        let rejected = buffer.replay_after(Some(received));
        assert_eq!(rejected, Err(ReplayError::Invalid { received, acked: 3, sent: 5 }));
    }
}

#[test]
fn acknowledgement_is_asked_for_after_many_packets_or_many_bytes() {
    let mut received = ReceivedPackets::default();
    assert_eq!((1..=256).find(|_| received.receive(10)), Some(256));
    assert_eq!((received.take_ack(), received.take_ack()), (Some(256), None));
    assert!(!received.receive(60_000) && received.receive(6_000));
}

#[test]
fn return_is_written_as_documented() {
    let mut sys = ClientSys { caps: vec!["err/1".to_owned()], ..ClientSys::default() };
    let request = ResumeRequest {
        client: 0x9f3a_61c0_4be2_7d15,
        connection: 3,
        token: Some("AbC".to_owned()),
        received: Some(1841),
    };
    request.put_into(&mut sys);
    let mut out = Vec::new();
    HandshakeRequest { sys: sys.clone(), user: json!({}) }.encode(&mut out);
    let expected = r#"{"sys":{"caps":["err/1","resume/1"],"client":"9f3a61c04be27d15","connection":3,"resume":{"received":1841,"token":"AbC"}},"user":{}}"#;
    assert_eq!(String::from_utf8(out).expect("text"), expected);
    assert_eq!(ResumeRequest::take_from(&mut sys), Some(request));
    assert!(sys.other.is_empty());
}

#[test]
fn response_to_a_return_is_written_as_documented() {
    let replay = Replay { sent: 1841, lost: 0, replayed: 17 };
    let reply = ResumeResponse {
        token: "XyZ".to_owned(),
        grace_ms: 60_000,
        ack_ms: 5000,
        returned: Some(Returned::with_session(212, replay, None)),
        url: None,
        gate: None,
        kick: None,
    };
    let mut response =
        HandshakeResponse { code: 200, sys: Some(ServerSys::default()), ..HandshakeResponse::default() };
    reply.put_into(response.sys.as_mut().expect("it was set"));
    let mut out = Vec::new();
    response.encode(&mut out);
    let expected = r#"{"code":200,"sys":{"resume":{"ack_ms":5000,"grace_ms":60000,"lost":0,"outcome":"resumed","received":212,"replayed":17,"sent":1841,"token":"XyZ"}}}"#;
    assert_eq!(std::str::from_utf8(&out), Ok(expected));
    let mut sys = HandshakeResponse::parse(&out).expect("an answer").sys.expect("it has one");
    assert_eq!(ResumeResponse::take_from(&mut sys), Some(reply));
}

#[test]
fn gate_with_an_address_of_its_own_names_it() {
    let url = Some("wss://gate-2.game.example/".to_owned());
    let response = ResumeResponse { token: "XyZ".to_owned(), url, ..ResumeResponse::default() };
    let mut sys = ServerSys::default();
    response.put_into(&mut sys);
    let expected = json!({ "ack_ms": 0, "grace_ms": 0, "token": "XyZ", "url": "wss://gate-2.game.example/" });
    assert_eq!(sys.other["resume"], expected);
    assert_eq!(ResumeResponse::take_from(&mut sys), Some(response));
}

#[test]
fn client_that_does_not_offer_to_resume_keeps_its_fields() {
    for (body, is_taken) in [
        (r#"{"sys":{"client":"0000000000000001","connection":1}}"#, false),
        (r#"{"sys":{"caps":["resume/1"],"client":"1","connection":1}}"#, false),
        (r#"{"sys":{"caps":["resume/1"],"client":"0000000000000001","connection":1}}"#, true),
    ] {
        let mut sys = HandshakeRequest::parse(body.as_bytes()).expect("a request").sys;
        assert_eq!(ResumeRequest::take_from(&mut sys).is_some(), is_taken, "{body}");
    }
}

#[test]
fn no_debug_text_contains_a_token() {
    let body = r#"{"code":200,"sys":{"caps":["resume/1"],"client":"0000000000000001","connection":1,"resume":{"token":"secret"}}}"#;
    let mut request = HandshakeRequest::parse(body.as_bytes()).expect("a request");
    let mut response = HandshakeResponse::parse(body.as_bytes()).expect("an answer");
    let mut texts = format!("{request:?}{response:?}");
    let asked = ResumeRequest::take_from(&mut request.sys).expect("it is offered");
    let reply = ResumeResponse::take_from(response.sys.as_mut().expect("it has one")).expect("it is granted");
    texts += &format!("{asked:?}{reply:?}");
    assert_eq!((asked.token.as_deref(), &*reply.token), (Some("secret"), "secret"));
    assert!(texts.contains("resume/1") && !texts.contains("secret"), "{texts}");
}

#[test]
fn replay_buffer_continues_in_another_process_and_an_inconsistent_state_is_rejected() {
    let mut sent = SentPackets::default();
    for packet in ["one", "two", "three", "four"] {
        sent.record(packet, packet != "three", usize::MAX);
    }
    sent.handle_ack(1).unwrap();
    let state = sent.to_state();
    let moved = SentPackets::from_state(state.clone()).unwrap();
    assert_eq!(moved.replay_after(Some(2)), sent.replay_after(Some(2)));
    assert_eq!(moved.kept_len(), sent.kept_len());
    assert!(SentPackets::from_state(SentState { sent: 3, ..state.clone() }).is_none());
    assert!(SentPackets::from_state(SentState { acked: 2, ..state }).is_none());
}

#[test]
fn missed_kick_arrives_with_its_code_and_its_reason() {
    for kick in [None, Some(KickReason::new(None, "é 😀")), Some(KickReason::new(Some("replaced"), "why"))]
    {
        let (mut sys, mut body) = (ServerSys::default(), Vec::new());
        ResumeResponse { kick: kick.clone(), ..Default::default() }.put_into(&mut sys);
        HandshakeResponse { code: 410, sys: Some(sys), ..HandshakeResponse::default() }.encode(&mut body);
        let response = HandshakeResponse::parse(&body).unwrap();
        assert_eq!(missed_kick(&response), kick);
        assert_eq!(ResumeResponse::take_from(&mut response.sys.unwrap()).unwrap().kick, kick);
    }
}
