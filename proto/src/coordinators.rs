//! The names that coordinators and agents share when there are several coordinators.

/// The coordinators' etcd is a cluster with this name.
pub const CLUSTER: &str = "quorate-coordinators";
/// A second agent on each coordinator's machine runs its member. That agent's node name is the machine's with this ending.
pub const NODE_SUFFIX: &str = ".coordinator";
pub const PACKAGE: &str = "quorate-coordinator";
pub const AGENT_UNIT: &str = "quorate-coordinator-agent.service";
pub const ETCD_UNIT: &str = "quorate-etcd.service";
/// Holds a copy of the program `etcd`.
pub const ETCD_PROGRAMS: &str = "/usr/local/lib/quorate-etcd";
/// Holds the directory `pki`. The coordinator calls etcd with the member's certificate.
pub const ETCD_CONFIG: &str = "/etc/quorate/coordinator-etcd";
/// Holds the data directory, which is named `quorate`.
pub const ETCD_HOME: &str = "/var/lib/quorate-etcd";

/// The names of the files in the sealed parts of the orders.
pub const SEALED_CA: &str = "ca.pem";
pub const SEALED_CERTIFICATE: &str = "cert.pem";
pub const SEALED_KEY: &str = "key.pem";
pub const SEALED_STANDBY: &str = "standby.json";

/// The name of the machine that a node runs on.
pub fn machine(node: &str) -> &str {
    node.strip_suffix(NODE_SUFFIX).unwrap_or(node)
}

/// The advice for a node whose agent is not connected.
pub fn agent_status(node: &str) -> String {
    match node.strip_suffix(NODE_SUFFIX) {
        Some(machine) => format!("on {machine}: systemctl status {AGENT_UNIT}"),
        None => format!("on {node}: systemctl status quorate-agent"),
    }
}

/// Whether an upgrade of quorate to `version` replaces this version of a package. An unknown one is empty.
pub fn is_older(installed: &str, version: &str) -> bool {
    installed.is_empty() || crate::debian::version::compare(installed, version).is_lt()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_names_the_machine_and_the_unit_of_each_agent() {
        assert_eq!(agent_status("n3"), "on n3: systemctl status quorate-agent");
        assert_eq!(
            agent_status("n3.coordinator"),
            "on n3: systemctl status quorate-coordinator-agent.service"
        );
    }
}
