//! [`Limits`]: the cores and the memory that a node may use, and where it has learned them.

use rustix::process::{Resource, getrlimit};

use super::external::ExternalUsage;
use super::memory::{MemoryKind, MemorySample};
use super::system::{Cgroups, Footprint, machine_memory};

/// The limits in the node's settings, for platforms that hide theirs.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct DeclaredLimits {
    pub(crate) cores: Option<f64>,
    pub(crate) memory: Option<u64>,
}

/// The tightest limits of the settings, the container, the machine and the process. Memory is in bytes.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Limits {
    cores: Limit<f64>,
    /// `None` outside Linux, where the node can't measure its memory.
    resident: Option<Limit<u64>>,
    data: Option<u64>,
    address_space: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
struct Limit<T> {
    amount: T,
    /// `machine`, `container` or `setting`.
    source: &'static str,
}

/// What the system says about the limits.
#[derive(Clone, Copy)]
struct Detected {
    /// This already respects a quota, but only in whole cores.
    whole_cores: f64,
    container_cores: Option<f64>,
    machine_memory: Option<u64>,
    container_memory: Option<u64>,
}

impl Limits {
    pub(super) fn read(declared: DeclaredLimits, cgroups: &Cgroups) -> Self {
        let detected = Detected {
            whole_cores: std::thread::available_parallelism().map_or(1.0, |count| count.get() as f64),
            container_cores: cgroups.cores(),
            machine_memory: machine_memory(),
            container_memory: cgroups.memory(),
        };
        Self {
            cores: detected.cores(declared),
            resident: detected.memory(declared),
            data: getrlimit(Resource::Data).current,
            address_space: getrlimit(Resource::As).current,
        }
    }

    pub(super) const fn cores(&self) -> f64 {
        self.cores.amount
    }

    pub(super) fn log(&self) {
        let mebibytes = |bytes: u64| bytes >> 20;
        tracing::info!(
            cores = self.cores.amount,
            cores_from = %self.cores.source,
            memory_mib = self.resident.map(|limit| mebibytes(limit.amount)),
            memory_from = self.resident.map(|limit| tracing::field::display(limit.source)),
            data_mib = self.data.map(mebibytes),
            address_space_mib = self.address_space.map(mebibytes),
            "resource limits"
        );
    }

    /// Measures this process and its children, which have inherited its limits. The kernel charges
    /// `socket_bytes` to their container, but to none of them.
    pub(super) fn sample_memory(&self, children: &[ExternalUsage], socket_bytes: u64) -> Vec<MemorySample> {
        let mut samples: Vec<_> = children.iter().filter_map(ExternalUsage::heap).collect();
        let mut add = |kind, used, limit: Option<u64>| {
            samples.extend(limit.map(|limit| MemorySample { kind, used, limit, empty: None }));
        };

        let mut resident = socket_bytes;
        for pid in children.iter().map(|child| child.pid).chain([std::process::id()]) {
            let Some(footprint) = Footprint::read(pid) else { continue };
            resident += footprint.resident;
            add(MemoryKind::Data(pid), footprint.data, self.data);
            add(MemoryKind::AddressSpace(pid), footprint.address_space, self.address_space);
        }
        add(MemoryKind::Resident, resident, self.resident.map(|limit| limit.amount));
        samples
    }
}

impl Detected {
    fn cores(self, declared: DeclaredLimits) -> Limit<f64> {
        let limit = match self.container_cores {
            Some(amount) if amount < self.whole_cores + 1.0 => Limit { amount, source: "container" },
            _ => Limit { amount: self.whole_cores, source: "machine" },
        };
        limit.or_tighter(declared.cores.filter(|cores| *cores > 0.0), "setting")
    }

    fn memory(self, declared: DeclaredLimits) -> Option<Limit<u64>> {
        let limit = Limit { amount: self.machine_memory?, source: "machine" }
            .or_tighter(self.container_memory, "container")
            .or_tighter(declared.memory.filter(|bytes| *bytes > 0), "setting");
        Some(limit)
    }
}

impl<T: PartialOrd> Limit<T> {
    fn or_tighter(self, amount: Option<T>, source: &'static str) -> Self {
        match amount {
            Some(amount) if amount <= self.amount => Self { amount, source },
            Some(_) | None => self,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Version 1 writes this instead of `max`.
    const UNLIMITED: u64 = 9_223_372_036_854_771_712;
    const MACHINE: Detected = Detected {
        whole_cores: 64.0,
        container_cores: None,
        machine_memory: Some(9000),
        container_memory: Some(UNLIMITED),
    };

    #[test]
    fn a_setting_applies_only_if_it_is_the_tightest_limit() {
        let container =
            Detected { whole_cores: 1.0, container_cores: Some(1.5), container_memory: Some(500), ..MACHINE };
        for (detected, declared, cores, memory, source) in [
            (MACHINE, None, 64.0, 9000, "machine"),
            (MACHINE, Some((2.0, 800)), 2.0, 800, "setting"),
            (MACHINE, Some((f64::NAN, 0)), 64.0, 9000, "machine"),
            (container, Some((2.0, 800)), 1.5, 500, "container"),
            (container, Some((0.5, 100)), 0.5, 100, "setting"),
        ] {
            let declared = DeclaredLimits {
                cores: declared.map(|(cores, _)| cores),
                memory: declared.map(|(_, memory)| memory),
            };
            assert_eq!(detected.cores(declared), Limit { amount: cores, source });
            assert_eq!(detected.memory(declared), Some(Limit { amount: memory, source }));
        }
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn socket_buffers_count_as_resident_memory() {
        let limits = Limits::read(DeclaredLimits::default(), &Cgroups::read());
        let samples = limits.sample_memory(&[], 1 << 50);

        let resident = samples.iter().find(|sample| sample.kind == MemoryKind::Resident).unwrap();
        assert!(resident.used > 1 << 50);
    }
}
