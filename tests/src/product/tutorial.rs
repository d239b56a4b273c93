//! Types the commands of the vendor's tutorial, which it reads from the manual.
//!
//! What differs from a reader's machines:
//!
//! - The lab has no Docker. The lines that call it are skipped, and the images are packed from Debian's packages.
//! - The lab has no internet access. The build gets `--offline`, and finds what it would download among its parts.
//! - The cluster file has the lab's pod network, and the settings that containers cannot do without.
//! - All machines work in one shared directory, so no file is copied.

use super::packages::{self, Packages};
use super::vendor;
use crate::kit;
use crate::lab::{Host, Lab};
use anyhow::{Context, Result, ensure};
use std::fs;
use std::path::PathBuf;
use std::process::Stdio;

const PAGE: &str = include_str!("../../../docs/ship-an-application.md");
const SECONDS_PER_COMMAND: &str = "1000";
const DATABASE_IMAGE: &str = "registry.example/notes-database:15-1";
const TRAEFIK_ARCHIVE: &str = "traefik.tar";
/// The example of quorate 0.4.0 has this one instead.
const EARLIER_DATABASE_IMAGE: &str = "docker.io/library/postgres:15-bookworm";

/// In this order, they get the tutorial's addresses.
pub const CUSTOMER: &str = "n1";
pub const REPLACEMENT: &str = "n2";
pub const VENDOR: &str = "vendor";

pub struct Tutorial<'a>(pub &'a Lab);

impl Tutorial<'_> {
    /// Sections 1 and 2.
    pub fn build(&self, packages: &Packages) -> Result<()> {
        copy_packages(packages, &self.0.storage())?;
        self.type_in(VENDOR, Lab::STORAGE, &commands(1, 0)?)?;
        let kubernetes = kit::folder()?;
        let has_ingress = fs::read_to_string(self.file("cluster.yaml"))?.contains("ingress:");
        let (fields, more) = match has_ingress {
            true => ("ingress: traefik\n", vec![traefik_image(packages)?]),
            false => ("", Vec::new()),
        };
        vendor::write_cluster_file(&kubernetes, fields, &self.file(""))?;
        vendor::add_downloads(&kubernetes, &more, &self.file("parts"))?;
        fs::copy(kit::helm("3.19")?, self.file("parts/helm"))?;
        let values = self.file("chart/values.yaml");
        let text = fs::read_to_string(&values)?;
        fs::write(values, text.replace(EARLIER_DATABASE_IMAGE, DATABASE_IMAGE))?;
        self.pack_images("1.0.0")?;
        self.follow(VENDOR, 2, 0)
    }

    /// Section 4.
    pub fn build_update(&self) -> Result<()> {
        fs::remove_file(self.file("parts/notes-1.0.0.tar"))?;
        self.pack_images("1.1.0")?;
        self.follow(VENDOR, 4, 0)
    }

    /// Gives the vendor another release of quorate and the Traefik that it pins, for the next build.
    pub fn replace_quorate(&self, old: &Packages, new: &Packages) -> Result<()> {
        for (_, file) in old.by_name() {
            fs::remove_file(
                self.file("parts")
                    .join(file.file_name().context("no name")?),
            )?;
        }
        copy_packages(new, &self.file("parts"))?;
        // The old archive is a link into the cache, which must not change.
        let traefik = self.file("parts").join(TRAEFIK_ARCHIVE);
        if traefik.exists() {
            fs::remove_file(&traefik)?;
            fs::copy(traefik_image(new)?.join(TRAEFIK_ARCHIVE), &traefik)?;
        }
        self.0.find(VENDOR)?.install_debs(&[&new.coordinator])
    }

    /// Types one block of a section in the example's directory. The first block has the number 0.
    pub fn follow(&self, host: &str, section: u32, block: usize) -> Result<()> {
        self.follow_with(host, section, block, str::to_owned)
    }

    /// Like [`Self::follow`], with each line edited.
    pub fn follow_with(
        &self,
        host: &str,
        section: u32,
        block: usize,
        edit: impl Fn(&str) -> String,
    ) -> Result<()> {
        let directory = format!("{}/notes", Lab::STORAGE);
        let lines = Vec::from_iter(commands(section, block)?.iter().map(|line| edit(line)));
        self.type_in(host, &directory, &lines)
    }

    fn file(&self, name: &str) -> PathBuf {
        self.0.storage().join("notes").join(name)
    }

    fn pack_images(&self, version: &str) -> Result<()> {
        let program = fs::read_to_string(self.file("web/notes.py"))?;
        kit::notes::pack(version, &program, &self.file("parts"))
    }

    fn type_in(&self, host: &str, directory: &str, lines: &[String]) -> Result<()> {
        let host = self.0.find(host)?;
        lines
            .iter()
            .try_for_each(|line| run(&host, directory, line))
    }
}

/// The folder with the image that a build with these packages would download.
fn traefik_image(given: &Packages) -> Result<PathBuf> {
    match given.version()? == packages::packages()?.version()? {
        true => kit::traefik::image(),
        false => kit::traefik::released_image(),
    }
}

fn copy_packages(packages: &Packages, folder: &std::path::Path) -> Result<()> {
    for (_, file) in packages.by_name() {
        fs::copy(file, folder.join(file.file_name().context("no name")?))?;
    }
    Ok(())
}

/// The lines of one block, as the lab can run them.
fn commands(section: u32, block: usize) -> Result<Vec<String>> {
    let heading = format!("{section}. ");
    let text = PAGE.split("\n## ").find(|text| text.starts_with(&heading));
    let found = text.and_then(|text| text.split("```sh\n").nth(block + 1));
    let found = found.with_context(|| format!("section {section} has no block {block}"))?;
    let lines = found.lines().take_while(|line| *line != "```");
    let adapt = |line: &str| {
        line.replace("10.0.0.", "10.77.0.")
            .replace("installer build", "installer build --offline")
    };
    Ok(Vec::from_iter(
        lines.filter(|line| !line.starts_with("docker ")).map(adapt),
    ))
}

/// Shows the output as it comes.
fn run(host: &Host, directory: &str, line: &str) -> Result<()> {
    println!("\n{host}# {line}");
    let shell = [
        "timeout",
        "--foreground",
        SECONDS_PER_COMMAND,
        "env",
        "--chdir",
        directory,
        "sh",
        "-c",
        line,
    ];
    let mut command = host.command(shell)?;
    command.envs(std::env::var_os("TERM").map(|term| ("TERM", term)));
    let status = command.stdin(Stdio::null()).status()?;
    ensure!(status.success(), "{host}: {line} ended with {status}");
    Ok(())
}
