//! The virtual IP of test clusters, and which hosts have it.

use super::load::Target;
use super::{Fleet, kubernetes};
use crate::lab::{Host, eventually};
use anyhow::{Result, bail};
use std::net::Ipv4Addr;
use std::time::Duration;

/// Hosts are numbered from 10.77.0.11, and no test has enough of them to reach this address.
pub const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);
pub const UNIT: &str = "quorate-keepalived.service";
/// An election takes a few seconds.
const SETTLED: Duration = Duration::from_secs(15);

/// The Kubernetes API at the virtual IP. The port differs from the API servers', which may run on the same hosts.
pub fn api() -> Target {
    Target::at(ADDRESS.into(), 8443)
}

pub fn add_artifacts(fleet: &Fleet) -> Result<()> {
    fleet.add_artifacts(&fleet.lab.debs(&["keepalived"])?)
}

/// A kubeadm cluster in which every node has every role, with a virtual IP and node-local proxies.
pub fn file_all_roles(fleet: &Fleet, name: &str, nodes: &[&str]) -> Result<String> {
    let endpoint = api().to_string();
    let text = kubernetes::file_at(fleet, name, Some(&endpoint), nodes, &[], &[])?;
    let text = text.replace("[control-plane]", "[control-plane, worker, load-balancer]");
    Ok(format!(
        "{text}loadBalancer: {{mode: managed, virtualIP: {ADDRESS}, nodeLocal: true}}\n"
    ))
}

/// Those of the hosts that have the address on an interface.
pub fn holders(hosts: &[Host]) -> Result<Vec<&Host>> {
    let prefix = format!("{ADDRESS}/32");
    let mut found = Vec::new();
    for host in hosts {
        let shown = host.ok(["ip", "-oneline", "address", "show", "to", &prefix])?;
        if !shown.trim().is_empty() {
            found.push(host);
        }
    }
    Ok(found)
}

/// Waits until exactly one of the hosts has the address.
pub fn holder(hosts: &[Host]) -> Result<&Host> {
    eventually(SETTLED, "one holder of the virtual IP", || {
        match holders(hosts)?.as_slice() {
            [one] => Ok(Some(*one)),
            other => bail!("the holders are {other:?}"),
        }
    })
}

/// Waits until none of the hosts has the address or runs quorate's keepalived.
pub fn wait_down(hosts: &[Host]) -> Result<()> {
    eventually(SETTLED, "the virtual IP to be down", || {
        if let Some(host) = holders(hosts)?.first() {
            bail!("{host} has the address");
        }
        for host in hosts {
            if host.run(["systemctl", "is-active", UNIT])?.success() {
                bail!("{UNIT} runs on {host}");
            }
        }
        Ok(Some(()))
    })
}
