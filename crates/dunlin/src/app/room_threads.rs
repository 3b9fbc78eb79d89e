//! The threads on which rooms and serial services run. However long they compute, shards, links between nodes and health checks have their own.

use std::io;

use tokio::runtime::{Builder, Runtime};

use crate::service::Tasks;

/// The threads end when this is dropped.
pub(super) struct RoomThreads(Option<Runtime>);

impl RoomThreads {
    /// Starts the threads for the rooms and serial services among these tasks.
    pub(super) fn start(count: usize, tasks: &Tasks) -> io::Result<Self> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(count)
            .thread_name("dunlin-room")
            .enable_all()
            .build()?;
        tasks.set_room_runtime(runtime.handle().clone());
        Ok(Self(Some(runtime)))
    }
}

impl Drop for RoomThreads {
    fn drop(&mut self) {
        // Dropping the runtime would block, which panics inside a task.
        self.0.take().into_iter().for_each(Runtime::shutdown_background);
    }
}
