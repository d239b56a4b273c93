//! Reads the names and IDs by which the kernel and systemd identify this machine.

use super::files;
use crate::paths::Paths;

pub fn hostname(paths: &Paths) -> String {
    read_trimmed(paths, "/proc/sys/kernel/hostname")
}

pub fn machine_id(paths: &Paths) -> String {
    read_trimmed(paths, "/etc/machine-id")
}

/// Prefers the copy that the agent's unit makes outside its sandbox.
pub fn boot_id(paths: &Paths) -> String {
    let copy = read_trimmed(paths, "/run/quorate-agent/boot_id");
    match copy.is_empty() {
        true => read_trimmed(paths, "/proc/sys/kernel/random/boot_id"),
        false => copy,
    }
}

/// Returns 0 if the amount is unknown.
pub fn memory_bytes(paths: &Paths) -> u64 {
    read_trimmed(paths, "/proc/meminfo")
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:"))
        .and_then(|rest| rest.split_whitespace().next())
        .and_then(|kib| kib.parse::<u64>().ok())
        .map_or(0, |kib| kib.saturating_mul(1024))
}

/// Returns an empty string, which means unknown, if the file cannot be read.
pub fn read_trimmed(paths: &Paths, path: &str) -> String {
    files::text_or_empty(&paths.at(path)).trim().to_owned()
}
