//! The standard Prometheus process metrics. Linux only.
//!
//! `metrics-process` has the same values, but would lengthen a first build. On Linux it compiles parsers for
//! all of `/proc`, which takes as long as compiling rustls. On macOS it needs bindgen and libclang.

/// Renders the metrics as text. This can block, because older kernels require listing every open file
/// descriptor.
#[cfg(target_os = "linux")]
pub(crate) fn text() -> String {
    let mut text = String::new();
    for (name, kind, value) in linux::values() {
        crate::families::write_family(&mut text, name, kind, [([], value)]);
    }
    text
}

#[cfg(not(target_os = "linux"))]
pub(crate) const fn text() -> String {
    String::new()
}

#[cfg(target_os = "linux")]
mod linux {
    use std::path::Path;
    use std::time::{SystemTime, UNIX_EPOCH};

    use rustix::param::{clock_ticks_per_second, page_size};
    use rustix::process::{Resource, getrlimit};
    use rustix::time::{ClockId, clock_gettime};

    use crate::families::Kind::{self, Counter, Gauge};

    /// Returns the available metrics. A sandbox may hide some of them.
    pub(super) fn values() -> Vec<(&'static str, Kind, f64)> {
        let mut values = Vec::new();
        if let Some(max) = getrlimit(Resource::Nofile).current {
            values.push(("process_max_fds", Gauge, max as f64));
        }
        if let Some(open) = open_files(Path::new("/proc/self/fd")) {
            values.push(("process_open_fds", Gauge, open as f64));
        }
        let stat = std::fs::read_to_string("/proc/self/stat");
        values.extend(stat.ok().and_then(|stat| of_stat(&stat)).into_iter().flatten());
        values
    }

    /// Counts open file descriptors. Since Linux 6.2, the count is their directory's size.
    fn open_files(folder: &Path) -> Option<u64> {
        match folder.metadata().ok()?.len() {
            0 => folder.read_dir().ok().map(|files| files.count() as u64),
            open => Some(open),
        }
    }

    /// Parses a `proc_pid_stat(5)` line.
    pub(super) fn of_stat(stat: &str) -> Option<[(&'static str, Kind, f64); 5]> {
        // The second field is the name of the program, which can contain spaces and parentheses.
        let (_, fields) = stat.rsplit_once(") ")?;
        let fields: Vec<&str> = fields.split_whitespace().collect();
        let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
        let user = field(14)?;
        let system = field(15)?;
        let threads = field(20)?;
        let start = field(22)?;
        let memory = field(23)?;
        let resident = field(24)?;

        let seconds = |ticks: u64| ticks as f64 / clock_ticks_per_second() as f64;
        let since_boot = clock_gettime(ClockId::Boottime);
        let age = since_boot.tv_sec as f64 + since_boot.tv_nsec as f64 / 1e9 - seconds(start);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
        Some([
            ("process_cpu_seconds_total", Counter, seconds(user + system)),
            ("process_resident_memory_bytes", Gauge, (resident * page_size() as u64) as f64),
            ("process_start_time_seconds", Gauge, now - age),
            ("process_threads", Gauge, threads as f64),
            ("process_virtual_memory_bytes", Gauge, memory as f64),
        ])
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::time::{SystemTime, UNIX_EPOCH};

    use super::*;
    use crate::samples::samples;

    #[test]
    fn the_metrics_match_this_process() {
        let files: Vec<std::fs::File> = (0..50).map(|_| tempfile::tempfile().unwrap()).collect();
        let samples = samples(&text());
        let value = |name: &str| samples.iter().find(|sample| sample.name == name).unwrap().value;
        assert!(value("process_open_fds") >= files.len() as f64);
        assert!(value("process_open_fds") <= value("process_max_fds"));
        assert!(value("process_resident_memory_bytes") > 1e6);
        assert!(value("process_resident_memory_bytes") < value("process_virtual_memory_bytes"));
        let age = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs_f64()
            - value("process_start_time_seconds");
        assert!((-1.0..3600.0).contains(&age), "{age}");
        assert!(value("process_cpu_seconds_total") < 3600.0 * value("process_threads"));
    }

    #[test]
    fn the_name_of_the_program_can_contain_anything() {
        let rest: Vec<String> = (4..=52).map(|number: u32| number.to_string()).collect();
        let values = linux::of_stat(&format!("7 (a) b) S {}\n", rest.join(" "))).unwrap();
        let values = values.map(|(name, _, value)| (name, value));
        assert_eq!(values[3..], [("process_threads", 20.0), ("process_virtual_memory_bytes", 23.0)]);
        assert!(linux::of_stat("7 (a) S 4 5").is_none());
    }
}
