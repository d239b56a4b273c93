//! Notices that the Node has another pod subnet than the machine uses, as after its kubelet has registered a deleted Node again.

use crate::host::files;
use crate::kubeadm::kubelet::node_name;
use crate::kubernetes::prelude::*;
use crate::net::interfaces;
use crate::paths::Paths;
use ipnet::IpNet;
use k8s_openapi::api::core::v1::{Node, NodeSpec};
use quorate_proto::v1::KubeView;
use std::net::IpAddr;
use std::time::{Duration, Instant};
use tokio_util::task::AbortOnDropHandle;

/// The subnet that the Node had earlier in this boot.
const FILE: &str = "pod-subnet";
const INTERVAL: Duration = Duration::from_secs(15);

#[derive(Default)]
pub struct PodSubnet {
    stale: String,
    task: Option<AbortOnDropHandle<Option<String>>>,
    started: Option<Instant>,
}

impl PodSubnet {
    pub async fn fill(&mut self, paths: &Paths, view: Option<&mut KubeView>) {
        let Some(view) = view else {
            *self = PodSubnet::default();
            return;
        };
        if let Some(task) = self.task.take_if(|task| task.is_finished())
            && let Ok(Some(stale)) = task.await
        {
            self.stale = stale;
        }
        if self.started.is_none_or(|time| time.elapsed() >= INTERVAL) {
            self.task = Some(AbortOnDropHandle::new(tokio::spawn(read(paths.clone()))));
            self.started = Some(Instant::now());
        }
        view.stale_pod_subnet.clone_from(&self.stale);
    }
}

async fn read(paths: Paths) -> Option<String> {
    let name = node_name(&paths)?;
    let nodes = Api::<Slim<Node, NodeSpec>>::all(client::kubelet(&paths).ok()?);
    let node = nodes.find_cached(&name).await.ok()??;
    let own = Vec::from_iter(
        interfaces::all()
            .ok()?
            .into_iter()
            .filter_map(|(_, address)| address),
    );
    stale(&paths, &node.spec.pod_cidr?, &own)
}

/// The earlier subnet if an interface still has an address in it, and otherwise empty. Some pod networks ignore the Node's subnet.
fn stale(paths: &Paths, current: &str, own: &[IpAddr]) -> Option<String> {
    let file = paths.runtime().join(FILE);
    let earlier = files::read_text(&file).unwrap_or_default();
    let is_used = earlier
        .parse::<IpNet>()
        .is_ok_and(|subnet| own.iter().any(|address| subnet.contains(address)));
    if earlier != current && is_used {
        return Some(earlier);
    }
    files::write_if_changed(&file, current.as_bytes(), 0o600).ok()?;
    Some(String::new())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_subnet_is_stale_only_while_it_is_in_use() {
        let (_root, paths) = crate::testing::temp_root::temp_paths();
        for (current, bridge, expected) in [
            ("10.0.1.0/24", "10.0.1.1", ""),
            ("10.0.2.0/24", "10.0.1.1", "10.0.1.0/24"),
            ("10.0.2.0/24", "10.0.1.1", "10.0.1.0/24"),
            ("10.0.2.0/24", "10.0.9.1", ""),
        ] {
            assert_eq!(
                stale(&paths, current, &[bridge.parse().unwrap()]).unwrap(),
                expected
            );
        }
    }
}
