//! Copies a process's output to the server's. Node makes its standard streams nonblocking, which would also
//! affect the server's own log if they shared them.

use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;

use dunlin_net::PatientWriter;

use super::limits::{LINE_LEN_MAX, RELAY_TIME};

/// The threads that copy both streams.
pub(super) struct Relays {
    /// Closes when they have ended.
    running: Receiver<()>,
}

impl Relays {
    /// Takes the process's pipes.
    pub(super) fn start(process: &mut std::process::Child) -> io::Result<Self> {
        let (sender, running) = mpsc::sync_channel(0);
        if let Some(stdout) = process.stdout.take() {
            spawn(stdout, || io::stdout().lock(), sender.clone())?;
        }
        if let Some(stderr) = process.stderr.take() {
            spawn(stderr, || io::stderr().lock(), sender)?;
        }
        Ok(Self { running })
    }

    /// Waits for the last output of a process that has ended.
    pub(super) fn finish(&self) {
        self.running.recv_timeout(RELAY_TIME).ok();
    }
}

fn spawn<W: Write + 'static>(
    from: impl Read + Send + 'static,
    to: fn() -> W,
    running: SyncSender<()>,
) -> io::Result<()> {
    let copying = thread::Builder::new().name("dunlin-js-relay".to_owned()).spawn(move || {
        copy_lines(from, to);
        drop(running);
    });
    copying.map(drop)
}

/// Writes whole lines, so that they don't mix with the server's own.
fn copy_lines<W: Write>(from: impl Read, to: fn() -> W) {
    let mut from = BufReader::new(from);
    let mut line = Vec::new();
    while let Ok(1..) = from.by_ref().take(LINE_LEN_MAX).read_until(b'\n', &mut line) {
        // Reading continues even if the server's output is closed, or the process's writes would fail.
        let mut to = PatientWriter(to());
        to.write_all(&line).and_then(|()| to.flush()).ok();
        line.clear();
    }
}
