//! Kubernetes for the lab, as an air-gapped site would hold it: programs, images, packages and a pod network.
//!
//! The programs are conda-forge's and Debian's builds. They are packed as images under the names that kubeadm expects, so the lab needs
//! no container registry. Like upstream's, the images of the control plane have no shell.

pub(crate) mod conda;
pub mod containerd;
pub mod etcd;
pub mod image;
pub mod notes;
pub mod opentofu;
pub mod programs;
pub mod traefik;

use crate::lab::apt::{self, Debian};
use crate::lab::{cache, machine};
use anyhow::{Context, Result, ensure};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The Kubernetes of most tests.
pub const VERSION: &str = "1.33.4";
/// The minor version before [`VERSION`], from which the upgrade tests start.
pub const PREVIOUS: &str = "1.32.3";
/// An earlier patch release of [`PREVIOUS`].
pub const PREVIOUS_PATCH: &str = "1.32.2";
/// The minor version after [`VERSION`]. No package has a later one.
pub const NEWEST: &str = "1.34.3";
/// The oldest minor version that quorate supports.
pub const OLDEST: &str = "1.31.4";
const GIVEN: &str = "QUORATE_KUBERNETES";
const GIVEN_NEXT: &str = "QUORATE_KUBERNETES_NEXT";
const COREDNS: &str = "coredns=1.8.4";
/// What a node needs from Debian.
pub const NODE_PACKAGES: [&str; 6] = [
    "containerd",
    "containernetworking-plugins",
    "conntrack",
    "ethtool",
    "iptables",
    "socat",
];
pub const POD_NETWORK: &str = include_str!("kit/cni.yaml");
const PAUSE: &str = include_str!("kit/pause.c");
/// CoreDNS 1.8 does not know the `disable` lines of kubeadm's Corefile, so it is started without them.
const START_COREDNS: &str =
    r#"grep -v ' disable ' "$2" >/dev/shm/Corefile; exec coredns -conf /dev/shm/Corefile"#;
/// Raise this when the code below packs something else, so that cached folders are made again.
const REVISION: &str = "3";

/// An image with a shell, `httpd`, `wget` and `nslookup`, for the pod network and for test workloads.
pub const BUSYBOX: &str = "lab.example/busybox:1";

/// The folder that `QUORATE_KUBERNETES` names, if it is set.
fn given() -> Result<Option<PathBuf>> {
    named_by(GIVEN)
}

fn named_by(variable: &str) -> Result<Option<PathBuf>> {
    let Some(folder) = std::env::var_os(variable).map(PathBuf::from) else {
        return Ok(None);
    };
    for part in ["bin/kubeadm", "images", "debs", "manifests/cni.yaml"] {
        ensure!(
            folder.join(part).exists(),
            "{variable}={} has no {part}. The folder needs bin/{{kubeadm,kubelet,kubectl}}, images/*.tar, debs/*.deb \
             and manifests/cni.yaml; unset the variable to use the lab's own Kubernetes",
            folder.display()
        );
    }
    Ok(Some(folder))
}

/// The given folder, or else the lab's own, which is packed on first use.
pub fn folder() -> Result<PathBuf> {
    given()?.map_or_else(|| release(VERSION), Ok)
}

/// The folder with which a cluster is formed before it is upgraded to [`next`].
pub fn before_upgrade() -> Result<PathBuf> {
    if given()?.is_some() || named_by(GIVEN_NEXT)?.is_some() {
        return folder();
    }
    release(PREVIOUS)
}

/// The target of an upgrade: the folder that `QUORATE_KUBERNETES_NEXT` names, or else the lab's own.
pub fn next() -> Result<PathBuf> {
    match (given()?, named_by(GIVEN_NEXT)?) {
        (None, None) => release(VERSION),
        (_, next) => {
            next.with_context(|| format!("{GIVEN} is set, so an upgrade needs {GIVEN_NEXT} too"))
        }
    }
}

/// The lab's own folder for a version that conda-forge has, such as `1.33.4`. It is packed on first use.
pub fn release(version: &str) -> Result<PathBuf> {
    let [server, node, client] =
        ["server", "node", "client"].map(|it| format!("kubernetes-{it}={version}"));
    let programs = [server.as_str(), node.as_str(), client.as_str(), COREDNS];
    let texts = [
        REVISION,
        POD_NETWORK,
        PAUSE,
        START_COREDNS,
        etcd::WITH_LATER_FLAGS,
    ];
    // Clusters of the earliest releases were formed with Debian's containerd.
    let debs = match [OLDEST, PREVIOUS_PATCH].contains(&version) {
        true => apt::with_dependencies(Debian::Bookworm, &NODE_PACKAGES)?,
        false => containerd::with_packages(&[])?,
    };
    let name = debs.to_string_lossy();
    let key = [&texts[..], &programs, &[name.as_ref()]].concat();
    cache::folder("kubernetes", &key, |out| pack(out, &programs, &debs))
}

/// A folder with the image [`BUSYBOX`].
pub fn busybox_image() -> Result<PathBuf> {
    cache::folder("busybox-image", &[REVISION, BUSYBOX], |out| {
        image::pack(BUSYBOX, &[&busybox()?], &["sh"], &out.join("busybox.tar"))
    })
}

/// A folder with the packages that a hardened host lacks for `nft`.
pub fn nftables() -> Result<PathBuf> {
    apt::alone(&[Debian::Bookworm], &["nftables", "libnftables1"])
}

pub fn crane() -> Result<PathBuf> {
    program("crane", "crane=0.21")
}

/// The helm binary.
pub fn helm(version: &str) -> Result<PathBuf> {
    program("helm", &format!("kubernetes-helm={version}"))
}

/// SeaweedFS, which serves S3.
pub fn weed() -> Result<PathBuf> {
    program("weed", "seaweedfs=4.18")
}

/// The backup program with which the benchmark compares.
pub fn restic() -> Result<PathBuf> {
    program("restic", "restic=0.18.1")
}

pub fn cargo_deny() -> Result<PathBuf> {
    program("cargo-deny", "cargo-deny=0.19.0")
}

/// A program from a package of conda-forge.
fn program(name: &str, package: &str) -> Result<PathBuf> {
    let install = |out: &Path| conda::install(&out.join("env"), &[package]);
    Ok(cache::folder(name, &[package], install)?
        .join("env/bin")
        .join(name))
}

/// The name of a component's image (`etcd`, `pause`, `kube-apiserver`), as the folder's kubeadm expects it.
pub fn image_name(folder: &Path, component: &str) -> Result<String> {
    let version = version(folder)?;
    let list = ["config", "images", "list", "--kubernetes-version", &version];
    let names = kubeadm(folder, &list)?;
    let name = names
        .lines()
        .find(|it| it.contains(&format!("/{component}:")));
    Ok(name
        .with_context(|| format!("kubeadm lists no image of {component}"))?
        .to_owned())
}

/// The folder's Kubernetes version, such as `v1.33.4`.
pub fn version(folder: &Path) -> Result<String> {
    Ok(kubeadm(folder, &["version", "-o", "short"])?
        .trim()
        .to_owned())
}

fn kubeadm(folder: &Path, arguments: &[&str]) -> Result<String> {
    machine::finish(
        Command::new(folder.join("bin/kubeadm")).args(arguments),
        &[],
    )
}

fn pack(out: &Path, packages: &[&str], debs: &Path) -> Result<()> {
    for part in ["bin", "images", "debs", "manifests"] {
        fs::create_dir(out.join(part))?;
    }
    let work = tempfile::tempdir_in(out)?;
    let prefix = work.path().join("conda");
    conda::install(&prefix, packages)?;
    let programs = prefix.join("bin");
    for program in ["kubeadm", "kubelet", "kubectl"] {
        fs::copy(programs.join(program), out.join("bin").join(program))?;
    }
    pack_images(out, &programs, work.path())?;
    for deb in fs::read_dir(debs)? {
        let deb = deb?;
        fs::hard_link(deb.path(), out.join("debs").join(deb.file_name()))?;
    }
    Ok(fs::write(out.join("manifests/cni.yaml"), POD_NETWORK)?)
}

fn pack_images(out: &Path, conda: &Path, work: &Path) -> Result<()> {
    let pack = |component: &str, below: &[&Path], programs: &[PathBuf], entrypoint: &[&str]| {
        let top = work.join(component);
        let bin = top.join("usr/local/bin");
        fs::create_dir_all(&bin)?;
        for program in programs {
            let name = program.file_name().context("a program without a name")?;
            fs::copy(program, bin.join(name)).with_context(|| format!("{}", program.display()))?;
        }
        let archive = out.join(format!("images/{component}.tar"));
        let layers = [below, &[&top]].concat();
        image::pack(&image_name(out, component)?, &layers, entrypoint, &archive)
    };
    let libc = libc()?;
    let iptables = iptables()?;
    let busybox = busybox()?;
    for name in [
        "kube-apiserver",
        "kube-controller-manager",
        "kube-scheduler",
    ] {
        pack(name, &[&libc], &[conda.join(name)], &[name])?;
    }
    let proxy = [conda.join("kube-proxy")];
    pack("kube-proxy", &[&libc, &iptables], &proxy, &["kube-proxy"])?;
    let start = ["sh", "-c", START_COREDNS, "coredns"];
    pack(
        "coredns",
        &[&libc, &busybox],
        &[conda.join("coredns")],
        &start,
    )?;

    let etcd = etcd::image(&image_name(out, "etcd")?)?;
    fs::hard_link(etcd.join(etcd::ARCHIVE), out.join("images/etcd.tar"))?;

    let pause = work.join("pause-program/pause");
    fs::create_dir(work.join("pause-program"))?;
    let mut compile = Command::new("gcc");
    compile.args(["-Os", "-static", "-x", "c", "-", "-o"]);
    machine::finish(compile.arg(&pause), PAUSE.as_bytes())?;
    pack("pause", &[], &[pause], &["/usr/local/bin/pause"])
}

fn libc() -> Result<PathBuf> {
    layer(&["libc6"], |root| {
        fs::create_dir(root.join("tmp"))?;
        Ok(fs::remove_dir_all(
            root.join("usr/lib/x86_64-linux-gnu/gconv"),
        )?)
    })
}

fn iptables() -> Result<PathBuf> {
    layer(
        &["iptables", "libxtables12", "libmnl0", "libnftnl11"],
        |root| {
            // The package's install script would make these links.
            for family in ["iptables", "ip6tables"] {
                for tool in ["", "-save", "-restore"] {
                    symlink(
                        "xtables-nft-multi",
                        root.join(format!("usr/sbin/{family}{tool}")),
                    )?;
                }
            }
            Ok(fs::create_dir(root.join("run"))?)
        },
    )
}

/// The files of the image [`BUSYBOX`].
pub fn busybox() -> Result<PathBuf> {
    layer(&["busybox-static"], |root| {
        let list = machine::finish(Command::new(root.join("bin/busybox")).arg("--list"), &[])?;
        for applet in list.lines().filter(|it| *it != "busybox") {
            symlink("busybox", root.join("bin").join(applet))?;
        }
        Ok(())
    })
}

/// The files of some Debian 12 packages, without their documentation.
fn layer(packages: &[&str], finish: impl FnOnce(&Path) -> Result<()>) -> Result<PathBuf> {
    cache::folder("layer", &[&[REVISION], packages].concat(), |root| {
        unpack(&apt::alone(&[Debian::Bookworm], packages)?, root)?;
        fs::remove_dir_all(root.join("usr/share"))?;
        finish(root)
    })
}

fn unpack(debs: &Path, root: &Path) -> Result<()> {
    for deb in fs::read_dir(debs)? {
        let mut extract = Command::new("dpkg-deb");
        machine::finish(extract.arg("--extract").arg(deb?.path()).arg(root), &[])?;
    }
    Ok(())
}
