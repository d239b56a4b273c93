//! A signed apt repository on the lab's network, like that of a site without access to Debian's mirrors.

use crate::lab::{Host, Lab, machine};
use anyhow::{Context, Result};
use sha2::{Digest, Sha256};
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Component, Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

const SUITE: &str = "lab";

/// The paths within a repository.
struct Layout {
    /// The suffix of the repository's URI.
    at: &'static str,
    /// The directory of the Release file, relative to the URI.
    release: &'static str,
    /// The Packages file, relative to that directory.
    lists: &'static str,
    /// The Components line of the Release file.
    components: &'static str,
}

/// Debian's layout, with the suite `lab` and the component `main`.
const SUITES: Layout = Layout {
    at: "",
    release: "dists/lab",
    lists: "main/binary-amd64/Packages",
    components: "Components: main\n",
};

/// The layout of Kubernetes' apt repository: one list of all versions, under a path with colons.
const FLAT: Layout = Layout {
    at: "/core:/stable:/v1/deb/",
    release: "",
    lists: "Packages",
    components: "",
};

pub struct AptSource {
    pub uri: String,
    /// The public key that it is signed with, armoured.
    pub key: String,
    /// The same key before it was extended.
    pub expired_key: String,
    folder: TempDir,
}

impl AptSource {
    /// Serves these packages until the process ends.
    pub fn serve(lab: &Lab, debs: &Path) -> Result<Self> {
        Self::laid_out(lab, debs, &SUITES)
    }

    /// Like [`Self::serve`], under a path that names a minor release of Kubernetes.
    pub fn serve_for_1_33(lab: &Lab, debs: &Path) -> Result<Self> {
        let at = "/v1.33";
        Self::laid_out(lab, debs, &Layout { at, ..SUITES })
    }

    /// Serves a flat repository, whose suite is `/`.
    pub fn serve_flat(lab: &Lab, debs: &Path) -> Result<Self> {
        Self::laid_out(lab, debs, &FLAT)
    }

    /// Serves the packages of these folders, and an empty one that stands for all that `host` has installed, so that apt can resolve
    /// them for an empty system.
    pub fn serve_with_base(lab: &Lab, host: &Host, folders: &[PathBuf]) -> Result<Self> {
        let base = tempfile::tempdir()?;
        let debs = tempfile::tempdir()?;
        for folder in folders {
            for entry in fs::read_dir(folder)? {
                let entry = entry?;
                fs::copy(entry.path(), debs.path().join(entry.file_name()))?;
            }
        }
        let format = "--showformat=${Package} (= ${Version}), ${Provides}, ";
        let listed = host.ok(["dpkg-query", "--show", format])?;
        let provided = Vec::from_iter(listed.split(", ").filter(|it| !it.is_empty())).join(", ");
        let control = format!(
            "Package: lab-base\nVersion: 1\nArchitecture: amd64\nMulti-Arch: allowed\nMaintainer: quorate lab <lab@localhost>\nProvides: {provided}\nDescription: base\n"
        );
        let root = base.path().join("root");
        fs::create_dir_all(root.join("DEBIAN"))?;
        fs::write(root.join("DEBIAN/control"), control)?;
        machine::run("dpkg-deb", [Path::new("--build"), &root, debs.path()])?;
        Self::serve(lab, debs.path())
    }

    /// Makes this the host's source of Debian packages.
    pub fn add_to(&self, host: &Host) -> Result<()> {
        const KEY: &str = "/etc/apt/keyrings/debian.asc";
        host.write(KEY, &self.key, 0o644)?;
        let line = format!("deb [signed-by={KEY}] {} {SUITE} main\n", self.uri);
        host.write("/etc/apt/sources.list", line, 0o644)
    }

    /// Serves another file, and returns its URL. For a source with Debian's layout.
    pub fn publish(&self, name: &str, content: &[u8]) -> Result<String> {
        let file = self.folder.path().join("root").join(name);
        fs::create_dir_all(file.parent().context("no folder")?)?;
        fs::write(file, content)?;
        Ok(format!("{}/{name}", self.uri))
    }

    fn laid_out(lab: &Lab, debs: &Path, layout: &Layout) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let root = folder.path().join("root");
        let release = lay_out(&root, debs, layout)?;
        let signer = Signer::new()?;
        signer.sign(&release)?;
        let key = signer.key.clone();
        let expired_key = signer.expired_key.clone();
        let uri = serve_folder(lab, root)? + layout.at;
        Ok(AptSource {
            uri,
            key,
            expired_key,
            folder,
        })
    }
}

/// Serves files to the hosts until the process ends, and returns their URL.
pub fn serve_folder(lab: &Lab, root: PathBuf) -> Result<String> {
    let listener = lab.beside_hosts(|| TcpListener::bind((Lab::GATEWAY, 0)))??;
    let url = format!("http://{}", listener.local_addr()?);
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let root = root.clone();
            // Errors are ignored, because apt retries.
            std::thread::spawn(move || answer(stream, &root));
        }
    });
    Ok(url)
}

/// A key that has signed no repository.
pub fn another_key() -> Result<String> {
    Ok(Signer::new()?.key.clone())
}

/// Makes `root` a flat repository of these packages.
pub(super) fn flat(root: &Path, debs: &Path, signer: &Signer) -> Result<()> {
    signer.sign(&lay_out(root, debs, &Layout { at: "", ..FLAT })?)
}

/// Returns the folder of the release.
fn lay_out(root: &Path, debs: &Path, layout: &Layout) -> Result<PathBuf> {
    let base = root.join(layout.at.trim_matches('/'));
    let pool = base.join("pool");
    fs::create_dir_all(&pool)?;
    for (number, entry) in fs::read_dir(debs)?.enumerate() {
        // Number the files, because versions contain characters that are special in a URI.
        fs::copy(entry?.path(), pool.join(format!("{number}.deb")))?;
    }
    let mut scan = Command::new("dpkg-scanpackages");
    scan.args(["--multiversion", "pool"]).current_dir(&base);
    let lists = machine::finish(&mut scan, &[])?;
    let release = base.join(layout.release);
    let file = release.join(layout.lists);
    fs::create_dir_all(file.parent().context("no folder")?)?;
    fs::write(&file, &lists)?;
    let hash = hex::encode(Sha256::digest(&lists));
    let size = lists.len();
    let date = machine::run("date", ["--utc", "--rfc-email"])?;
    let text = format!(
        "Suite: {SUITE}\nCodename: {SUITE}\n{}Architectures: amd64\nDate: {}\nSHA256:\n {hash} {size} {}\n",
        layout.components,
        date.trim(),
        layout.lists
    );
    fs::write(release.join("Release"), text)?;
    Ok(release)
}

/// A signing key.
pub struct Signer {
    pub home: TempDir,
    /// The public key, armoured.
    pub key: String,
    /// The same key, as it was before it was extended.
    pub expired_key: String,
}

impl Signer {
    pub fn new() -> Result<Self> {
        let home = tempfile::tempdir()?;
        let name = "quorate lab <lab@localhost>";
        let run = |args: &[&str]| machine::finish(gpg(home.path()).args(args), &[]);
        let past = "--faked-system-time=20240101T000000";
        run(&[past, "--quick-generate-key", name, "rsa3072", "sign", "1y"])?;
        let expired_key = run(&["--armor", "--export"])?;
        let listed = run(&["--with-colons", "--list-keys"])?;
        let fingerprint = listed.lines().find_map(|it| it.strip_prefix("fpr:"));
        let fingerprint = fingerprint.context("no fingerprint")?.trim_matches(':');
        run(&["--quick-set-expire", fingerprint, "0"])?;
        let key = run(&["--armor", "--export"])?;
        Ok(Signer {
            home,
            key,
            expired_key,
        })
    }

    /// Signs the release in this folder, and puts the public key beside it.
    fn sign(&self, release: &Path) -> Result<()> {
        let mut sign = gpg(self.home.path());
        sign.arg("--output").arg(release.join("InRelease"));
        machine::finish(sign.arg("--clearsign").arg(release.join("Release")), &[])?;
        Ok(fs::write(release.join("Release.key"), &self.key)?)
    }
}

impl Drop for Signer {
    /// gpg-agent would outlive the directory.
    fn drop(&mut self) {
        let mut kill = Command::new("gpgconf");
        kill.arg("--homedir").arg(self.home.path());
        drop(machine::finish(kill.args(["--kill", "all"]), &[]));
    }
}

fn gpg(home: &Path) -> Command {
    let mut command = Command::new("gpg");
    command.arg("--homedir").arg(home);
    command.args(["--batch", "--quiet", "--passphrase", ""]);
    command
}

fn answer(mut stream: TcpStream, root: &Path) -> Result<()> {
    let mut lines = BufReader::new(stream.try_clone()?).lines();
    let request = lines.next().context("empty request")??;
    for line in lines {
        if line?.is_empty() {
            break;
        }
    }
    let path = request.split(' ').nth(1).context("no path")?;
    let content = below(root, path).and_then(|file| fs::read(file).ok());
    let (status, content) = match content {
        Some(content) => ("200 OK", content),
        None => ("404 Not Found", Vec::new()),
    };
    let size = content.len();
    write!(
        stream,
        "HTTP/1.1 {status}\r\nContent-Length: {size}\r\nConnection: close\r\n\r\n"
    )?;
    Ok(stream.write_all(&content)?)
}

fn below(root: &Path, path: &str) -> Option<PathBuf> {
    let path = Path::new(path.trim_start_matches('/'));
    let plain = path
        .components()
        .all(|part| matches!(part, Component::Normal(_)));
    plain.then(|| root.join(path))
}
