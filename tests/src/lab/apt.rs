//! Downloads Debian packages from the machine's own mirror. apt runs with folders of its own, so the machine's packages neither matter nor change.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

pub use super::debian::Debian;
use super::debian::mirror;
use super::layout::Layout;
use super::{base, cache, lock, machine};

const KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";

/// A folder with the named packages and the dependencies that a fresh host of this release lacks.
pub fn with_dependencies(release: Debian, names: &[&str]) -> Result<PathBuf> {
    let status = base::prepare(release)?.join("var/lib/dpkg/status");
    let verb = ["--download-only", "install"];
    download(&[release], &status, &verb, names, recompress)
}

/// Repacks large packages with zstd, as Ubuntu's are. Every host unpacks them, and Debian's xz takes seconds of CPU time for each.
fn recompress(deb: &Path) -> Result<()> {
    if fs::metadata(deb)?.len() > 1 << 20 {
        let scratch = tempfile::tempdir()?;
        let tree = scratch.path().join("tree");
        let mut extract = Command::new("dpkg-deb");
        machine::finish(extract.arg("--raw-extract").args([deb, &tree]), &[])?;
        let mut build = Command::new("dpkg-deb");
        machine::finish(build.args(["-Zzstd", "--build"]).args([&tree, deb]), &[])?;
    }
    Ok(())
}

/// A folder with only the named packages (`NAME` or `NAME=VERSION*`), in the newest version that these releases have.
pub fn alone(releases: &[Debian], names: &[&str]) -> Result<PathBuf> {
    download(
        releases,
        Path::new("/dev/null"),
        &["download"],
        names,
        |_| Ok(()),
    )
}

fn download(
    releases: &[Debian],
    status: &Path,
    verb: &[&str],
    names: &[&str],
    finish: fn(&Path) -> Result<()>,
) -> Result<PathBuf> {
    let codenames: Vec<_> = releases.iter().map(|it| it.codename()).collect();
    let mut names = names.to_vec();
    names.sort_unstable();
    let status = status.to_string_lossy();
    let key = [&codenames[..], &[status.as_ref()], &names].concat();
    cache::folder("debs", &key, |out| {
        let layout = Layout::from_env()?;
        let state = layout.home().join(format!("apt-{}", codenames.join("-")));
        let _lock = lock::shared_resource(&layout, &state)?;
        for folder in ["lists/partial", "none"] {
            fs::create_dir_all(state.join(folder))?;
        }
        let mirror = mirror()?;
        let source = |suite: &&str| format!("deb [signed-by={KEYRING}] {mirror} {suite} main\n");
        let sources: String = codenames.iter().map(source).collect();
        fs::write(state.join("sources.list"), sources)?;
        fs::create_dir(out.join("partial"))?;
        // The mirror drops old versions, so the lists are refreshed for each download.
        for arguments in [vec!["update"], [verb, &names].concat()] {
            // A name such as `libc6:arm64` needs the lists of that architecture too.
            let foreign = names
                .iter()
                .find_map(|it| it.split('=').next()?.split_once(':'));
            let foreign = foreign.map(|(_, it)| format!("-oAPT::Architectures::={it}"));
            machine::finish(
                apt_get(&state, &status, out).args(foreign).args(arguments),
                &[],
            )?;
        }
        fs::remove_dir(out.join("partial"))?;
        if out.join("lock").exists() {
            fs::remove_file(out.join("lock"))?;
        }
        machine::files(out)?.iter().try_for_each(|it| finish(it))
    })
}

fn apt_get(state: &Path, status: &str, out: &Path) -> Command {
    let mut command = Command::new("apt-get");
    command.args(["--quiet", "--yes"]).current_dir(out);
    for (option, path) in [
        ("Dir::State", state.to_owned()),
        ("Dir::State::status", status.into()),
        ("Dir::Cache", state.to_owned()),
        ("Dir::Cache::archives", out.to_owned()),
        ("Dir::Etc::sourcelist", state.join("sources.list")),
        ("Dir::Etc::sourceparts", state.join("none")),
        ("Dir::Etc::preferencesparts", state.join("none")),
        ("Dir::Etc::preferences", "/dev/null".into()),
    ] {
        command.arg(format!("-o{option}={}", path.display()));
    }
    command.args([
        // The lab's folder is closed to other users, including apt's.
        "-oAPT::Sandbox::User=root",
        "-oAPT::Install-Recommends=false",
        "-oAcquire::Languages=none",
        "-oAcquire::Retries=5",
    ]);
    command.env("DEBIAN_FRONTEND", "noninteractive");
    command
}
