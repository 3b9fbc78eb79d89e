//! Chooses the threads on which a file store blocks.
//!
//! Under `ulimit -d` or `-v`, each thread's whole stack counts as used memory. Loading many rooms at once on
//! the callers' runtimes would start enough threads to end the process, so the store then has its own.

use std::io;

use tokio::runtime::{Builder, Runtime};
use tokio::task::{JoinHandle, spawn_blocking};

use crate::service::are_stacks_charged;

/// Together, they take 4 MiB.
const THREADS_MAX: usize = 16;
const STACK_LEN: usize = 256 << 10;

/// Without a runtime, it uses the caller's.
#[derive(Debug)]
pub(super) struct FileThreads(Option<Runtime>);

impl FileThreads {
    pub(super) fn new() -> io::Result<Self> {
        if !are_stacks_charged() {
            return Ok(Self(None));
        }

        let mut builder = Builder::new_current_thread();
        builder.thread_name("dunlin-files").max_blocking_threads(THREADS_MAX).thread_stack_size(STACK_LEN);
        Ok(Self(Some(builder.build()?)))
    }

    pub(super) fn spawn<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        match &self.0 {
            Some(runtime) => runtime.spawn_blocking(work),
            None => spawn_blocking(work),
        }
    }
}

impl Drop for FileThreads {
    fn drop(&mut self) {
        // A plain drop would panic inside a task.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
