//! Packs the programs of containerd and runc under the names of Debian's packages. They then replace those as any newer version would,
//! and nodes install, hold and roll them back like every other package.

use quorate_proto::environment;
use quorate_proto::releases::PINNED_REVISION;
use quorate_proto::v1::{Code, Problem};
use quorate_system::files::problem;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

pub const CONTAINERD_PROGRAMS: [&str; 3] = ["containerd", "containerd-shim-runc-v2", "ctr"];

/// Without the limit of open files, containers would get systemd's soft limit of 1,024, unlike under Debian's unit.
const UNIT: &str = "\
[Unit]
Description=containerd
Documentation=https://containerd.io/docs/
After=network.target local-fs.target dbus.service

[Service]
Type=notify
ExecStartPre=-/sbin/modprobe overlay
ExecStart=/usr/bin/containerd
Restart=always
RestartSec=5
# Containers outlive the daemon.
KillMode=process
Delegate=yes
OOMScoreAdjust=-999
TasksMax=infinity
LimitNPROC=infinity
LimitNOFILE=1048576

[Install]
WantedBy=multi-user.target
";
/// An older daemon cannot use the new shim. If the restart fails, the agent repeats it with the new configuration. It also enables the unit.
const POSTINST: &str = "\
#!/bin/sh
set -e
[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload
systemctl try-restart containerd.service || true
";
/// dpkg-deb dates the files no later than this, so that the same programs make the same package.
const EPOCH: &str = "1700000000";

pub struct Runtime<'a> {
    pub architecture: &'a str,
    pub containerd_version: &'a str,
    /// The directory with [`CONTAINERD_PROGRAMS`].
    pub containerd: &'a Path,
    pub runc_version: &'a str,
    pub runc: &'a Path,
}

impl Runtime<'_> {
    /// Writes the packages of containerd and of runc into `folder`. It blocks.
    pub fn pack(&self, folder: &Path) -> Result<[PathBuf; 2], Problem> {
        let containerd = Tree::new(folder)?;
        for name in CONTAINERD_PROGRAMS {
            containerd.copy(&format!("usr/bin/{name}"), &self.containerd.join(name))?;
        }
        containerd.write("usr/lib/systemd/system/containerd.service", UNIT, 0o644)?;
        containerd.write("DEBIAN/postinst", POSTINST, 0o755)?;
        let depends = format!("libc6 (>= 2.35), runc (>= {})", self.runc_version);
        let control = self.control("containerd", self.containerd_version, &depends);
        let containerd = containerd.build(&control, folder)?;

        let runc = Tree::new(folder)?;
        runc.copy("usr/sbin/runc", self.runc)?;
        // Debian's package has both paths, and a host's configuration may name either.
        runc.link("usr/bin/runc", "../sbin/runc")?;
        let control = self.control("runc", self.runc_version, "libc6");
        Ok([containerd, runc.build(&control, folder)?])
    }

    fn control(&self, package: &str, version: &str, depends: &str) -> Control {
        let version = format!("{version}{PINNED_REVISION}");
        let architecture = self.architecture;
        Control {
            file_name: format!("{package}_{version}_{architecture}.deb"),
            text: format!(
                "Package: {package}\nVersion: {version}\nArchitecture: {architecture}\nDepends: {depends}\n\
                 Maintainer: quorate maintainers <maintainers@quorate.invalid>\n\
                 Description: the release of {package} that quorate pins, under the Apache License 2.0\n"
            ),
        }
    }
}

struct Control {
    file_name: String,
    text: String,
}

/// The files of a package. Their modes do not depend on the umask.
struct Tree(tempfile::TempDir);

impl Tree {
    fn new(folder: &Path) -> Result<Self, Problem> {
        let root = tempfile::tempdir_in(folder);
        Ok(Tree(
            root.map_err(|error| problem("write", folder, &error))?,
        ))
    }

    fn copy(&self, name: &str, program: &Path) -> Result<(), Problem> {
        let content = fs::read(program).map_err(|error| problem("read", program, &error))?;
        self.write(name, content, 0o755)
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>, mode: u32) -> Result<(), Problem> {
        self.add(name, |file| {
            fs::write(file, content)?;
            fs::set_permissions(file, Permissions::from_mode(mode))
        })
    }

    fn link(&self, name: &str, target: &str) -> Result<(), Problem> {
        self.add(name, |file| symlink(target, file))
    }

    fn add(&self, name: &str, create: impl FnOnce(&Path) -> io::Result<()>) -> Result<(), Problem> {
        let root = self.0.path();
        let file = self.0.path().join(name);
        let add = || {
            fs::create_dir_all(file.with_file_name(""))?;
            let folders = file.ancestors().skip(1);
            for folder in folders.take_while(|folder| folder.starts_with(root)) {
                fs::set_permissions(folder, Permissions::from_mode(0o755))?;
            }
            create(&file)
        };
        add().map_err(|error| problem("write", &file, &error))
    }

    fn build(self, control: &Control, folder: &Path) -> Result<PathBuf, Problem> {
        self.write("DEBIAN/control", &control.text, 0o644)?;
        let package = folder.join(&control.file_name);
        let failed = |cause: String| {
            Problem::new(
                Code::ToolFailed,
                format!("cannot make {}", control.file_name),
            )
            .because(cause)
            .next("this needs dpkg-deb, so run the command on Debian or Ubuntu")
        };
        let output = environment::command("dpkg-deb")
            .env("SOURCE_DATE_EPOCH", EPOCH)
            .args(["--root-owner-group", "-Zgzip", "-z6", "--build"])
            .args([self.0.path(), &package])
            .output()
            .map_err(|error| failed(error.to_string()))?;
        match output.status.success() {
            true => Ok(package),
            false => Err(failed(String::from_utf8_lossy(&output.stderr).into_owned())),
        }
    }
}
