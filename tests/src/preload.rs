//! Builds libraries for `LD_PRELOAD`.

use anyhow::{Context, Result, ensure};
use std::io::Write;
use std::process::{Command, Stdio};

/// Compiles C source into a shared library.
pub fn compile(source: &str) -> Result<Vec<u8>> {
    let folder = tempfile::tempdir()?;
    let library = folder.path().join("library.so");
    let mut command = Command::new("gcc");
    command.args(["-shared", "-fPIC", "-O2", "-x", "c", "-o"]);
    command.arg(&library).arg("-").stdin(Stdio::piped());
    let mut compiler = command
        .spawn()
        .context("cannot run gcc (tests/run installs it)")?;
    let mut input = compiler.stdin.take().context("gcc has no standard input")?;
    input.write_all(source.as_bytes())?;
    drop(input);
    ensure!(
        compiler.wait()?.success(),
        "gcc failed to compile the library"
    );
    Ok(std::fs::read(library)?)
}
