//! Detects whether this machine needs a reboot.

use super::{files, machine};
use crate::paths::Paths;
use quorate_proto::debian::version::compare;

pub fn is_required(paths: &Paths) -> bool {
    let running = machine::read_trimmed(paths, "/proc/sys/kernel/osrelease");
    let boot = files::entries(&paths.at("/boot")).unwrap_or_default();
    let kernels: Vec<&str> = boot
        .iter()
        .filter_map(|it| it.strip_prefix("vmlinuz-"))
        .collect();
    paths.at("/run/reboot-required").exists() || has_newer(&running, &kernels)
}

/// A kernel of another flavor does not count. Neither does any if the running one is not from /boot, since a reboot may not change it.
fn has_newer(running: &str, kernels: &[&str]) -> bool {
    let is_newer = |it: &&str| flavor(it) == flavor(running) && compare(it, running).is_gt();
    kernels.contains(&running) && kernels.iter().any(is_newer)
}

/// `cloud` and `amd64` for `6.1.0-18-cloud-amd64`.
fn flavor(release: &str) -> Vec<&str> {
    let parts = release.split('-');
    parts
        .filter(|it| !it.starts_with(|c: char| c.is_ascii_digit()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_newer_kernel_of_the_same_flavor_needs_a_reboot() {
        let running = "6.1.0-9-amd64";
        assert!(has_newer(running, &[running, "6.1.0-18-amd64"]));
        assert!(!has_newer(
            running,
            &[running, "6.1.0-8-amd64", "6.1.0-18-rt-amd64"]
        ));
        assert!(!has_newer(running, &["6.1.0-18-amd64"]));
    }
}
