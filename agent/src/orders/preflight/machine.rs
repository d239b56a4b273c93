//! Checks the agent's user, CPUs, memory, swap and operating system.

use super::role::Role;
use crate::context::Context;
use crate::findings::{ok, warning};
use crate::host::{files, swap, variables};
use crate::kubeadm::user_settings::Documents;
use crate::paths::Paths;
use quorate_proto::v1::{CheckName, Code, Finding, Problem, RepairKind};

/// kubeadm's minimum for a control plane.
const MIN_CPUS: usize = 2;
const MIN_MEMORY_MB: u64 = 1700;

pub fn check(context: &Context, role: Role, documents: &Documents) -> Vec<Finding> {
    let read = |path: &str| files::text_or_empty(&context.paths.at(path));
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    let mut findings = vec![
        evaluate_user(nix::unistd::geteuid().is_root()),
        evaluate_os(&read("/etc/os-release")),
    ];
    if role.control_plane() {
        findings.push(evaluate_cpus(cpus));
        findings.push(evaluate_memory(memory_mb(&read("/proc/meminfo"))));
    }
    if role.runs_containers() {
        findings.push(check_swap(&context.paths, documents, role.installed));
    }
    findings
}

fn evaluate_user(root: bool) -> Finding {
    const NAME: CheckName = CheckName::IsPrivilegedUser;
    if root {
        return ok(NAME, "runs as root");
    }
    Problem::new(Code::NotRoot, "the agent does not run as root")
        .because("its unit was changed")
        .next("remove User= from overrides of quorate-agent.service")
        .fatal(NAME)
}

fn evaluate_cpus(cpus: usize) -> Finding {
    const NAME: CheckName = CheckName::NumCPU;
    if cpus >= MIN_CPUS {
        return ok(NAME, format!("{cpus} CPUs"));
    }
    Problem::new(
        Code::FewCpus,
        format!("this node has {cpus} CPU, but a control plane needs {MIN_CPUS}"),
    )
    .next("give the machine more CPUs, or add NumCPU to ignorePreflightErrors")
    .fatal(NAME)
}

fn memory_mb(meminfo: &str) -> Option<u64> {
    let line = meminfo
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = line.split_whitespace().next()?.parse().ok()?;
    Some(kib / 1024)
}

fn evaluate_memory(megabytes: Option<u64>) -> Finding {
    const NAME: CheckName = CheckName::Mem;
    match megabytes {
        None => Problem::new(Code::MemoryUnknown, "cannot read the amount of memory")
            .at("/proc/meminfo")
            .warning(NAME),
        Some(size) if size >= MIN_MEMORY_MB => ok(NAME, format!("{size} MB of memory")),
        Some(size) => Problem::new(
            Code::LittleMemory,
            format!(
                "this node has {size} MB of memory, but a control plane needs {MIN_MEMORY_MB} MB"
            ),
        )
        .next("give the machine more memory, or add Mem to ignorePreflightErrors")
        .fatal(NAME),
    }
}

pub fn check_swap(paths: &Paths, documents: &Documents, installed: bool) -> Finding {
    match swap::active_devices(paths) {
        Ok(devices) => evaluate_swap(&devices, documents.allow_swap(), installed),
        Err(problem) => warning(CheckName::Swap, problem),
    }
}

/// Swap is a warning before the installation, which turns it off. Afterwards it is fatal, because something turned it on again.
fn evaluate_swap(devices: &[String], allowed: bool, installed: bool) -> Finding {
    const NAME: CheckName = CheckName::Swap;
    if devices.is_empty() {
        return ok(NAME, "no swap");
    }
    let devices = devices.join(", ");
    if allowed {
        return ok(
            NAME,
            format!("swap on {devices}, allowed by failSwapOn: false"),
        );
    }
    let problem = Problem::new(Code::SwapOn, format!("swap is on: {devices}")).at("/proc/swaps");
    if installed {
        problem
            .because("something turned it on again after the installation")
            .fatal(NAME)
            .with_repair(RepairKind::PrepareHost)
    } else {
        problem
            .because("the kubelet does not start while swap is on")
            .next("no action is needed; the installation turns swap off permanently")
            .warning(NAME)
    }
}

fn evaluate_os(release: &str) -> Finding {
    const NAME: CheckName = CheckName::OperatingSystem;
    let fields = variables::parse(release);
    let field = |key: &str| fields.get(key).map_or("", String::as_str);
    let mut family = std::iter::once(field("ID")).chain(field("ID_LIKE").split_whitespace());
    let name = match field("PRETTY_NAME") {
        "" => "unknown",
        name => name,
    };
    if family.any(|id| id == "debian" || id == "ubuntu") {
        return ok(NAME, name);
    }
    Problem::new(Code::OsUntested, format!("the operating system is {name}"))
        .at("/etc/os-release")
        .because(
            "quorate supports Debian and its derivatives, and installs packages with apt and dpkg",
        )
        .next("use Debian or Ubuntu")
        .warning(NAME)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::Severity::{Fatal, Ok as Good, Warning};

    #[test]
    fn evaluates_cpus_memory_and_user() {
        for (cpus, expected) in [(1, Fatal), (2, Good), (64, Good)] {
            assert_eq!(evaluate_cpus(cpus).severity(), expected, "{cpus}");
        }
        for (meminfo, expected) in [
            ("MemTotal:       16384000 kB\n", Good),
            ("MemTotal:        1740800 kB\n", Good),
            ("MemTotal:        1740799 kB\n", Fatal),
            ("MemFree: 1 kB\n", Warning),
            ("MemTotal: much\n", Warning),
        ] {
            let finding = evaluate_memory(memory_mb(meminfo));
            assert_eq!(finding.severity(), expected, "{meminfo}");
        }
        assert_eq!(evaluate_user(false).severity(), Fatal);
        assert_eq!(evaluate_user(true).severity(), Good);
    }

    #[test]
    fn swap_is_fatal_only_after_the_installation() {
        let on = ["/dev/sda2".to_owned()];
        for (devices, allowed, installed, expected) in [
            (&on[..0], false, false, Good),
            (&on[..], false, false, Warning),
            (&on[..], false, true, Fatal),
            (&on[..], true, true, Good),
        ] {
            let finding = evaluate_swap(devices, allowed, installed);
            assert_eq!(
                finding.severity(),
                expected,
                "{devices:?} {allowed} {installed}"
            );
        }
    }

    #[test]
    fn debian_and_its_derivatives_are_supported() {
        for (release, expected) in [
            ("PRETTY_NAME=\"Debian GNU/Linux 12\"\nID=debian\n", Good),
            ("ID=ubuntu\nID_LIKE=debian\n", Good),
            ("ID='debian'\n", Good),
            ("ID=linuxmint\nID_LIKE=\"ubuntu debian\"\n", Good),
            ("ID=\"rocky\"\nID_LIKE=\"rhel centos fedora\"\n", Warning),
            ("", Warning),
        ] {
            assert_eq!(evaluate_os(release).severity(), expected, "{release}");
        }
    }
}
