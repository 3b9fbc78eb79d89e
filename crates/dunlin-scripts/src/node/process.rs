//! [`Process`]: the connection to one Node process, with a thread that writes turns and one that reads
//! frames.

use std::io::{self, BufReader, Write as _};
use std::net::Shutdown;
use std::sync::Arc;
use std::thread;

use dunlin::service::ExternalUsage;
use dunlin_lock::Mutex;
use foldhash::HashMap;

use super::launch::Sockets;
use super::outbox::Outbox;
use super::wire::{Frame, response};

/// A batch of the process's frames.
const READ_LEN: usize = 256 << 10;

/// Handles one room's frames. As a trait, it keeps `Room` out of `Scripts`, which would be nested too deeply
/// for the compiler to prove `Send` in its users' crates.
pub(super) trait Recipient: Send + Sync {
    /// Returns the response if the frame is a request.
    fn handle_frame(self: Arc<Self>, process: &Arc<Process>, frame: Frame) -> Option<String>;

    fn handle_exit(&self);
}

pub(super) struct Process {
    pub(super) outbox: Outbox,
    /// The latest report.
    pub(super) usage: Mutex<Option<ExternalUsage>>,
    sockets: Sockets,
    tenants: Mutex<Tenants>,
    /// Receives the frames of code outside all rooms, and of rooms that are gone.
    outsider: Arc<dyn Recipient>,
}

#[derive(Default)]
struct Tenants {
    by_id: HashMap<u32, Arc<dyn Recipient>>,
    last_id: u32,
    is_closed: bool,
}

impl Process {
    /// Starts the threads, which run until [`close`](Self::close) or until the process ends.
    pub(super) fn connect(sockets: Sockets, outsider: Arc<dyn Recipient>) -> io::Result<Arc<Self>> {
        let process = Arc::new(Self {
            outbox: Outbox::default(),
            usage: Mutex::default(),
            sockets,
            tenants: Mutex::default(),
            outsider,
        });

        // The supervisor reports why a process has ended, which says more than the sockets' errors.
        let reader = process.clone();
        thread::Builder::new().name("dunlin-js-read".to_owned()).spawn(move || {
            reader.read().ok();
            reader.close();
        })?;
        let writer = process.clone();
        thread::Builder::new().name("dunlin-js-write".to_owned()).spawn(move || {
            writer.outbox.write_to(&writer.sockets.turns).ok();
            writer.sockets.turns.shutdown(Shutdown::Both).ok();
        })?;
        Ok(process)
    }

    /// Returns `None` if the process has ended.
    pub(super) fn add_tenant<T: Recipient + 'static>(&self, with_id: fn(u32) -> T) -> Option<Arc<T>> {
        let mut tenants = self.tenants.lock();
        if tenants.is_closed {
            return None;
        }

        let mut ids = (tenants.last_id..u32::MAX).skip(1).chain(1..u32::MAX);
        let id = ids.find(|id| !tenants.by_id.contains_key(id))?;
        let tenant = Arc::new(with_id(id));
        tenants.last_id = id;
        tenants.by_id.insert(id, tenant.clone());
        Some(tenant)
    }

    pub(super) fn remove_tenant(&self, id: u32) {
        self.tenants.lock().by_id.remove(&id);
    }

    pub(super) fn tenant(&self, id: u32) -> Option<Arc<dyn Recipient>> {
        self.tenants.lock().by_id.get(&id).cloned()
    }

    pub(super) fn is_closed(&self) -> bool {
        self.tenants.lock().is_closed
    }

    /// Aborts all rooms, and ends both threads.
    pub(super) fn close(&self) {
        let mut tenants = self.tenants.lock();
        tenants.is_closed = true;
        let lost = std::mem::take(&mut tenants.by_id);
        drop(tenants);

        self.outbox.close();
        self.sockets.turns.shutdown(Shutdown::Both).ok();
        self.sockets.frames.shutdown(Shutdown::Both).ok();
        for tenant in lost.values() {
            tenant.handle_exit();
        }
    }

    fn read(self: &Arc<Self>) -> io::Result<()> {
        let mut socket = &self.sockets.frames;
        let mut frames = BufReader::with_capacity(READ_LEN, socket);
        loop {
            let frame = Frame::read(&mut frames)?;
            let reply = frame.reply;
            let recipient = self.tenant(frame.room).unwrap_or_else(|| self.outsider.clone());
            if let Some(body) = recipient.handle_frame(self, frame) {
                socket.write_all(&response(reply, &body))?;
            }
        }
    }
}
