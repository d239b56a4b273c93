//! Reads and writes files from inside a running host, so that its mounts and symlinks apply.

use std::fs::File;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, bail, ensure};

use super::Host;
use super::exec::{Input, words};
use crate::lab::machine;

/// Atomically stores standard input as file $1 with mode $2. The script is fixed and takes its parameters as arguments.
const STORE: &str = r#"set -eu
mkdir -p "$(dirname "$1")"
new=$(mktemp "$1.XXXXXX")
trap 'rm -f "$new"' EXIT
cat > "$new"
chmod "$2" "$new"
mv -f "$new" "$1""#;

const DEBS: &str = "/var/cache/lab-debs";

impl Host {
    /// Writes a file (0o644, say), replacing what is there and making folders as needed.
    pub fn write(&self, path: &str, content: impl AsRef<[u8]>, mode: u32) -> Result<()> {
        self.store(path, Input::Bytes(content.as_ref()), mode)
    }

    pub fn read(&self, path: &str) -> Result<Vec<u8>> {
        let mut command = self.command(["cat", "--", path])?;
        let output = machine::output_from(&mut command, Stdio::null())?;
        if !output.status.success() {
            let stderr = String::from_utf8_lossy(&output.stderr);
            bail!("{self}: cannot read {path}: {}", stderr.trim());
        }
        Ok(output.stdout)
    }

    pub fn read_text(&self, path: &str) -> Result<String> {
        String::from_utf8(self.read(path)?).with_context(|| format!("{self}: {path} is not UTF-8"))
    }

    pub fn has(&self, path: &str) -> Result<bool> {
        Ok(self.run(["test", "-e", path])?.success())
    }

    /// Copies a file of another host to the same path, where only root can read it.
    pub fn copy_from(&self, other: &Host, path: &str) -> Result<()> {
        self.write(path, other.read(path)?, 0o600)
    }

    /// Copies a file of the machine into the host.
    pub fn push(&self, local: &Path, remote: &str, mode: u32) -> Result<()> {
        let file = File::open(local).with_context(|| format!("cannot open {}", local.display()))?;
        self.store(remote, Input::File(file), mode)
    }

    /// Copies a folder of the machine, with all in it, to the folder `remote` of the host.
    pub fn push_dir(&self, local: &Path, remote: &str) -> Result<()> {
        self.ok(["mkdir", "-p", "--", remote])?;
        let mut pack = std::process::Command::new("tar");
        pack.arg("-C")
            .arg(local)
            .args(["-cf", "-", "."])
            .stdout(Stdio::piped());
        let mut pack = pack.spawn().context("cannot start tar on the machine")?;
        let mut unpack = self.command(["tar", "-C", remote, "--no-same-owner", "-xf", "-"])?;
        let stdin = pack.stdout.take().map_or(Stdio::null(), Stdio::from);
        let unpacked = machine::output_from(&mut unpack, stdin)?;
        let packed = pack.wait()?;
        ensure!(
            packed.success() && unpacked.status.success(),
            "{self}: cannot copy {} to {remote}: {}",
            local.display(),
            String::from_utf8_lossy(&unpacked.stderr).trim()
        );
        Ok(())
    }

    /// Copies a file of the host to the machine.
    pub fn pull(&self, remote: &str, local: &Path) -> Result<()> {
        std::fs::write(local, self.read(remote)?)
            .with_context(|| format!("cannot write {}", local.display()))
    }

    /// The version of a package on the host's disk. The host need not have power.
    pub fn package_version(&self, name: &str) -> Result<Option<String>> {
        let mut query = std::process::Command::new("dpkg-query");
        query.arg("--root").arg(self.disk());
        query.args([
            "--show",
            "--showformat=${db:Status-Status} ${Version}",
            name,
        ]);
        let shown = machine::output(&mut query, &[])?.stdout;
        let shown = String::from_utf8_lossy(&shown);
        Ok(shown.strip_prefix("installed ").map(str::to_owned))
    }

    /// Installs Debian packages from files of the machine, all in one go. On a host without power, their services start with it.
    pub fn install_debs<P: AsRef<Path>>(&self, debs: &[P]) -> Result<()> {
        if !self.running() {
            let mut install = std::process::Command::new("dpkg");
            install.arg("--root").arg(self.disk());
            install.args(["--force-unsafe-io", "--log=/dev/null", "--install"]);
            install.args(debs.iter().map(AsRef::as_ref));
            return machine::finish(&mut install, &[]).map(drop);
        }
        self.ok(["mkdir", "-p", DEBS])?;
        let mut install = vec!["dpkg".to_owned(), "--install".to_owned()];
        for deb in debs {
            let name = deb
                .as_ref()
                .file_name()
                .context("a package without a file name")?;
            let remote = format!("{DEBS}/{}", name.to_string_lossy());
            self.push(deb.as_ref(), &remote, 0o644)?;
            install.push(remote);
        }
        let installed = self.ok(&install);
        self.ok(["rm", "-rf", DEBS])?;
        installed.map(drop)
    }

    /// Installs all Debian packages in a folder of the machine.
    pub fn install_folder(&self, folder: &Path) -> Result<()> {
        self.install_debs(&machine::files(folder)?)
    }

    /// The PID, in the host's namespace, of the oldest process with this name.
    pub fn pid_of(&self, name: &str) -> Result<Option<i32>> {
        let found = self.run(["pgrep", "--oldest", "--exact", name])?;
        match found.status {
            0 => Ok(Some(found.stdout.trim().parse()?)),
            1 => Ok(None),
            _ => bail!("{self}: pgrep {name}: {}", found.stderr.trim()),
        }
    }

    fn store(&self, path: &str, input: Input<'_>, mode: u32) -> Result<()> {
        let mode = format!("{mode:o}");
        self.must(&words(["sh", "-c", STORE, "store", path, &mode]), input)
            .with_context(|| format!("{self}: cannot write {path}"))
            .map(drop)
    }
}
