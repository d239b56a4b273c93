//! The packages run on every supported release, wherever they were built.

use anyhow::{Result, ensure};
use quorate_tests::lab::Lab;
use quorate_tests::lab::apt::Debian;
use quorate_tests::product::packages::root;
use std::process::Command;

/// It needs a new glibc for the same reasons as quorate: the headers rename `strtol`, which mimalloc calls, and Rust's standard library
/// has a weak reference to `pidfd_spawnp`.
const PROGRAM: &str = r#"#define _GNU_SOURCE
#include <stdlib.h>
extern int pidfd_spawnp() __attribute__((weak));
int main(int count, char **words) { return count > 1 && pidfd_spawnp ? strtol(words[1], 0, 10) : 0; }
"#;

pub fn a_program_that_needs_a_newer_glibc_is_refused() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let depends = |call: &str| {
        let source = format!("#include <stdlib.h>\nint main() {{ return {call}(); }}");
        std::fs::write(folder.path().join("program.c"), source)?;
        let mut gcc = Command::new("gcc");
        gcc.args(["program.c", "-o", "program"]);
        ensure!(gcc.current_dir(&folder).status()?.success());
        let mut depends = Command::new(root().join("packaging/depends"));
        Ok(depends.arg(folder.path().join("program")).output()?)
    };
    let old = depends("rand")?;
    ensure!(old.stdout == b"libc6 (>= 2.34), libgcc-s1\n", "{old:?}");
    let new = depends("arc4random")?;
    let says = String::from_utf8_lossy(&new.stderr);
    ensure!(
        !new.status.success() && says.contains("needs GLIBC_2.36, which Ubuntu 22.04"),
        "{new:?}"
    );
    Ok(())
}

pub fn debian_13_builds_for_older_releases_with_the_sysroot() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let sysroot = folder.path().join("sysroot");
    let mut download = Command::new(root().join("packaging/sysroot"));
    ensure!(download.arg("amd64").arg(&sysroot).status()?.success());

    let lab = Lab::open_on(Debian::Trixie)?;
    let host = lab.host("builder")?;
    host.push_dir(&lab.debs(&["gcc", "libc6-dev"])?, "/var/tmp/debs")?;
    host.ok(["sh", "-c", "apt-get install --yes /var/tmp/debs/*.deb"])?;
    host.push_dir(&sysroot, "/root/sysroot")?;
    host.push(&root().join("packaging/depends"), "/root/depends", 0o755)?;
    host.write("/root/program.c", PROGRAM, 0o644)?;
    let depends_with = |compiler| {
        host.ok([compiler, "/root/program.c", "-o", "/root/program"])?;
        host.run(["/root/depends", "/root/program"])
    };
    let own = depends_with("gcc")?;
    ensure!(own.stderr.contains("needs GLIBC_2.3"), "{}", own.stdout);
    let old = depends_with("/root/sysroot/x86_64-linux-gnu-gcc")?;
    ensure!(old.success(), "{}", old.stderr);

    let program = folder.path().join("program");
    host.pull("/root/program", &program)?;
    let mut on_debian_12 = Command::new("/lib64/ld-linux-x86-64.so.2");
    ensure!(on_debian_12.arg(program).status()?.success());
    Ok(())
}
