//! A gate's TLS connection after a real handshake. The input is a script for a client that has the keys, so
//! any record passes the decryption. Plaintext and alerts must be those of `model.rs`, however reads are
//! split.
//!
//! The first byte selects the suite, the second the length of the reads. Each step has three bytes: its
//! action, an argument, and the length of the bytes that follow.
#![no_main]

mod client;
mod model;
mod server;

// The gate's own source files, which are private in `dunlin`.
#[path = "../../../crates/dunlin/src/edge/socket/tls/ciphers.rs"]
mod ciphers;
#[path = "../../../crates/dunlin/src/edge/socket/tls/handshake.rs"]
mod handshake;
#[path = "../../../crates/dunlin/src/edge/socket/tls/records.rs"]
mod records;
#[path = "../../../crates/dunlin/src/edge/socket/tls/stream.rs"]
mod stream;

use libfuzzer_sys::fuzz_target;

use self::client::Client;
use self::model::{BAD_RECORD_MAC, Model, PLAINTEXT_LEN_MAX};
use self::server::Server;

/// More steps only make a run slower.
const STEPS_MAX: usize = 48;

struct Run {
    client: Client,
    server: Server,
    model: Model,
    /// Records that the server has not read.
    unread: Vec<u8>,
    piece_len: usize,
}

impl Run {
    fn step(&mut self, action: u8, argument: u8, bytes: &[u8]) {
        // Lengths around the largest plaintext, and beyond the largest record.
        let long_len = PLAINTEXT_LEN_MAX - 2 + [0, 1, 2, 3, 4, 256, 2048, 4096][usize::from(action >> 5)];
        match action & 7 {
            0 => self.send(argument, bytes),
            1 => (0..action >> 2).for_each(|_| self.send(argument, bytes)),
            2 => self.send(argument, &[bytes, &vec![0; long_len - bytes.len()]].concat()),
            3 => {
                let mut record = self.client.encrypt(model::DATA, bytes);
                let at = 5 + usize::from(argument) % (record.len() - 5);
                record[at] ^= 1 << (action >> 5);
                self.unread.extend(record);
                self.model.fail(BAD_RECORD_MAC);
            }
            4 => self.write(bytes),
            5 => self.write(&vec![argument; long_len]),
            6 => self.server.stream.socket.room = usize::from(argument),
            _ => {
                self.read();
                self.server.stream.close(None);
                self.model.close();
            }
        }
    }

    fn send(&mut self, kind: u8, payload: &[u8]) {
        self.unread.extend(self.client.encrypt(kind, payload));
        let updates = self.model.client_updates;
        self.model.handle_record(kind, payload);
        if self.model.client_updates > updates {
            self.client.update_key();
        }
    }

    fn read(&mut self) {
        // Each read copies the incomplete record, so long input gets longer pieces.
        let piece_len = self.piece_len.max(self.unread.len() / 256);
        std::mem::take(&mut self.unread).chunks(piece_len).for_each(|piece| self.server.read(piece));
        assert!(self.server.plaintext == self.model.plaintext);
        assert_eq!(self.server.end, self.model.end);
    }

    fn write(&mut self, bytes: &[u8]) {
        self.read();
        match self.server.stream.write(bytes) {
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {
                assert_eq!(self.server.stream.socket.room, 0);
            }
            written => assert_eq!(written.ok(), self.model.write(bytes)),
        }
    }
}

fuzz_target!(|data: &[u8]| {
    let &[choice, piece_len, ref script @ ..] = data else { return };
    let (client, server) = Client::connect(choice);
    let model = Model::new(client.is_tls13(), client.received);
    let piece_len = if piece_len == 0 { usize::MAX } else { piece_len.into() };
    let mut run = Run { client, server, model, unread: Vec::new(), piece_len };
    let mut script = script;
    for _ in 0..STEPS_MAX {
        let &[action, argument, len, ref rest @ ..] = script else { break };
        let Some((bytes, rest)) = rest.split_at_checked(len.into()) else { break };
        run.step(action, argument, bytes);
        script = rest;
    }
    run.read();
    assert_eq!(run.client.decrypt(&mut run.server.output()), run.model.output);
    // The rest of the script arrives without encryption, and never becomes plaintext.
    run.server.read(script.get(3..).unwrap_or_default());
    assert!(run.server.plaintext == run.model.plaintext);
});
