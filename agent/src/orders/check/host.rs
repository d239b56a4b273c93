//! Checks the host: clock, disks, and the settings made during installation.

use crate::context::Context;
use crate::findings::{fatal, is_ignored, ok, warning};
use crate::host::files;
use crate::host::kernel::{MODULES, SYSCTLS};
use crate::host::tool::Tool;
use crate::keepalived;
use crate::kubeadm::user_settings::Documents;
use crate::net::interfaces;
use crate::orders::install::{images, prepare_host};
use crate::orders::preflight::disk::{self, DiskPurpose};
use crate::orders::preflight::{machine, tools};
use crate::paths::Paths;
use crate::state::markers;
use quorate_proto::v1::{CheckName, ClusterConfig, Code, Finding, NodeConfig, Problem, RepairKind};
use std::net::IpAddr;
use std::time::Duration;

/// Leaves time for D-Bus to start systemd-timedated.
const TIMEDATECTL_TIMEOUT: Duration = Duration::from_secs(10);

pub async fn clock() -> Finding {
    let output = Tool::new("timedatectl")
        .args(["show", "--property", "NTPSynchronized", "--value"])
        .timeout(TIMEDATECTL_TIMEOUT)
        .ok()
        .await;
    evaluate_clock(output.map(|output| output.stdout.trim().to_owned()))
}

fn evaluate_clock(answer: Result<String, Problem>) -> Finding {
    const NAME: CheckName = CheckName::ClockSync;
    let next = "on the node, install chrony or systemd-timesyncd and point it to a time server that it can reach";
    match answer.as_deref() {
        Ok("yes") => ok(NAME, "the clock is synchronized"),
        Ok(_) => Problem::new(Code::ClockUnsynchronized, "the clock is not synchronized")
            .because("no time service is running, or it cannot reach a time server")
            .next(next)
            .warning(NAME),
        Err(problem) => Problem::new(
            Code::ClockUnknown,
            "timedatectl cannot report whether the clock is synchronized",
        )
        .because(problem.what.clone())
        .next(next)
        .warning(NAME),
    }
}

/// Certificates, etcd's members and the Node object all name the address, so the node cannot follow a change by itself.
pub fn address(node: &NodeConfig) -> Option<Finding> {
    const NAME: CheckName = CheckName::NodeAddress;
    let NodeConfig { name, address, .. } = node;
    let wanted: IpAddr = address.parse().ok()?;
    if interfaces::all()
        .ok()?
        .iter()
        .any(|it| it.1 == Some(wanted))
    {
        return Some(ok(NAME, address));
    }
    let own = interfaces::addresses();
    let new = interfaces::on_segment(&own, wanted)
        .map_or("NEW".to_owned(), |it| it.network.addr().to_string());
    let if_alone = match node.member {
        true => {
            format!("\nif it is the only control plane: quorate cluster recover --address {new}")
        }
        false => String::new(),
    };
    let problem = Problem::new(Code::AddressLost, format!("{name} no longer has {address}"))
        .at(name)
        .because("DHCP gave the machine another address, or its network configuration was changed")
        .next(format!("give it {address} back, or join it again with its new address: quorate node replace {name} --address {new}{if_alone}"));
    Some(fatal(NAME, problem))
}

/// Reports a load balancer with a virtual IP that an earlier release has set up without nft, or that had no source for it.
pub fn nft(paths: &Paths) -> Option<Finding> {
    keepalived::address(paths).filter(|_| !tools::is_installed(paths, "nft"))?;
    let problem = Problem::new(Code::ToolMissing, "nft is not installed on this node")
        .because("without it, connections fail when the virtual IP is handed over")
        .next("add nftables to install.packages in the cluster file, and apply it");
    Some(warning(CheckName::FileExisting.of("nft"), problem))
}

/// Measures the write latency of etcd's disk, and the free space for images or, without containerd, for etcd's data.
pub async fn disks(
    context: &Context,
    documents: &Documents,
    etcd: bool,
    containers: bool,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    let data = files::nearest_existing(context.paths.at(documents.etcd_data()));
    if etcd {
        findings.push(disk::check_latency(data.clone()).await);
    }
    findings.push(match containers {
        true => disk::check_image_space(&context.paths),
        false => disk::check_space(data, DiskPurpose::Etcd),
    });
    findings
}

/// Checks the kubelet's host settings for drift since the installation.
pub async fn installed(
    context: &Context,
    cluster: &ClusterConfig,
    documents: &Documents,
) -> Vec<Finding> {
    let mut findings = vec![machine::check_swap(&context.paths, documents, true)];
    findings.extend(kernel(&context.paths, cluster));
    findings.extend(imported_images(&context.paths).await);
    findings
}

/// Returns a finding for each module or sysctl that has drifted, under the name of its preflight check.
fn kernel(paths: &Paths, cluster: &ClusterConfig) -> Vec<Finding> {
    let mut findings = Vec::new();
    for module in MODULES {
        if !module.is_active(paths)
            && !is_ignored(&cluster.ignore_preflight_errors, module.check_name())
        {
            let what = format!("the kernel module {} is not loaded", module.name());
            findings.push(Problem::new(Code::KernelModule, what).fatal(module.check_name()));
        }
    }
    for (key, wanted) in SYSCTLS {
        let path = format!("/proc/sys/{key}");
        // A key that does not exist belongs to a protocol that is off, or to a missing module.
        let value = std::fs::read_to_string(paths.at(&path));
        let Some(value) = value.ok().filter(|value| value.trim() != wanted) else {
            continue;
        };
        let what = format!(
            "{} is {}, and pods need {wanted}",
            key.replace('/', "."),
            value.trim()
        );
        let problem = Problem::new(Code::SysctlDrift, what)
            .at(&path)
            .because("something changed it after the kubelet started, such as `sysctl -p` with another value in /etc/sysctl.conf");
        let name = CheckName::FileContent.of(&path);
        let unused = key.contains('6') && !cluster.pod_subnet.contains(':');
        findings.push(problem.fatal_if(!unused && !key.contains("bridge"), name));
    }
    findings.extend(
        prepare_host::lost_at_reboot(paths).map(|it| warning(CheckName::KernelSettings, it)),
    );
    findings = findings
        .into_iter()
        .map(|it| it.with_repair(RepairKind::PrepareHost))
        .collect();
    if findings.is_empty() {
        findings.push(ok(
            CheckName::KernelSettings,
            "modules and sysctls are as installed",
        ));
    }
    findings
}

/// If images are missing, changes the images marker so that the coordinator has them imported again.
async fn imported_images(paths: &Paths) -> Option<Finding> {
    const NAME: CheckName = CheckName::Images;
    let lost = images::missing_tags(paths).await?;
    if lost.is_empty() {
        return Some(ok(NAME, "containerd has every image from the artifacts"));
    }
    if let Err(problem) = markers::update(paths, |markers| {
        markers.images = images::keeper::INCOMPLETE.to_owned()
    }) {
        return Some(warning(NAME, problem));
    }
    let what = format!(
        "images from the artifacts are missing or changed: {}",
        lost.join(", ")
    );
    let problem = Problem::new(Code::ImagesLost, what)
        .because(
            "the kubelet deleted them to free disk space, they were removed or replaced by hand, or a pushed image is damaged or too large for the disk",
        )
        .next("they are imported again in the background; if this warning stays, apply the cluster file to see why");
    Some(warning(NAME, problem))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::testing::write_at;
    use crate::testing::temp_root::temp_paths;
    use quorate_proto::v1::Severity::{Fatal, Ok as Good, Warning};

    #[test]
    fn only_a_yes_is_synchronized() {
        for (answer, expected) in [
            (Ok("yes"), Good),
            (Ok("no"), Warning),
            (Ok(""), Warning),
            (Err(Problem::new(Code::ToolMissing, "x")), Warning),
        ] {
            let finding = evaluate_clock(answer.clone().map(str::to_owned));
            assert_eq!(finding.severity(), expected, "{answer:?}");
        }
    }

    #[test]
    fn drift_in_modules_and_sysctls_is_found() {
        let (_root, paths) = temp_paths();
        let write = |path: &str, text: &str| write_at(&paths, path, text);
        let found = |ignored: &[&str]| {
            let cluster = ClusterConfig {
                ignore_preflight_errors: ignored.iter().map(|it| (*it).to_owned()).collect(),
                ..ClusterConfig::default()
            };
            let findings = kernel(&paths, &cluster).into_iter();
            Vec::from_iter(findings.map(|it| (it.severity(), it.problem.expect("problem").what)))
        };
        write("/proc/filesystems", "nodev\toverlay\n");
        write("/proc/sys/net/ipv4/ip_forward", "1\n");
        assert_eq!(found(&["all"])[0].0, Warning, "a reboot would undo it");
        write("/etc/sysctl.conf", "net.ipv4.ip_forward=1\n");
        assert_eq!(found(&["all"])[0].0, Good);
        assert_eq!(
            found(&[]),
            [(Fatal, "the kernel module br_netfilter is not loaded".into())]
        );
        write("/proc/sys/net/bridge/bridge-nf-call-iptables", "1\n");
        assert_eq!(found(&[])[0].0, Good);
        write("/proc/sys/net/ipv4/ip_forward", "0\n");
        write("/proc/sys/net/ipv6/conf/all/forwarding", "0\n");
        let expected = [
            (Fatal, "net.ipv4.ip_forward is 0, and pods need 1".into()),
            (
                Warning,
                "net.ipv6.conf.all.forwarding is 0, and pods need 1".into(),
            ),
        ];
        assert_eq!(found(&[]), expected);
    }
}
