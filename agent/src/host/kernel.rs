//! Loads the kernel modules and sets the sysctls that pod networking needs.

use super::files::{self, write_config};
use super::sysctl::set;
use super::tool::Tool;
use super::{machine, router_advertisements};
use crate::context::Context;
use crate::findings::{FindingName, is_ignored};
use crate::paths::Paths;
use quorate_proto::v1::{CheckName, Code, Problem};

pub const MODULES_FILE: &str = "/etc/modules-load.d/quorate.conf";
/// Files are applied in the order of their names, and /etc/sysctl.conf is linked as 99-sysctl.conf.
pub const SYSCTL_FILE: &str = "/etc/sysctl.d/zz-quorate.conf";
/// Where earlier releases wrote it.
const OLD_SYSCTL_FILE: &str = "/etc/sysctl.d/99-quorate.conf";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Module {
    Overlay,
    BridgeNetfilter,
}

pub const MODULES: [Module; 2] = [Module::Overlay, Module::BridgeNetfilter];

impl Module {
    pub fn name(self) -> &'static str {
        match self {
            Module::Overlay => "overlay",
            Module::BridgeNetfilter => "br_netfilter",
        }
    }

    /// The name of the check in `ignorePreflightErrors`. The bridge check has the name that kubeadm used.
    pub fn check_name(self) -> FindingName {
        match self {
            Module::Overlay => CheckName::KernelModule.of("overlay"),
            Module::BridgeNetfilter => {
                CheckName::FileContent.of("/proc/sys/net/bridge/bridge-nf-call-iptables")
            }
        }
    }

    /// Whether the module is loaded, built in, or provided by the host of this container.
    pub fn is_active(self, paths: &Paths) -> bool {
        match self {
            Module::Overlay => {
                let known = std::fs::read_to_string(paths.at("/proc/filesystems"));
                known.is_ok_and(|text| text.split_whitespace().any(|word| word == "overlay"))
            }
            Module::BridgeNetfilter => paths.at("/proc/sys/net/bridge").exists(),
        }
    }
}

/// Each key, as a path below /proc/sys, with its value.
pub const SYSCTLS: [(&str, &str); 4] = [
    ("net/ipv4/ip_forward", "1"),
    ("net/ipv6/conf/all/forwarding", "1"),
    ("net/bridge/bridge-nf-call-iptables", "1"),
    ("net/bridge/bridge-nf-call-ip6tables", "1"),
];

/// Whether quorate has prepared this host for a kubelet.
pub fn was_prepared(paths: &Paths) -> bool {
    paths.at(MODULES_FILE).exists()
}

/// The settings that are in effect, but that no file sets at boot.
pub fn not_persistent(paths: &Paths) -> Vec<String> {
    let is_configured = |file: &str, folder: &str, wanted: &[&str]| {
        let folders = ["/etc", "/usr/local/lib", "/usr/lib"].map(|it| paths.at(it).join(folder));
        let all = folders
            .iter()
            .flat_map(|it| files::readable_entries(it))
            .map(|it| it.path());
        let all = all
            .filter(|it| it.extension().is_some_and(|it| it == "conf"))
            .chain([paths.at(file)]);
        let is_wanted = |line: &str| {
            wanted.contains(
                &line
                    .replace([' ', '\t'], "")
                    .replace('/', ".")
                    .trim_start_matches('-'),
            )
        };
        all.filter_map(|it| files::read_text(&it).ok())
            .any(|text| text.lines().any(is_wanted))
    };
    let mut lost = Vec::new();
    if machine::read_trimmed(paths, "/proc/sys/net/ipv4/ip_forward") == "1"
        && !is_configured(
            "/etc/sysctl.conf",
            "sysctl.d",
            &["net.ipv4.ip_forward=1", "net.ipv4.conf.all.forwarding=1"],
        )
    {
        lost.push("no file sets net.ipv4.ip_forward".to_owned());
    }
    // A module that is built in has no such file. containerd's unit loads overlay.
    let name = Module::BridgeNetfilter.name();
    if paths.at(&format!("/sys/module/{name}/initstate")).exists()
        && !is_configured("/etc/modules", "modules-load.d", &[name])
    {
        lost.push(format!("no file loads {name}"));
    }
    lost
}

pub async fn prepare(context: &Context, ignored: &[String]) -> Result<(), Problem> {
    write_config(context, MODULES_FILE, &modules_text())?;
    for module in MODULES {
        load(context, module, ignored).await?;
    }
    router_advertisements::keep_accepting(context)?;
    write_config(context, SYSCTL_FILE, &sysctl_text())?;
    files::remove(&context.paths.at(OLD_SYSCTL_FILE))?;
    for (key, value) in SYSCTLS {
        set(context, key, value)?;
    }
    Ok(())
}

fn modules_text() -> String {
    let names = MODULES.map(|module| format!("{}\n", module.name()));
    format!("# Written by quorate.\n{}", names.concat())
}

fn sysctl_text() -> String {
    let lines = SYSCTLS.map(|(key, value)| format!("{} = {value}\n", key.replace('/', ".")));
    format!("# Written by quorate.\n{}", lines.concat())
}

async fn load(context: &Context, module: Module, ignored: &[String]) -> Result<(), Problem> {
    if module.is_active(&context.paths) {
        return Ok(());
    }
    let name = module.name();
    let refusal = match Tool::new("modprobe").args(["--", name]).run().await {
        Ok(_) if module.is_active(&context.paths) => {
            context.say(format!("loaded the kernel module {name}"));
            return Ok(());
        }
        Ok(output) => output.tail(2).join(" "),
        Err(problem) => problem.what,
    };
    if is_ignored(ignored, module.check_name()) {
        context.say(format!(
            "cannot load the kernel module {name}; continuing because ignorePreflightErrors covers {}",
            module.check_name().as_ref()
        ));
        return Ok(());
    }
    Err(unavailable(module).because(format!(
        "the running kernel does not have it, or this host is not allowed to load modules: {refusal}"
    )))
}

pub fn unavailable(module: Module) -> Problem {
    let name = module.name();
    Problem::new(
        Code::KernelModule,
        format!("the kernel module {name} is not available"),
    )
    .at(name)
    .next(format!(
        "install a kernel with {name} and reboot, or add {} to ignorePreflightErrors",
        module.check_name().as_ref()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::temp_root::{recorded_context, temp_paths, write_private};

    fn set_up(paths: &Paths, keys: &[(&str, &str)]) {
        write_private(paths, "/proc/filesystems", "nodev\toverlay\n");
        for (key, value) in keys {
            write_private(paths, &format!("/proc/sys/{key}"), value);
        }
    }

    #[tokio::test]
    async fn sets_only_differing_values_and_is_idempotent() {
        let (_root, context, said) = recorded_context();
        let keys = [
            ("net/ipv4/ip_forward", "0\n"),
            ("net/bridge/bridge-nf-call-iptables", "1\n"),
            ("net/bridge/bridge-nf-call-ip6tables", "0\n"),
        ];
        set_up(&context.paths, &keys);
        prepare(&context, &[]).await.expect("first");
        assert_eq!(
            said.lines(),
            [
                "wrote /etc/modules-load.d/quorate.conf",
                "wrote /etc/sysctl.d/zz-quorate.conf",
                "net.ipv4.ip_forward = 1",
                "net.bridge.bridge-nf-call-ip6tables = 1",
            ]
        );
        prepare(&context, &[]).await.expect("second");
        assert_eq!(said.lines().len(), 4);
    }

    #[test]
    fn a_module_is_active_when_its_feature_is_present() {
        let (_root, paths) = temp_paths();
        set_up(&paths, &[]);
        assert!(Module::Overlay.is_active(&paths));
        assert!(!Module::BridgeNetfilter.is_active(&paths));
        set_up(&paths, &[("net/bridge/bridge-nf-call-iptables", "0\n")]);
        assert!(Module::BridgeNetfilter.is_active(&paths));
    }

    #[test]
    fn the_advice_names_the_check_as_kubeadm_does() {
        let check = "FileContent--proc-sys-net-bridge-bridge-nf-call-iptables";
        assert!(unavailable(Module::BridgeNetfilter).next.contains(check));
    }
}
