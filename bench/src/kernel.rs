//! Processor time and resident memory of a server, as the kernel reports them.
//!
//! Only for Linux: both are read from `/proc`. Processor time comes from `schedstat` in nanoseconds. If a thread has ended since the last sample, the coarser
//! time of the whole process is used.

use std::collections::HashMap;
use std::{fs, io};

/// Length of a tick in `/proc/PID/stat`.
const TICK_NS: u64 = 10_000_000;

/// Reads the figures of a process.
#[derive(Debug, Clone, Copy)]
pub struct Meter {
    pid: u32,
}

/// Processor time until now.
#[derive(Debug)]
pub struct CpuSample {
    threads: HashMap<String, u64>,
    ticks_ns: u64,
}

impl Meter {
    /// A meter of this process.
    #[must_use]
    pub fn new(pid: u32) -> Self {
        Self { pid }
    }

    /// Processor time of all threads until now, in user and system mode.
    ///
    /// # Errors
    ///
    /// When the process has ended, or `/proc` is missing.
    pub fn cpu(self) -> io::Result<CpuSample> {
        let mut threads = HashMap::new();
        for entry in fs::read_dir(format!("/proc/{}/task", self.pid))? {
            let entry = entry?;
            let Ok(text) = fs::read_to_string(entry.path().join("schedstat")) else { continue };
            let run_ns = text.split_whitespace().next().and_then(|word| word.parse().ok()).unwrap_or(0);
            threads.insert(entry.file_name().to_string_lossy().into_owned(), run_ns);
        }
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.pid))?;
        // The second field is the name in parentheses, which may contain spaces. User and system time are the fields 14 and 15.
        let after_name = stat.rsplit_once(')').map_or("", |(_, rest)| rest);
        let ticks: u64 =
            after_name.split_whitespace().skip(11).take(2).filter_map(|word| word.parse::<u64>().ok()).sum();
        Ok(CpuSample { threads, ticks_ns: ticks * TICK_NS })
    }

    /// Resident memory in bytes, which the kernel counts exactly by walking the page tables.
    ///
    /// # Errors
    ///
    /// When the process has ended, or `/proc` is missing.
    pub fn rss(self) -> io::Result<u64> {
        self.kib("smaps_rollup", "Rss:")
    }

    /// The largest resident memory in bytes since [`Meter::forget_peak`], or since the start of the process.
    ///
    /// # Errors
    ///
    /// When the process has ended, or `/proc` is missing.
    pub fn peak(self) -> io::Result<u64> {
        self.kib("status", "VmHWM:")
    }

    /// Resets the peak to the current resident memory.
    ///
    /// # Errors
    ///
    /// When the process has ended or belongs to another user, or `/proc` is missing.
    pub fn forget_peak(self) -> io::Result<()> {
        // The value 5 resets the peak, see proc(5).
        fs::write(format!("/proc/{}/clear_refs", self.pid), "5")
    }

    /// The kernel lists each child under the thread that started it.
    fn children(self) -> io::Result<Vec<Self>> {
        let mut children = Vec::new();
        for thread in fs::read_dir(format!("/proc/{}/task", self.pid))? {
            let thread = thread?.path();
            let pids = match fs::read_to_string(thread.join("children")) {
                Err(_) if !thread.exists() => continue,
                pids => pids?,
            };
            children.extend(pids.split_whitespace().filter_map(|pid| pid.parse().ok()).map(Self::new));
        }
        Ok(children)
    }

    fn kib(self, file: &str, name: &str) -> io::Result<u64> {
        let text = fs::read_to_string(format!("/proc/{}/{file}", self.pid))?;
        let line = text.lines().find_map(|line| line.strip_prefix(name));
        let kib =
            line.and_then(|rest| rest.split_whitespace().next()).and_then(|word| word.parse::<u64>().ok());
        kib.map(|kib| kib * 1024).ok_or_else(|| io::Error::other(format!("no {name} line in {file}")))
    }
}

/// Reads the figures of several processes that form one server, such as a gate and a backend.
#[derive(Debug, Clone)]
pub struct Meters(Vec<Meter>);

impl Meters {
    /// Meters for these processes.
    #[must_use]
    pub fn new(pids: &[u32]) -> Self {
        Self(pids.iter().copied().map(Meter::new).collect())
    }

    /// Meters for these processes and all of their current descendants.
    ///
    /// # Errors
    ///
    /// When a process has ended, or `/proc` doesn't list children.
    pub fn with_descendants(&self) -> io::Result<Self> {
        let mut all = Vec::new();
        let mut unvisited = self.0.clone();
        while let Some(meter) = unvisited.pop() {
            unvisited.extend(meter.children()?);
            all.push(meter);
        }
        Ok(Self(all))
    }

    /// Processor time of each until now.
    ///
    /// # Errors
    ///
    /// When a process has ended, or `/proc` is missing.
    pub fn cpu(&self) -> io::Result<Vec<CpuSample>> {
        self.0.iter().map(|meter| meter.cpu()).collect()
    }

    /// Nanoseconds of processor time of each since `earlier`.
    ///
    /// # Errors
    ///
    /// When a process has ended, or `/proc` is missing.
    pub fn cpu_since(&self, earlier: &[CpuSample]) -> io::Result<Vec<u64>> {
        let now = self.cpu()?;
        Ok(now.iter().zip(earlier).map(|(now, earlier)| now.since(earlier)).collect())
    }

    /// Resident memory of all processes in bytes.
    ///
    /// # Errors
    ///
    /// When a process has ended, or `/proc` is missing.
    pub fn rss(&self) -> io::Result<u64> {
        self.0.iter().map(|meter| meter.rss()).sum()
    }

    /// The same without pages of files, such as the program, which the kernel may drop at any time.
    ///
    /// # Errors
    ///
    /// As [`Meter::rss`].
    pub fn anonymous(&self) -> io::Result<u64> {
        self.0.iter().map(|meter| meter.kib("smaps_rollup", "Anonymous:")).sum()
    }
}

impl CpuSample {
    /// Nanoseconds of processor time since `earlier`.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> u64 {
        let by_ticks = self.ticks_ns.saturating_sub(earlier.ticks_ns);
        if earlier.threads.keys().any(|thread| !self.threads.contains_key(thread)) {
            return by_ticks;
        }
        let now: u64 = self.threads.values().sum();
        now.saturating_sub(earlier.threads.values().sum())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn a_child_of_any_thread_is_counted() {
        use std::process::{Command, Stdio};

        let check = || {
            let mut child = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
            let meters = Meters::new(&[std::process::id()]).with_descendants().unwrap();
            child.wait().unwrap();
            assert_eq!(meters.0.iter().filter(|meter| meter.pid == child.id()).count(), 1);
        };
        std::thread::spawn(check).join().unwrap();
    }

    #[test]
    fn a_thread_that_ended_is_counted_by_ticks() {
        let sample = |threads: &[(&str, u64)], ticks_ns| CpuSample {
            threads: threads.iter().map(|(name, ns)| ((*name).to_owned(), *ns)).collect(),
            ticks_ns,
        };
        let earlier = sample(&[("1", 100), ("2", 50)], 0);
        assert_eq!(sample(&[("1", 300), ("2", 60), ("3", 5)], TICK_NS).since(&earlier), 215);
        assert_eq!(sample(&[("1", 300)], TICK_NS).since(&earlier), TICK_NS);
    }
}
