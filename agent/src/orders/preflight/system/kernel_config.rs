//! Checks the kernel's build configuration for the features that containers need, as kubeadm does.

use super::NAME;
use crate::findings::ok;
use crate::host::files::text_or_empty;
use crate::paths::Paths;
use quorate_proto::v1::{Code, Finding, Problem};

const OPTIONS: [&str; 12] = [
    "NAMESPACES",
    "NET_NS",
    "PID_NS",
    "IPC_NS",
    "UTS_NS",
    "CGROUPS",
    "CPUSETS",
    "MEMCG",
    "CGROUP_PIDS",
    "FAIR_GROUP_SCHED",
    "INET",
    "PROC_FS",
];

/// Judges the first configuration that is found. A compressed one is accepted without being read.
pub fn check(paths: &Paths, kernel: &str) -> Finding {
    const COMPRESSED: &str = "/proc/config.gz";
    if paths.at(COMPRESSED).exists() {
        return ok(NAME, format!("kernel configuration in {COMPRESSED}"));
    }
    let places = [
        format!("/boot/config-{kernel}"),
        format!("/usr/lib/modules/{kernel}/config"),
        format!("/usr/lib/kernel/config-{kernel}"),
        format!("/usr/src/linux-headers-{kernel}/.config"),
        format!("/lib/modules/{kernel}/build/.config"),
    ];
    let mut texts = places.iter().map(|place| text_or_empty(&paths.at(place)));
    let Some(text) = texts.find(|text| !text.is_empty()) else {
        return Problem::new(Code::KernelConfig, "cannot find the kernel's build configuration")
            .at("/boot")
            .because("this host shares another machine's kernel, or its kernel package is not installed")
            .next("if the kernel is known to run containers, add SystemVerification to ignorePreflightErrors")
            .fatal(NAME);
    };
    let is_set = |option: &str| {
        let built_in = format!("CONFIG_{option}=y");
        let module = format!("CONFIG_{option}=m");
        text.lines().any(|line| line == built_in || line == module)
    };
    let missing: Vec<&str> = OPTIONS.into_iter().filter(|it| !is_set(it)).collect();
    if missing.is_empty() {
        return ok(NAME, "the kernel's configuration has what containers need");
    }
    Problem::new(
        Code::KernelConfig,
        format!("the kernel lacks CONFIG_{}", missing.join(", CONFIG_")),
    )
    .next("use Debian's kernel")
    .fatal(NAME)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::testing::write_at;
    use crate::testing::temp_root::temp_paths;
    use quorate_proto::v1::Severity::{Fatal, Ok as Good};

    #[test]
    fn configurations() {
        let all: String = OPTIONS
            .map(|option| format!("CONFIG_{option}=y\n"))
            .concat();
        let module = all.replace("CONFIG_INET=y", "CONFIG_INET=m");
        let lacking = all.replace("CONFIG_MEMCG=y", "# CONFIG_MEMCG is not set");
        let (_root, paths) = temp_paths();
        assert_eq!(check(&paths, "6.1").severity(), Fatal);
        for (file, text, expected) in [
            ("/boot/config-6.1", all, Good),
            ("/boot/config-6.1", module, Good),
            ("/boot/config-6.1", lacking, Fatal),
            ("/proc/config.gz", String::new(), Good),
        ] {
            write_at(&paths, file, &text);
            assert_eq!(check(&paths, "6.1").severity(), expected, "{file} {text}");
        }
    }
}
