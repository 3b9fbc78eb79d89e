//! A writer for standard streams that another process may have made nonblocking.

use std::io::{self, ErrorKind, Write};
use std::thread;
use std::time::Duration;

const FULL_PAUSE: Duration = Duration::from_millis(5);

/// Waits while its stream is full, instead of failing with [`ErrorKind::WouldBlock`]. It blocks its thread.
#[derive(Debug)]
pub struct PatientWriter<W>(pub W);

impl<W: Write> Write for PatientWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        retry(|| self.0.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        retry(|| self.0.flush())
    }
}

fn retry<T>(mut operation: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match operation() {
            Err(error) if error.kind() == ErrorKind::WouldBlock => thread::sleep(FULL_PAUSE),
            result => return result,
        }
    }
}

#[cfg(all(test, unix))]
mod tests {
    use std::io::Read as _;
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn a_full_nonblocking_stream_loses_nothing() {
        let (mut ours, mut theirs) = UnixStream::pair().unwrap();
        ours.set_nonblocking(true).unwrap();
        let queued: usize = std::iter::from_fn(|| ours.write(&[0; 4096]).ok()).sum();

        let writing = thread::spawn(move || PatientWriter(ours).write_all(&vec![1; 4 << 20]));
        assert_eq!(theirs.read_to_end(&mut Vec::new()).unwrap(), queued + (4 << 20));
        writing.join().unwrap().unwrap();
    }
}
