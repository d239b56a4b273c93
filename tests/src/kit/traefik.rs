//! The image of the add-on that `ingress: traefik` brings.

use super::{REVISION, busybox, conda, image, libc};
use crate::lab::{cache, machine};
use anyhow::Result;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

/// The name that quorate pins. The tag is newer than the program, which conda-forge has only as [`PACKAGE`].
const NAME: &str = "docker.io/library/traefik:v3.7.23";
/// The name that the last release pins.
const RELEASED_NAME: &str = "docker.io/library/traefik:v3.7.11";
const PACKAGE: &str = "traefik=3.7.1";

/// A folder with the image. Like the official one, which is built on Alpine, it has BusyBox.
pub fn image() -> Result<PathBuf> {
    named(NAME)
}

/// The same for the packages of the last release.
pub fn released_image() -> Result<PathBuf> {
    named(RELEASED_NAME)
}

fn named(name: &str) -> Result<PathBuf> {
    cache::folder(
        "traefik-image",
        &[REVISION, name, PACKAGE, "busybox"],
        |out| {
            let work = tempfile::tempdir_in(out)?;
            let prefix = work.path().join("conda");
            let top = work.path().join("root");
            conda::install(&prefix, &[PACKAGE])?;
            let bin = top.join("usr/local/bin");
            fs::create_dir_all(&bin)?;
            // The symbols are a quarter of what every node would import.
            let mut strip = Command::new("strip");
            strip.arg("-o").arg(bin.join("traefik"));
            machine::finish(strip.arg(prefix.join("bin/traefik")), &[])?;
            let archive = out.join("traefik.tar");
            image::pack(
                name,
                &[&libc()?, &busybox()?, &top],
                &["/usr/local/bin/traefik"],
                &archive,
            )
        },
    )
}
