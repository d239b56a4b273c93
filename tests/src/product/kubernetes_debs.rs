//! Builds Debian packages of the kit's Kubernetes binaries, with the same files, dependencies and scripts as
//! upstream's.

use crate::kit;
use crate::lab::machine;
use anyhow::{Context, Result};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// Upstream's Debian revision for the first build of a version.
const REVISION: &str = "1.1";
const PROGRAMS: [&str; 3] = ["kubeadm", "kubelet", "kubectl"];

const UNIT: &str = "\
[Unit]
Description=The kubelet, as its package has it
Wants=network-online.target
After=network-online.target
[Service]
ExecStart=/usr/bin/kubelet
Restart=always
StartLimitInterval=0
RestartSec=10
[Install]
WantedBy=multi-user.target
";

/// Part of the kubeadm package. Without it the kubelet has no configuration.
const DROP_IN: &str = r#"[Service]
Environment="KUBELET_KUBECONFIG_ARGS=--bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf --kubeconfig=/etc/kubernetes/kubelet.conf"
Environment="KUBELET_CONFIG_ARGS=--config=/var/lib/kubelet/config.yaml"
EnvironmentFile=-/var/lib/kubelet/kubeadm-flags.env
EnvironmentFile=-/etc/default/kubelet
ExecStart=
ExecStart=/usr/bin/kubelet $KUBELET_KUBECONFIG_ARGS $KUBELET_CONFIG_ARGS $KUBELET_KUBEADM_ARGS $KUBELET_EXTRA_ARGS
"#;

/// The kubelet is enabled, but not started.
const POSTINST: &str = "\
#!/bin/sh
if [ \"$1\" = configure ]; then systemctl preset kubelet.service || :; fi
";

pub struct Debs {
    pub folder: TempDir,
    /// Of kubeadm, kubelet and kubectl, such as `1.33.13-1.1`.
    pub version: String,
    /// Such as `1.33`.
    pub minor: String,
}

/// Like [`released`], with empty packages of a later patch release, so that installing the latest fails the test.
pub fn build(folder: &Path) -> Result<Debs> {
    let debs = released(folder)?;
    let later = format!("{}.999-{REVISION}", debs.minor);
    for name in PROGRAMS {
        Package::new(name)?.build(&later, "", debs.folder.path())?;
    }
    Ok(debs)
}

/// The packages of the folder's Kubernetes, and those that they depend on.
pub fn released(folder: &Path) -> Result<Debs> {
    let version = kit::version(folder)?;
    let version = version.trim_start_matches('v');
    let (minor, _) = version
        .rsplit_once('.')
        .context("the version has no patch number")?;
    let debs = Debs {
        folder: tempfile::tempdir()?,
        version: format!("{version}-{REVISION}"),
        minor: minor.to_owned(),
    };
    let out = debs.folder.path();
    for name in PROGRAMS {
        let package = Package::new(name)?;
        let program = format!("usr/bin/{name}");
        package.copy(&folder.join("bin").join(name), &program)?;
        let depends = match name {
            "kubeadm" => kubeadm(&package)?,
            "kubelet" => kubelet(&package)?,
            _ => "",
        };
        package.build(&debs.version, depends, out)?;
    }
    let others = format!("{minor}.0-{REVISION}");
    cri_tools(&others, out)?;
    kubernetes_cni(folder, &others, out)?;
    Ok(debs)
}

/// Adds kubeadm's files, and returns its dependencies.
fn kubeadm(package: &Package) -> Result<&'static str> {
    let drop_in = "usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf";
    package.write(drop_in, DROP_IN, 0o644)?;
    Ok("cri-tools (>= 1.30.0)")
}

fn kubelet(package: &Package) -> Result<&'static str> {
    package.write("usr/lib/systemd/system/kubelet.service", UNIT, 0o644)?;
    // These files keep otherwise empty directories.
    package.write("var/lib/kubelet/.kubelet-keep", "", 0o644)?;
    package.write("etc/kubernetes/manifests/.kubelet-keep", "", 0o644)?;
    package.write("etc/default/kubelet", "KUBELET_EXTRA_ARGS=\n", 0o644)?;
    package.write("DEBIAN/conffiles", "/etc/default/kubelet\n", 0o644)?;
    package.write("DEBIAN/postinst", POSTINST, 0o755)?;
    Ok("iptables (>= 1.4.21), kubernetes-cni (>= 1.2.0), mount, util-linux")
}

/// A stub, because the kit has no crictl and nothing calls it.
fn cri_tools(version: &str, out: &Path) -> Result<()> {
    let package = Package::new("cri-tools")?;
    package.write("usr/bin/crictl", "#!/bin/sh\nexit 1\n", 0o755)?;
    package.build(version, "", out)
}

/// Packages Debian's CNI plugins at upstream's path.
fn kubernetes_cni(folder: &Path, version: &str, out: &Path) -> Result<()> {
    const DEBIANS: &str = "containernetworking-plugins_";
    let mut debs = machine::files(&folder.join("debs"))?.into_iter();
    let is_it = |path: &PathBuf| path.to_string_lossy().contains(DEBIANS);
    let deb = debs.find(is_it).context("no CNI plugins in debs")?;
    let unpacked = tempfile::tempdir()?;
    machine::run("dpkg-deb", [Path::new("--extract"), &deb, unpacked.path()])?;
    let package = Package::new("kubernetes-cni")?;
    for plugin in fs::read_dir(unpacked.path().join("usr/lib/cni"))? {
        let plugin = plugin?;
        let name = plugin.file_name();
        let target = format!("opt/cni/bin/{}", name.to_string_lossy());
        package.copy(&plugin.path(), &target)?;
    }
    package.write("etc/cni/net.d/.kubernetes-cni-keep", "", 0o644)?;
    package.build(version, "", out)
}

/// A package's files, as they will be on a host.
struct Package {
    name: &'static str,
    folder: TempDir,
}

impl Package {
    fn new(name: &'static str) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        Ok(Package { name, folder })
    }

    /// A subdirectory, because the temporary directory's mode 0700 must not become that of a host's root.
    fn root(&self) -> PathBuf {
        self.folder.path().join("root")
    }

    fn prepare_path(&self, path: &str) -> Result<PathBuf> {
        let file = self.root().join(path);
        fs::create_dir_all(file.parent().context("no folder")?)?;
        Ok(file)
    }

    fn write(&self, path: &str, text: &str, mode: u32) -> Result<()> {
        let file = self.prepare_path(path)?;
        fs::write(&file, text)?;
        Ok(fs::set_permissions(&file, Permissions::from_mode(mode))?)
    }

    fn copy(&self, program: &Path, path: &str) -> Result<()> {
        let file = self.prepare_path(path)?;
        fs::copy(program, &file).with_context(|| format!("cannot copy {}", program.display()))?;
        Ok(fs::set_permissions(&file, Permissions::from_mode(0o755))?)
    }

    fn build(&self, version: &str, depends: &str, out: &Path) -> Result<()> {
        let name = self.name;
        let depends = match depends {
            "" => String::new(),
            _ => format!("Depends: {depends}\n"),
        };
        let control = format!(
            "Package: {name}\nVersion: {version}\nArchitecture: amd64\nMaintainer: quorate lab <lab@localhost>\n{depends}Description: {name}\n"
        );
        self.write("DEBIAN/control", &control, 0o644)?;
        let mut build = Command::new("dpkg-deb");
        // Minimal compression, because the package never leaves this machine.
        build.args(["--root-owner-group", "-Zgzip", "-z1", "--build"]);
        let file = out.join(format!("{name}_{version}.deb"));
        machine::finish(build.arg(self.root()).arg(file), &[]).map(drop)
    }
}
