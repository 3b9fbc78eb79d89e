//! A WebSocket as a byte stream, so that a tab can present cookies.

use dunlin_wire::ws::{Opcode, frame_header};
use tokio::io::{self, DuplexStream, duplex, split};

use super::*;

pub(super) async fn open(node: &Node, cookie: &str) -> DuplexStream {
    let mut gate = node.pipe();
    let request = format!(
        "GET / HTTP/1.1\r\nHost: gate\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nCookie: {cookie}\r\n\
         Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
    );
    gate.write_all(request.as_bytes()).await.unwrap();

    let mut response = Vec::new();
    while !response.ends_with(b"\r\n\r\n") {
        response.push(gate.read_u8().await.unwrap());
    }

    let (near, far) = duplex(1 << 16);
    let (from_tab, to_tab) = split(far);
    let (from_gate, to_gate) = split(gate);
    tokio::spawn(async move {
        tokio::select! {
            result = add_frames(from_tab, to_gate) => result,
            result = strip_frames(from_gate, to_tab) => result,
        }
    });
    near
}

async fn add_frames(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) -> io::Result<()> {
    let mut bytes = Vec::new();
    while from.read_buf(&mut bytes).await? > 0 {
        let header = frame_header(Opcode::Binary, true, bytes.len(), Some([0; 4]));
        to.write_all(&[header.as_slice(), &bytes].concat()).await?;
        bytes.clear();
    }
    Ok(())
}

async fn strip_frames(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) -> io::Result<()> {
    const BINARY: u8 = 0x82;

    while from.read_u8().await? == BINARY {
        let len = match from.read_u8().await? {
            126 => from.read_u16().await?,
            len => len.into(),
        };
        let mut payload = vec![0; len.into()];
        from.read_exact(&mut payload).await?;
        to.write_all(&payload).await?;
    }
    Ok(())
}
