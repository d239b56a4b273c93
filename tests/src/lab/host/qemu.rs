//! Hosts that are virtual machines: their disks, the command line that boots them, and the SSH client that enters them.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::Host;
use crate::lab::cloud_image;
use crate::lab::layout::Layout;
use crate::lab::machine;
use crate::lab::network;
use crate::lab::processes::QEMU;

const SWAP_BYTES: u64 = 256 << 20;
/// Emulation needs nothing of the machine, whereas KVM is missing or broken on many that are virtual themselves. Westmere is
/// the first model with AES instructions, without which TLS takes much of the time.
const HARDWARE: &str = "-accel tcg,tb-size=1024 -cpu Westmere -smp 2 -m 3072 -nodefaults -display none -serial stdio \
                        -device virtio-rng-pci";
const KERNEL_ARGUMENTS: &str = "root=/dev/vda rw console=ttyS0 mitigations=off";
/// The host's key is not verified, because only the lab's hosts are on its network.
const SSH: &str = "ssh -F /dev/null -o BatchMode=yes -o LogLevel=ERROR -o ConnectTimeout=30 -o ServerAliveInterval=30 \
                   -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null";

/// Whether the host is a virtual machine. Its files tell, so that other processes know it too.
pub(in crate::lab) fn is_virtual(host: &Host) -> bool {
    image(host).is_symlink()
}

/// A link to the cached image.
fn image(host: &Host) -> PathBuf {
    host.dir().join("image")
}

/// Creates a root disk over the image, a swap disk, and the seed of cloud-init's NoCloud data source.
pub(in crate::lab) fn make_disks(host: &Host, cached: &Path, user_data: &str) -> Result<()> {
    let disks = host.disk();
    let seed = host.dir().join("seed");
    fs::create_dir_all(&disks)?;
    fs::create_dir(&seed)?;
    symlink(cached, image(host))?;
    let mac = network::mac_of(host.ip());
    let ip = host.ip();
    let gateway = network::GATEWAY;
    let meta_data = format!("instance-id: {host}\nlocal-hostname: {host}\n");
    let netplan = format!(
        r#"version: 2
ethernets:
  lab:
    match: {{macaddress: "{mac}"}}
    addresses: [{ip}/24, "{}/64"]
    routes: [{{to: 0.0.0.0/0, via: {gateway}}}]
    nameservers: {{addresses: [{gateway}]}}
"#,
        host.ip6()
    );
    fs::write(seed.join("meta-data"), meta_data)?;
    fs::write(seed.join("network-config"), netplan)?;
    fs::write(seed.join("user-data"), user_data)?;
    File::create(disks.join("swap"))?.set_len(SWAP_BYTES)?;
    let backing = format!("../image/{}", cloud_image::DISK);
    for line in [
        &format!("qemu-img create -f qcow2 -F raw -b {backing} root"),
        "mkswap swap",
        "genisoimage -volid cidata -joliet -rock -output seed ../seed",
    ] {
        let (program, arguments) = line.split_once(' ').context("no arguments")?;
        let mut command = Command::new(program);
        machine::finish(command.args(arguments.split(' ')).current_dir(&disks), &[])?;
    }
    Ok(())
}

/// Adds program and arguments to a command that enters the host's cgroups.
pub(super) fn complete(command: &mut Command, host: &Host) -> Result<()> {
    let image = image(host);
    let disks = host.disk();
    command.args(network::enter_switch(host.layout()));
    if !Layout::keep() {
        // Unlike a container, an abandoned virtual machine would keep a core busy until the next test sweeps the lab.
        command.args(["setpriv", "--pdeathsig", "KILL"]);
    }
    command.arg(QEMU).args(HARDWARE.split_whitespace());
    let uuid = format!("00000000-0000-4000-8000-{:012x}", host.ip().to_bits());
    command.args(["-uuid", &uuid, "-append", KERNEL_ARGUMENTS]);
    command.arg("-kernel").arg(image.join(cloud_image::KERNEL));
    command.arg("-initrd").arg(image.join(cloud_image::INITRD));
    for (name, format) in [("root", "qcow2"), ("swap", "raw"), ("seed", "raw")] {
        let file = disks.join(name);
        let file = file.to_str().context("the lab folder is not UTF-8")?;
        let drive = format!("file={file},format={format},if=virtio,cache=unsafe");
        command.args(["-drive", &drive]);
    }
    let cable = network::cable(host.name());
    let mac = network::mac_of(host.ip());
    let tap = format!("tap,id=lab,ifname={cable},script=no,downscript=no");
    let card = format!("virtio-net-pci,netdev=lab,mac={mac}");
    command.args(["-netdev", &tap, "-device", &card]);
    command.process_group(0);
    Ok(())
}

/// A command that runs inside the virtual machine. Unlike in a container, it needs the host's network to work.
pub(super) fn ssh<S: AsRef<OsStr>>(host: &Host, args: impl IntoIterator<Item = S>) -> Command {
    let [program, in_switch @ ..] = network::enter_switch(host.layout());
    let mut command = Command::new(program);
    command.args(in_switch).args(SSH.split_whitespace());
    command.arg("-i").arg(image(host).join(cloud_image::KEY));
    command.arg(format!("root@{}", host.ip()));
    command.args(args.into_iter().map(|it| quoted(it.as_ref())));
    command
}

/// sshd passes the words to a shell.
fn quoted(word: &OsStr) -> String {
    format!("'{}'", word.to_string_lossy().replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_pass_through_a_shell_unchanged() {
        for word in ["", "a  b", "it's", "$HOME `id` \\ \"*\"\n"] {
            let line = format!("printf '[%s]' {}", quoted(word.as_ref()));
            let printed = machine::run("sh", ["-c", &line]).unwrap();
            assert_eq!(printed, format!("[{word}]"));
        }
    }
}
