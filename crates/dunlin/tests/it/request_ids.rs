//! A response repeats its request's ID bytes, whichever node handles the request.

use dunlin::{App, Raw, TestCluster};
use dunlin_wire::{ACK_PACKET, HEARTBEAT_PACKET, PacketKind, encode_packet};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};

/// The ID as pomelo's browser client writes it, with the high bits first.
fn pomelo_id(id: u16) -> Vec<u8> {
    let [high, low] = [id >> 7, id & 0x7f].map(|bits| u8::try_from(bits).unwrap());
    if high == 0 { vec![low] } else { vec![high | 0x80, low] }
}

/// Reads the body of the next packet that isn't a heartbeat.
async fn read_body(stream: &mut (impl AsyncRead + Unpin)) -> Vec<u8> {
    let mut header = HEARTBEAT_PACKET;
    while header == HEARTBEAT_PACKET {
        stream.read_exact(&mut header).await.unwrap();
    }

    let mut body = vec![0; usize::from(u16::from_be_bytes([header[2], header[3]]))];
    stream.read_exact(&mut body).await.unwrap();
    body
}

#[tokio::test(start_paused = true)]
async fn pomelos_browser_client_recognizes_every_response() {
    let echo = |Raw(body): Raw| async move { Ok(Raw(body)) };
    let mut cluster = TestCluster::new();
    cluster.start("backend", App::for_tests().route("Echo.ping", echo)).await.unwrap();
    cluster.start("gate", App::for_tests()).await.unwrap();

    for node in ["backend", "gate"] {
        let mut stream = cluster.node(node).connect_stream().unwrap();
        stream.write_all(b"\x01\x00\x00\x02{}").await.unwrap();
        read_body(&mut stream).await;

        // 1 and 128 have the same value when they are read with the low bits first.
        let ids = [1, 127, 128, 129, 256, 300, 384].map(pomelo_id);
        let mut packets = ACK_PACKET.to_vec();
        for id in &ids {
            let request = [&[0], &id[..], b"\x09Echo.ping", id].concat();
            encode_packet(PacketKind::Data, &request, &mut packets).unwrap();
        }
        stream.write_all(&packets).await.unwrap();
        for id in &ids {
            assert_eq!(read_body(&mut stream).await, [&[4], &id[..], id].concat(), "on the {node}");
        }

        stream.write_all(b"\x04\x00\x00\x07\x00\x81\x00\x03A.b").await.unwrap();
        assert!(read_body(&mut stream).await.starts_with(b"\x04\x81\x00{\"code\":404"), "on the {node}");
    }
}
