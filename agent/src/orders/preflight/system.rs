//! Checks the kernel's version, cgroups, configuration, modules and sysctls.

mod kernel_config;

use super::role::Role;
use crate::context::Context;
use crate::findings::ok;
use crate::host::files::text_or_empty;
use crate::host::kernel::{MODULES, Module, unavailable};
use crate::host::version::parse_version;
use crate::kubeadm::user_settings::Documents;
use crate::paths::Paths;
use quorate_proto::releases::{CGROUP_V2_ONLY, Minor, Version};
use quorate_proto::v1::{CheckName, ClusterConfig, Code, Finding, Problem};

/// kubeadm's minimum.
const MIN_KERNEL: (u32, u32) = (4, 19);
pub const NAME: CheckName = CheckName::SystemVerification;
const FORWARDING: &str = "/proc/sys/net/ipv4/ip_forward";
/// Required if pods have IPv6 addresses.
const FORWARDING_V6: &str = "/proc/sys/net/ipv6/conf/default/forwarding";
const GROUPS_V1: [&str; 6] = ["cpu", "cpuset", "devices", "freezer", "memory", "pids"];
const GROUPS_V2: [&str; 4] = ["cpu", "cpuset", "memory", "pids"];
#[derive(Debug, Clone, PartialEq, Eq)]
enum Cgroups {
    V1(Vec<String>),
    V2(Vec<String>),
}

pub fn check(
    context: &Context,
    role: Role,
    cluster: &ClusterConfig,
    documents: &Documents,
) -> Vec<Finding> {
    if !role.runs_containers() {
        return Vec::new();
    }
    let paths = &context.paths;
    let kernel = text_or_empty(&paths.at("/proc/sys/kernel/osrelease"));
    let kernel = kernel.trim();
    let mut findings = vec![worst(vec![
        evaluate_kernel(kernel),
        evaluate_groups(
            &read_cgroups(paths),
            parse_version(&cluster.version),
            documents.allow_cgroup_v1(),
        ),
        kernel_config::check(paths, kernel),
    ])];
    let six = cluster.pod_subnet.contains(':').then_some(FORWARDING_V6);
    findings.extend(std::iter::once(FORWARDING).chain(six).map(|key| {
        let value = text_or_empty(&paths.at(key));
        evaluate_forwarding(key, value.trim(), role.installed)
    }));
    findings.extend(MODULES.map(|module| {
        let stored = ["modules.dep", "modules.builtin"]
            .map(|list| text_or_empty(&paths.at(&format!("/lib/modules/{kernel}/{list}"))))
            .concat();
        evaluate_module(module, module.is_active(paths), &stored)
    }));
    findings
}

/// kubeadm reports these checks under one name. Returns the most severe finding, with the others' messages appended.
fn worst(mut findings: Vec<Finding>) -> Finding {
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
    let rest: Vec<String> = findings
        .iter()
        .skip(1)
        .filter_map(|finding| finding.problem.as_ref())
        .map(|problem| problem.what.clone())
        .collect();
    let mut first = findings.swap_remove(0);
    if let Some(problem) = first.problem.as_mut() {
        problem.what = format!("{}; {}", problem.what, rest.join("; "));
    }
    first
}

fn evaluate_kernel(release: &str) -> Finding {
    let fine = parse_version(release).is_some_and(|(major, minor, _)| (major, minor) >= MIN_KERNEL);
    if fine {
        return ok(NAME, format!("kernel {release}"));
    }
    let (major, minor) = MIN_KERNEL;
    Problem::new(
        Code::OldKernel,
        format!("the kernel is {release:?}, but {major}.{minor} or later is required"),
    )
    .next("install a newer kernel and reboot")
    .fatal(NAME)
}

fn read_cgroups(paths: &Paths) -> Cgroups {
    let unified = text_or_empty(&paths.at("/sys/fs/cgroup/cgroup.controllers"));
    if !unified.is_empty() {
        return Cgroups::V2(unified.split_whitespace().map(str::to_owned).collect());
    }
    // Name, hierarchy, number, enabled.
    let table = text_or_empty(&paths.at("/proc/cgroups"));
    let enabled = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words.as_slice() {
            [name, _, _, "1"] => Some((*name).to_owned()),
            _ => None,
        }
    };
    Cgroups::V1(table.lines().filter_map(enabled).collect())
}

fn evaluate_groups(groups: &Cgroups, version: Option<Version>, v1_allowed: bool) -> Finding {
    let (number, needed, enabled) = match groups {
        Cgroups::V1(enabled) => (1, GROUPS_V1.as_slice(), enabled),
        Cgroups::V2(enabled) => (2, GROUPS_V2.as_slice(), enabled),
    };
    let mut missing = needed.to_vec();
    missing.retain(|name| !enabled.iter().any(|group| group == name));
    if !missing.is_empty() {
        let missing = missing.join(", ");
        return Problem::new(
            Code::CgroupsMissing,
            format!("cgroup controllers are missing: {missing}"),
        )
        .at("/sys/fs/cgroup")
        .because("the kernel's command line disables them")
        .next("enable them (cgroup_enable=memory) and reboot")
        .fatal(NAME);
    }
    if number == 2 {
        return ok(NAME, "the host uses cgroup v2");
    }
    let refuses = version.is_some_and(|it| Minor::of(it) >= CGROUP_V2_ONLY);
    let problem = Problem::new(Code::CgroupsV1, "the host uses cgroup v1").at("/sys/fs/cgroup");
    if refuses && !v1_allowed {
        problem
            .because("the kubelet of this version does not start with cgroup v1")
            .next("boot with systemd.unified_cgroup_hierarchy=1, or set failCgroupV1: false in a KubeletConfiguration")
            .fatal(NAME)
    } else {
        problem
            .because("cgroup v1 support is in maintenance mode")
            .next("boot with systemd.unified_cgroup_hierarchy=1")
            .warning(NAME)
    }
}

fn evaluate_forwarding(key: &str, value: &str, installed: bool) -> Finding {
    let name = CheckName::FileContent.of(key);
    match (value, installed) {
        ("1", _) => ok(name, "packets are forwarded"),
        (_, false) => ok(
            name,
            "packets are not forwarded yet; the installation enables forwarding",
        ),
        (_, true) => Problem::new(Code::NoForwarding, "the kernel does not forward packets")
            .at(key)
            .because("something set it to 0 after the installation")
            .next(format!("on the node: echo 1 >{key}"))
            .fatal(name),
    }
}

fn evaluate_module(module: Module, active: bool, stored: &str) -> Finding {
    let check = module.check_name();
    let name = module.name();
    if active {
        return ok(check, format!("{name} is active"));
    }
    if stored.contains(&format!("/{name}.ko")) {
        return ok(check, format!("{name} can be loaded"));
    }
    unavailable(module)
        .because("it is neither loaded nor among the running kernel's modules")
        .fatal(check)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::findings::{fatal, warning};
    use crate::testing::fixtures::strings;
    use quorate_proto::v1::Severity::{Fatal, Ok as Good, Warning};

    #[test]
    fn kernels_and_forwarding() {
        for (release, expected) in [
            ("6.1.0-31-amd64", Good),
            ("4.19.0", Good),
            ("4.18.0-553.el8", Fatal),
            ("", Fatal),
        ] {
            assert_eq!(evaluate_kernel(release).severity(), expected, "{release}");
        }
        for (value, installed, expected) in [
            ("1", true, Good),
            ("0", false, Good),
            ("0", true, Fatal),
            ("", true, Fatal),
        ] {
            let finding = evaluate_forwarding(FORWARDING, value, installed);
            assert_eq!(finding.severity(), expected, "{value}");
        }
        assert_eq!(
            evaluate_forwarding(FORWARDING, "1", true).name,
            "FileContent--proc-sys-net-ipv4-ip_forward"
        );
    }

    #[test]
    fn control_groups_by_version() {
        let one = Cgroups::V1(strings(&GROUPS_V1));
        let two = Cgroups::V2(strings(&GROUPS_V2));
        let no_memory = Cgroups::V2(strings(&["cpu", "cpuset", "pids"]));
        for (groups, version, allowed, expected) in [
            (&two, Some((1, 36, 0)), false, Good),
            (&one, Some((1, 33, 13)), false, Warning),
            (&one, Some((1, 35, 0)), false, Fatal),
            (&one, Some((1, 35, 0)), true, Warning),
            (&one, None, false, Warning),
            (&no_memory, None, true, Fatal),
        ] {
            let finding = evaluate_groups(groups, version, allowed);
            assert_eq!(finding.severity(), expected, "{groups:?} {version:?}");
        }
    }

    #[test]
    fn modules() {
        let stored = "kernel/net/bridge/br_netfilter.ko: kernel/net/bridge/bridge.ko\n";
        let module = Module::BridgeNetfilter;
        for (active, stored, expected) in [
            (true, "", Good),
            (false, stored, Good),
            (false, "kernel/net/bridge/bridge.ko:", Fatal),
        ] {
            assert_eq!(evaluate_module(module, active, stored).severity(), expected);
        }
    }

    #[test]
    fn the_worst_finding_includes_all_messages() {
        let finding = worst(vec![
            ok(NAME, "kernel 6"),
            fatal(NAME, Problem::unlisted("x", "no config")),
            warning(NAME, Problem::unlisted("y", "old groups")),
        ]);
        assert_eq!(finding.severity(), Fatal);
        let problem = finding.problem.expect("problem");
        assert_eq!(problem.what, "no config; old groups; kernel 6");
        assert_eq!(problem.code, "x");
    }
}
