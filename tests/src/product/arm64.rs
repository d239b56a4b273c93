//! The arm64 packages, and hosts that run arm64 programs under qemu-user.

use super::packages::{self, Packages};
use crate::lab::{Host, Lab, machine};
use anyhow::{Context, Result};
use std::path::Path;

const TARGET: &str = "aarch64-unknown-linux-gnu";
const BINFMT: &str = "/proc/sys/fs/binfmt_misc";
const RULE: &str = "quorate-lab-aarch64";
/// qemu translates the program into memory that it then executes.
const ALLOW_TRANSLATION: &str = "[Service]\nMemoryDenyWriteExecute=no\n";

/// Builds them, unless `QUORATE_DEBS` has them in `arm64`.
pub fn packages() -> Result<Packages> {
    let given = std::env::var_os("QUORATE_DEBS").map(|it| Path::new(&it).join("arm64"));
    if let Some(folder) = given.filter(|it| it.exists()) {
        return packages::find(&folder);
    }
    let mut build = packages::build_command();
    build.args(["--arch", "arm64"]);
    // It must not hold the lock of the tests' build.
    build.env("CARGO_TARGET_DIR", packages::target().join("arm64"));
    machine::run("rustup", ["target", "add", TARGET])?;
    packages::build_into(build, "deb-test/arm64")
}

/// While it exists, the kernel runs arm64 programs with qemu-user. The hosts share that setting with the machine.
pub struct Emulation(());

impl Emulation {
    pub fn start() -> Result<Self> {
        let register = Path::new(BINFMT).join("register");
        if !register.exists() {
            machine::run("mount", ["-t", "binfmt_misc", "binfmt_misc", BINFMT])?;
        }
        // Debian's rule makes the kernel open qemu at once, so the hosts need no copy of it.
        let debian = std::fs::read_to_string("/usr/lib/binfmt.d/qemu-aarch64.conf")
            .context("qemu-user-static is not installed; use tests/run full")?;
        remove_rule();
        std::fs::write(register, debian.trim().replacen("qemu-aarch64", RULE, 1))?;
        Ok(Emulation(()))
    }

    /// A host that can install and run the arm64 agent.
    pub fn host(&self, lab: &Lab, name: &str) -> Result<Host> {
        let libraries = lab.debs(&["libc6:arm64", "libgcc-s1:arm64"])?;
        let host = lab.host(name)?;
        host.ok(["dpkg", "--add-architecture", "arm64"])?;
        host.install_folder(&libraries)?;
        let drop_in = "/etc/systemd/system/quorate-.service.d/qemu.conf";
        host.write(drop_in, ALLOW_TRANSLATION, 0o644)?;
        Ok(host)
    }
}

impl Drop for Emulation {
    fn drop(&mut self) {
        remove_rule();
    }
}

/// Also removes the rule that a killed test has left.
fn remove_rule() {
    let _ = std::fs::write(Path::new(BINFMT).join(RULE), "-1");
}
