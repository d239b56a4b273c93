//! Whether a node's disk is filling.

use quorate_proto::kubeadm::eviction;
use quorate_proto::v1::{CheckName, Code, Finding, HostFacts, Problem};
use quorate_text::units::bytes;

/// The warning comes when less than one part in so many is free. By default, a kubelet evicts pods at 15 %.
const LOW_SHARE: u64 = 6;
/// Where a kubelet evicts later, or none runs, the warning comes this far before the end.
const MARGIN_PERCENT: u64 = 5;

/// `kubelet` has the documents that configure the node's kubelet. An agent that cannot read the disk reports a size of 0, which gives
/// no warning.
pub fn filling(node: &str, host: &HostFacts, kubelet: Option<&[String]>) -> Option<Finding> {
    let is_near_the_end = || {
        let percent = kubelet.map_or(0, eviction::disk_percent) + MARGIN_PERCENT;
        host.disk_free_bytes < host.disk_bytes / 100 * percent
    };
    (host.disk_free_bytes < host.disk_bytes / LOW_SHARE && is_near_the_end()).then(|| {
        let (free, size) = (bytes(host.disk_free_bytes), bytes(host.disk_bytes));
        let what = format!("the disk of {node} is filling: {free} of {size} are free at /var/lib");
        Problem::new(Code::DiskFilling, what)
            .at(node)
            .because("on a full disk, pods are evicted and etcd stops")
            .next("enlarge the disk, or delete files that you do not need")
            .warning(CheckName::DiskSpace)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filling_disk_warns_and_does_not_degrade() {
        for (disk_bytes, disk_free_bytes, expected) in [
            (600, 100, None),
            (600, 99, Some(true)),
            (600, 0, Some(true)),
            (0, 0, None),
        ] {
            let host = HostFacts {
                disk_bytes,
                disk_free_bytes,
                ..HostFacts::default()
            };
            assert_eq!(
                filling("n1", &host, Some(&[])).and_then(|it| it.truth()),
                expected
            );
        }
    }

    #[test]
    fn without_a_kubelet_the_warning_comes_later() {
        for (disk_free_bytes, warns) in [(30, false), (29, true)] {
            let host = HostFacts {
                disk_bytes: 600,
                disk_free_bytes,
                ..HostFacts::default()
            };
            assert_eq!(filling("n1", &host, None).is_some(), warns);
        }
    }
}
