//! Saves the hosts' journals for diagnosing a failed test.

use std::fs;
use std::sync::Mutex;

use anyhow::Result;

use super::host::{Host, qemu};
use super::layout::Layout;
use super::machine;
use crate::locked;

static NAME: Mutex<Option<String>> = Mutex::new(None);

/// Names the directory in which this process saves journals from now on.
pub fn set_name(name: &str) {
    *locked(&NAME) = Some(name.to_owned());
}

/// Saves each host's journal in a directory named after the last step, before the disks are deleted.
pub(super) fn save(layout: &Layout, hosts: &[Host]) -> Result<()> {
    if hosts.is_empty() {
        return Ok(());
    }
    let dir = layout.journals_dir(locked(&NAME).as_deref().unwrap_or("main"));
    if dir.exists() {
        fs::remove_dir_all(&dir)?;
    }
    fs::create_dir_all(&dir)?;
    for host in hosts {
        let logs = format!(
            "--directory={}",
            host.disk().join("var/log/journal").display()
        );
        let text = match qemu::is_virtual(host) {
            true => host.ok(["journalctl", "--no-pager", "--lines=5000"]),
            false => machine::run("journalctl", [&logs, "--no-pager", "--lines=5000"]),
        };
        // A host that never booted has no journal. Its console output was part of the boot error.
        let text = text.unwrap_or_else(|error| format!("{error:#}"));
        fs::write(dir.join(format!("{host}.journal")), text)?;
    }
    println!(
        "lab: the hosts' journals are in {}; QUORATE_LAB_KEEP=1 keeps the hosts",
        dir.display()
    );
    Ok(())
}
