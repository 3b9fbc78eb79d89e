//! Text messages: valid UTF-8 is accepted however it is split, and invalid text is rejected at the earliest
//! possible byte.

use super::*;

const VALID: [&str; 5] =
    ["Hello-µ@ßöäüàá-UTF-8!!", "κόσμε", "\u{10ffff}", "😀\u{0}\u{7ff}\u{800}\u{ffff}", ""];

#[test]
fn valid_text_is_decoded_in_any_two_fragments_cut_inside_characters() {
    for text_sent in VALID {
        let payload = text_sent.as_bytes();
        for cut in 0..=payload.len() {
            let bytes = [
                frame(Opcode::Text, false, &payload[..cut]),
                frame(Opcode::Ping, true, b""),
                frame(Opcode::Continuation, true, &payload[cut..]),
            ];
            assert_eq!(decode(&bytes.concat()), Ok(vec![Decoded::Ping(Vec::new()), text(text_sent)]));
        }
    }
}

#[test]
fn invalid_text_is_rejected_whole_in_fragments_and_bytewise() {
    let invalid: [&[u8]; 9] = [
        b"\xce\xba\xe1\xbd\xb9\xcf\x83\xce\xbc\xce\xb5\xed\xa0\x80edited",
        b"\xf8\x88\x80\x80\x80",
        b"\xc0\x80",
        b"\xe0\x80\x80",
        b"\xf4\x90\x80\x80",
        b"\xed\xbf\xbf",
        b"\x80",
        b"abc\xff",
        b"\xf0\x9f\x98", // Cut off at the end of the message.
    ];
    for payload in invalid {
        assert!(std::str::from_utf8(payload).is_err());
        assert_eq!(decode(&frame(Opcode::Text, true, payload)), Err(WsError::TextNotUtf8));
        for cut in 0..=payload.len() {
            let bytes = [
                frame(Opcode::Text, false, &payload[..cut]),
                frame(Opcode::Continuation, true, &payload[cut..]),
            ];
            assert_eq!(decode(&bytes.concat()), Err(WsError::TextNotUtf8), "cut at {cut}");
        }
    }
    assert_eq!(WsError::TextNotUtf8.close_code(), code::INVALID_PAYLOAD);
}

#[test]
fn invalid_text_is_rejected_before_its_frame_ends() {
    // F4 90 is beyond the last code point, whatever follows.
    let bytes = frame(Opcode::Text, true, b"\xce\xba\xf4\x90\x80\x80edited");
    let mut collector = Collector::new(Role::Server);
    let header_len = 6;
    let results: Vec<_> = bytes.iter().map(|&byte| collector.feed(&[byte])).collect();
    let first_error = results.iter().position(Result::is_err);
    assert_eq!(first_error, Some(header_len + 3));
}

#[test]
fn binary_message_may_hold_anything() {
    assert_eq!(decode(&frame(Opcode::Binary, true, b"\xff\xfe")), Ok(vec![binary(b"\xff\xfe")]));
}

#[test]
fn every_scalar_value_is_decoded_in_one_byte_fragments() {
    let step = 0x101; // A sample that meets every length and both sides of the surrogates.
    let sent: String = (0..0x11_0000).step_by(step).filter_map(char::from_u32).collect();
    let mut collector =
        Collector::with_limits(Role::Server, WsLimits { fragments_max: u32::MAX, ..WsLimits::DEFAULT });
    collector.feed(&frame(Opcode::Text, false, b"")).unwrap();
    for byte in sent.bytes() {
        collector.feed(&frame(Opcode::Continuation, false, &[byte])).unwrap();
    }
    collector.feed(&frame(Opcode::Continuation, true, b"")).unwrap();
    assert_eq!(collector.events, [text(&sent)]);
}

#[test]
fn decode_bytes_does_not_validate_text() {
    let payload = b"\x04\x00\x00\x02\x00\xc8";
    let whole = frame(Opcode::Text, true, payload);
    let fragments =
        [frame(Opcode::Text, false, &payload[..5]), frame(Opcode::Continuation, true, &payload[5..])]
            .concat();
    for mut bytes in [whole, fragments] {
        let (mut input, mut decoder, mut events) = (&mut bytes[..], WsDecoder::new(), Vec::new());
        while let Some(event) = decoder.decode_bytes(&mut input, Role::Server, &WsLimits::DEFAULT).unwrap() {
            let WsEvent::Data { kind: DataKind::Text, bytes, .. } = event else { panic!("{event:?}") };
            events.extend_from_slice(bytes);
        }
        assert_eq!(events, payload);
        assert!(decoder.is_idle());
    }
}
