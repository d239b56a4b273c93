//! Which of a machine's agents this process is.
//!
//! A node belongs to one cluster. A machine that is one of several coordinators therefore has a second agent, whose cluster is the
//! coordinators' etcd. It runs the same orders with its own files, unit and ports, and does not see those of the machine's cluster.

use quorate_proto::coordinators::{ETCD_CONFIG, ETCD_HOME, ETCD_PROGRAMS, ETCD_UNIT};
use quorate_proto::ports::EtcdPorts;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Instance {
    #[default]
    Node,
    Coordinator,
}

static CURRENT: OnceLock<Instance> = OnceLock::new();

/// The paths that the second agent has its own version of.
const MOVED: [(&str, &str); 6] = [
    (
        "/var/lib/quorate-agent",
        "/var/lib/quorate-agent/coordinator",
    ),
    ("/run/quorate-agent", "/run/quorate-agent/coordinator"),
    ("/etc/quorate/etcd", ETCD_CONFIG),
    ("/var/lib/etcd", ETCD_HOME),
    ("/usr/bin", ETCD_PROGRAMS),
    (
        "/etc/systemd/system/etcd.service.d/quorate.conf",
        "/etc/systemd/system/quorate-etcd.service",
    ),
];
/// The facts about the machine, which both agents read.
const SHARED: [&str; 5] = [
    "/proc",
    "/sys",
    "/etc/machine-id",
    "/etc/os-release",
    "/run/quorate-agent/boot_id",
];
/// All other paths lead here, where nothing exists.
const HIDDEN: &str = "/var/lib/quorate-agent/coordinator/hidden";

impl Instance {
    /// Call it once, before anything else.
    pub fn select(self) {
        CURRENT.get_or_init(|| self);
    }

    pub fn current() -> Self {
        CURRENT.get().copied().unwrap_or_default()
    }

    /// Where this agent has an absolute path of the host. The result of a second call is the same.
    pub fn locate(self, path: &str) -> PathBuf {
        let path = Path::new(path);
        let mut kept = SHARED.into_iter().chain(MOVED.map(|it| it.1));
        if self == Instance::Node || kept.any(|it| path.starts_with(it)) {
            return path.to_owned();
        }
        let mut moves = MOVED.into_iter().chain([("/", HIDDEN)]);
        let moved = moves.find_map(|(from, to)| {
            Some(
                Path::new(to)
                    .iter()
                    .chain(path.strip_prefix(from).ok()?)
                    .collect(),
            )
        });
        moved.unwrap_or(HIDDEN.into())
    }

    pub fn etcd_ports(self) -> EtcdPorts {
        self.choose(EtcdPorts::STANDARD, EtcdPorts::COORDINATORS)
    }

    pub fn etcd_unit(self) -> &'static str {
        self.choose("etcd.service", ETCD_UNIT)
    }

    /// The user and the group of etcd.
    pub fn etcd_account(self) -> &'static str {
        self.choose("etcd", "quorate")
    }

    /// The name of the agent's table of packet filter rules.
    pub fn filter_table(self) -> &'static str {
        self.choose("quorate", "quorate-coordinator")
    }

    /// What makes another process this agent.
    pub fn argument(self) -> Option<&'static str> {
        self.choose(None, Some("--instance=coordinator"))
    }

    fn choose<T>(self, node: T, coordinator: T) -> T {
        match self {
            Instance::Node => node,
            Instance::Coordinator => coordinator,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_second_agent_reaches_no_file_of_the_machines_cluster() {
        for (path, own) in [
            ("/var/lib/etcd/quorate", "/var/lib/quorate-etcd/quorate"),
            ("/etc/quorate/etcd/pki", "/etc/quorate/coordinator-etcd/pki"),
            (
                "/var/lib/quorate-agent",
                "/var/lib/quorate-agent/coordinator",
            ),
            (
                "/etc/kubernetes/pki",
                "/var/lib/quorate-agent/coordinator/hidden/etc/kubernetes/pki",
            ),
            ("/proc/uptime", "/proc/uptime"),
        ] {
            assert_eq!(Instance::Node.locate(path), Path::new(path));
            assert_eq!(
                [path, own].map(|it| Instance::Coordinator.locate(it).into_os_string()),
                [own, own]
            );
        }
    }
}
