//! The disk that every virtual machine starts from: a container's packages, and what Debian's cloud images add to them.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use super::apt::Debian;
use super::{base, cache, machine};

pub(super) const DISK: &str = "disk";
pub(super) const KERNEL: &str = "vmlinuz";
pub(super) const INITRD: &str = "initrd.img";
/// The SSH key of root.
pub(super) const KEY: &str = "key";

const PACKAGES: &[&str] = &[
    "linux-image-cloud-amd64",
    "udev",
    "e2fsprogs",
    "apparmor",
    "cloud-init",
    // cloud-init needs it through a virtual package, which debootstrap does not resolve.
    "python3-cffi-backend",
    "netplan.io",
    "systemd-resolved",
    "openssh-server",
];

const FSTAB: &str = "/dev/vda / ext4 defaults 0 1\n/dev/vdb none swap sw 0 0\n";

/// With NoCloud as its only data source, cloud-init asks no metadata service. The image's SSH keys stay, because generating new ones
/// is slow under emulation.
const CLOUD_INIT: &str = "\
datasource_list: [NoCloud]
manage_etc_hosts: true
locale: false
disable_root: false
ssh_deletekeys: false
ssh_genkeytypes: []
apt: {preserve_sources_list: true}
";

/// The folder with the image's files, from the cache if possible.
pub(super) fn prepare(release: Debian) -> Result<PathBuf> {
    let key = [&base::key(release)[..], PACKAGES, &[FSTAB, CLOUD_INIT]].concat();
    cache::folder("cloud-image", &key, |out| {
        let root = out.join("root");
        base::install(release, &root, PACKAGES)?;
        let mut keygen = Command::new("ssh-keygen");
        keygen.args(["-q", "-t", "ed25519", "-N", "", "-f"]);
        machine::finish(keygen.arg(out.join(KEY)), &[])?;
        configure(&root, &out.join(KEY).with_extension("pub"))?;
        for file in [KERNEL, INITRD] {
            fs::copy(root.join(file), out.join(file))?;
        }
        // The file is sparse.
        let mut mkfs = Command::new("mkfs.ext4");
        mkfs.args(["-q", "-d", "root", DISK, "20G"]);
        machine::finish(mkfs.current_dir(out), &[])?;
        Ok(fs::remove_dir_all(root)?)
    })
}

fn configure(root: &Path, public_key: &Path) -> Result<()> {
    let etc = root.join("etc");
    fs::write(etc.join("fstab"), FSTAB)?;
    fs::write(etc.join("cloud/cloud.cfg.d/99-lab.cfg"), CLOUD_INIT)?;
    // systemd fills an empty file at boot. Without the file, it would also enable every unit that is installed.
    fs::write(etc.join("machine-id"), "")?;
    // cloud-init runs the user data once the network is up.
    fs::remove_file(etc.join("systemd/system/systemd-networkd-wait-online.service"))?;
    let stub = "../run/systemd/resolve/stub-resolv.conf";
    symlink(stub, etc.join("resolv.conf"))?;
    fs::create_dir_all(root.join("root/.ssh"))?;
    fs::copy(public_key, root.join("root/.ssh/authorized_keys"))?;
    Ok(())
}
