//! Sets `cfg(seeds_repeat)` if this system can repeat a seed. Elsewhere the tests of that are ignored.

use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-check-cfg=cfg(seeds_repeat)");
    let probe = Command::new("setarch").args([std::env::consts::ARCH, "-R", "true"]).output();
    let is_supported = cfg!(all(target_os = "linux", target_env = "gnu", target_pointer_width = "64"));
    if is_supported && probe.is_ok_and(|probe| probe.status.success()) {
        println!("cargo::rustc-cfg=seeds_repeat");
    }
}
