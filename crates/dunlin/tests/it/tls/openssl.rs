//! Tests the gate's TLS records against `openssl s_client`, which shares no code with rustls.

use std::io::{Read as _, Write as _};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};

use dunlin::{App, Raw};

use super::{message, serve};
use crate::support::PATIENCE;

const TLS13: [&str; 3] = [
    "-tls1_3 -ciphersuites TLS_AES_128_GCM_SHA256",
    "-tls1_3 -ciphersuites TLS_AES_256_GCM_SHA384 -record_padding 512",
    "-tls1_3 -ciphersuites TLS_CHACHA20_POLY1305_SHA256 -max_send_frag 512",
];
const TLS12: [&str; 3] = [
    "-tls1_2 -cipher ECDHE-ECDSA-AES128-GCM-SHA256",
    "-tls1_2 -cipher ECDHE-ECDSA-AES256-GCM-SHA384",
    "-tls1_2 -cipher ECDHE-ECDSA-CHACHA20-POLY1305 -max_send_frag 512",
];

/// A client with a session. It sends its input, but a line with one letter is a command.
struct OpenSsl {
    process: Child,
    /// The gate's plaintext, mixed with the program's own messages.
    output: Receiver<Vec<u8>>,
    /// The TLS messages of both sides.
    trace: tempfile::NamedTempFile,
}

impl OpenSsl {
    fn connect(addr: SocketAddr, options: &str) -> Self {
        let ((mut reader, writer), (sender, output)) = (std::io::pipe().unwrap(), sync_channel(64));
        let trace = tempfile::NamedTempFile::new().unwrap();
        let mut command = Command::new("openssl");
        command.args(["s_client", "-brief", "-connect", &addr.to_string()]).args(options.split(' '));
        command.args(["-msg", "-msgfile"]).arg(trace.path());
        command.stdin(Stdio::piped()).stdout(writer.try_clone().unwrap()).stderr(writer);
        std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(len @ 1..) = reader.read(&mut buffer) {
                sender.send(buffer[..len].to_vec()).ok();
            }
        });
        let mut client = Self { process: command.spawn().expect("openssl is installed"), output, trace };
        client.exchange(b"\x01\x00\x00\x02{}", "heartbeat");
        client.send(&dunlin_wire::ACK_PACKET);
        client
    }

    fn send(&mut self, input: &[u8]) {
        self.process.stdin.as_mut().unwrap().write_all(input).unwrap();
    }

    fn exchange(&mut self, input: &[u8], expected: &str) {
        self.send(input);
        let mut text = String::new();
        while !text.contains(expected) {
            let bytes = self.output.recv_timeout(PATIENCE).unwrap_or_else(|error| panic!("{error}: {text}"));
            text.push_str(&String::from_utf8_lossy(&bytes));
        }
    }

    /// A request and its response, each spanning several records.
    fn echo(&mut self, id: u8) {
        let payload = (10_000..18_000).map(|number| number.to_string()).collect::<String>();
        self.exchange(&message(&[&[0, id][..], b"\x09Echo.ping", payload.as_bytes()].concat()), &payload);
    }

    /// Sends input that ends the connection. Returns the names of the TLS messages that the gate has sent.
    fn end_with(mut self, input: &[u8]) -> Vec<String> {
        self.send(input);
        while self.output.recv_timeout(PATIENCE).is_ok() {}
        let trace = std::fs::read_to_string(self.trace.path()).unwrap();
        let received = trace.lines().filter(|line| line.starts_with("<<<"));
        received.filter_map(|line| Some(line.split_once("], ")?.1.to_owned())).collect()
    }
}

impl Drop for OpenSsl {
    fn drop(&mut self) {
        self.process.kill().ok();
        self.process.wait().ok();
    }
}

async fn with_each(options: [&'static str; 3], check: fn(OpenSsl)) {
    let (node, addr, _) = serve(App::for_tests().route("Echo.ping", |raw: Raw| async move { Ok(raw) })).await;
    for options in options {
        tokio::task::spawn_blocking(move || check(OpenSsl::connect(addr, options))).await.expect(options);
    }
    node.stop().await;
}

#[tokio::test]
#[ignore = "needs OpenSSL: runs alone"]
async fn tls13_carries_data_across_key_updates_and_ends_with_close_notify() {
    with_each(TLS13, |mut client| {
        client.echo(1);
        // `K` also asks the gate for an update.
        for (id, command) in (2..).zip([b"K\n", b"k\n", b"K\n"]) {
            client.exchange(command, "KEYUPDATE");
            client.echo(id);
        }
        let received = client.end_with(b"\xff\x00\x00\x00");
        assert_eq!(received.iter().filter(|name| *name == "KeyUpdate").count(), 2, "{received:?}");
        assert_eq!(received.last().unwrap(), "warning close_notify");
    })
    .await;
}

#[tokio::test]
#[ignore = "needs OpenSSL: runs alone"]
async fn tls12_carries_data_and_rejects_a_renegotiation_with_a_warning() {
    with_each(TLS12, |mut client| {
        client.echo(1);
        // OpenSSL ends the connection after this warning.
        assert_eq!(client.end_with(b"R\n").last().unwrap(), "warning no_renegotiation");
    })
    .await;
}
