//! Keeps the work on a large room's state from stalling the other tasks of its thread.

use serde::Serialize;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::block_in_place;

use super::limits::SMALL_STATE_LEN_MAX;
use crate::serializer::exact::{self, ExactError, Format};
use crate::service::are_stacks_charged;

pub(crate) const fn is_large(state_len: usize) -> bool {
    state_len > SMALL_STATE_LEN_MAX
}

/// Runs `work` on a state of this size. If that is large, another thread takes over this one's tasks first.
#[expect(clippy::missing_panics_doc, reason = "it only passes on a panic of `work`")]
pub fn without_stalling<T>(state_len: usize, work: impl FnOnce() -> T) -> T {
    if !is_large(state_len) || !can_replace_thread() {
        return work();
    }

    // Erasing the closure's type compiles tokio's function only once.
    let mut work = Some(work);
    let mut output = None;
    run_in_place(&mut || output = work.take().map(|work| work()));
    output.expect("the work runs once")
}

fn run_in_place(work: &mut dyn FnMut()) {
    block_in_place(work);
}

fn can_replace_thread() -> bool {
    let has_workers =
        Handle::try_current().is_ok_and(|own| own.runtime_flavor() == RuntimeFlavor::MultiThread);
    // A few more stacks could exhaust such a limit.
    has_workers && !are_stacks_charged()
}

/// Serializes a room's value. Only that reveals its size, so it starts over if the value proves to be large.
pub(super) fn write_value<T: Serialize>(
    value: &T,
    format: Format,
    depth_max: usize,
) -> Result<String, ExactError> {
    let write = |len_max| exact::write_field(value, format, depth_max, len_max);
    match write(SMALL_STATE_LEN_MAX) {
        Err(ExactError::TooLong) => without_stalling(usize::MAX, || write(usize::MAX)),
        written => written,
    }
}
