//! Replaces the sources of chance in the operating system. It has all unsafe code of this crate.
//!
//! | source | what depends on it | replacement |
//! |---|---|---|
//! | `getrandom` | the order of std's hash maps, `tokio::select!` | a generator with the seed |
//! | `clock_gettime` | IDs of sessions, tokens, positions | simulated time |
//! | addresses | the order of maps with `foldhash` | a process without address randomization |
//!
//! The linker prefers a function of the program to that of the C library. Both functions here ask the kernel,
//! except on a thread that has called [`simulate`]. `ring` always asks the kernel, but its secrets are only
//! compared for equality. All this needs 64-bit Linux with glibc; elsewhere nothing is replaced.

use std::cell::Cell;
use std::time::Duration;

pub(crate) use self::native::fix_addresses;

/// Whether the time of day is simulated on this system.
pub(crate) const HAS_CLOCKS: bool =
    cfg!(all(target_os = "linux", target_env = "gnu", target_pointer_width = "64"));

thread_local! {
    /// Time since the start of the run.
    static NOW: Cell<Option<Duration>> = const { Cell::new(None) };
    /// State of the generator.
    static RANDOM: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Gives this thread simulated clocks and randomness. It must not have created a hash map yet.
pub(crate) fn simulate(seed: u64) {
    set_time(Duration::ZERO);
    RANDOM.set(Some(seed));
}

pub(crate) fn set_time(now: Duration) {
    NOW.set(Some(now));
}

#[cfg(all(target_os = "linux", target_env = "gnu", target_pointer_width = "64"))]
#[expect(unsafe_code, reason = "it defines and calls functions of the C library")]
mod native {
    use std::io;

    use fastrand::Rng;
    use libc::{c_int, c_uint, c_ulong, c_void, clockid_t, timespec};

    use super::{NOW, RANDOM};

    /// Reading of all clocks at the start of a run, in seconds.
    const START: i64 = 1_800_000_000;

    /// Turns address randomization off for the programs that this thread starts.
    pub(crate) fn fix_addresses() -> io::Result<()> {
        const QUERY: c_ulong = 0xffff_ffff;
        // SAFETY: The call takes and returns only flags.
        let personality = |flags| match unsafe { libc::personality(flags) } {
            -1 => Err(io::Error::last_os_error()),
            previous => Ok(previous),
        };
        personality((personality(QUERY)? | libc::ADDR_NO_RANDOMIZE) as c_ulong).map(drop)
    }

    /// # Safety
    ///
    /// As in the C library: `time` is valid for a write.
    #[unsafe(no_mangle)]
    unsafe extern "C" fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
        let Some(now) = NOW.get() else {
            // SAFETY: The system call has the contract of this function.
            return unsafe { libc::syscall(libc::SYS_clock_gettime, clock, time) } as c_int;
        };
        let now = timespec { tv_sec: START + now.as_secs() as i64, tv_nsec: now.subsec_nanos().into() };
        // SAFETY: The caller guarantees that `time` is valid.
        unsafe { time.write(now) };
        0
    }

    /// # Safety
    ///
    /// As in the C library: `buffer` is valid for writes of `len` bytes.
    #[unsafe(no_mangle)]
    unsafe extern "C" fn getrandom(buffer: *mut c_void, len: usize, flags: c_uint) -> isize {
        let Some(mut rng) = RANDOM.get().map(Rng::with_seed) else {
            // SAFETY: The system call has the contract of this function.
            return unsafe { libc::syscall(libc::SYS_getrandom, buffer, len, flags) } as isize;
        };
        for index in 0..len {
            // SAFETY: The index is below `len`. No slice is made, since the buffer may be uninitialized.
            unsafe { buffer.cast::<u8>().add(index).write(rng.u8(..)) };
        }
        RANDOM.set(Some(rng.get_seed()));
        len as isize
    }
}

#[cfg(not(all(target_os = "linux", target_env = "gnu", target_pointer_width = "64")))]
mod native {
    use std::io;

    pub(crate) fn fix_addresses() -> io::Result<()> {
        Err(io::Error::other("this system is not 64-bit Linux with glibc"))
    }
}
