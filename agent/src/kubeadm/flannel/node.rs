//! Gives this node's address to a Flannel whose DaemonSet lacks it, because an earlier release or the user has installed it. flanneld reads
//! an annotation of its Node at each start, so only a pod that has taken a wrong address is restarted.
//!
//! This never moves Flannel to another interface: nodes that use different networks would lose each other.

use super::{has_own_choice, runs_flannel, variable};
use crate::host::routes;
use crate::keepalived;
use crate::kubeadm::kubelet::node_name;
use crate::kubeadm::layout::KUBELET_CONF;
use crate::kubernetes::objects::pods;
use crate::kubernetes::prelude::*;
use crate::net::interfaces;
use crate::paths::Paths;
use crate::state::markers;
use k8s_openapi::api::core::v1::{Node, Pod};
use quorate_proto::v1::Problem;
use serde_json::{Value, json};
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// The address that flanneld is to use. It also selects the interface.
const WANTED: [&str; 2] = [
    "flannel.alpha.coreos.com/node-public-ip",
    "flannel.alpha.coreos.com/node-public-ipv6",
];
/// The address that flanneld has registered.
const REGISTERED: [&str; 2] = [
    "flannel.alpha.coreos.com/public-ip",
    "flannel.alpha.coreos.com/public-ipv6",
];
/// `ADDRESS/UID`: what quorate has written to [`WANTED`], and the pod that may have started before that.
const RECORD: &str = "quorate.dev/flannel";
const INTERVAL: Duration = Duration::from_secs(30);
/// For this long after a join, the agent looks every second, to be ahead of Flannel's init containers.
const AFTER_JOIN: Duration = Duration::from_secs(120);
const TICK: Duration = Duration::from_secs(1);

/// The interface of the default route, which Flannel takes by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DefaultRoute {
    HasTheAddress,
    Elsewhere,
    Missing,
}

#[derive(Debug, PartialEq)]
enum Change {
    Annotate(Value),
    Restart,
}

pub async fn run(paths: Paths) {
    let mut unjoined = None;
    let mut looked = None;
    let is_within = |since: Option<Instant>, time| since.is_some_and(|it| it.elapsed() < time);
    loop {
        if !paths.kubernetes(KUBELET_CONF).exists() {
            unjoined = Some(Instant::now());
        } else if is_within(unjoined, AFTER_JOIN) || !is_within(looked, INTERVAL) {
            looked = Some(Instant::now());
            if let Err(problem) = correct(&paths).await {
                tracing::debug!(%problem, "cannot check Flannel's address");
            }
        }
        tokio::time::sleep(TICK).await;
    }
}

/// This node's Flannel pod and its Node, read with the kubelet's credentials.
async fn read(paths: &Paths) -> Option<(Client, Pod, Node)> {
    let name = node_name(paths)?;
    let client = client::kubelet(paths).ok()?;
    let of_flannel = on_node(&name).labels("app=flannel");
    let pods = Api::<Pod>::all(client.clone())
        .list_cached(&of_flannel)
        .await
        .ok()?;
    let pod = pods.into_iter().find(|it| !it.is_terminating())?;
    let node = Api::<Node>::all(client.clone()).find(&name).await.ok()??;
    Some((client, pod, node))
}

/// Whether Flannel has registered this address for the node.
pub async fn has_registered(paths: &Paths, address: IpAddr) -> bool {
    let key = REGISTERED[usize::from(address.is_ipv6())];
    read(paths)
        .await
        .is_some_and(|(_, _, node)| node.annotation(key).unwrap_or_default() == address.to_string())
}

async fn correct(paths: &Paths) -> Result<(), Problem> {
    if markers::load(paths)?.cluster_id.is_empty() {
        return Ok(());
    }
    let Some((client, pod, node)) = read(paths).await else {
        return Ok(());
    };
    let address = node.internal_ip().and_then(|it| it.parse::<IpAddr>().ok());
    // A kubelet without `--node-ip` may have taken the virtual IP too.
    let Some(address) = address.filter(|it| Some(*it) != keepalived::address(paths)) else {
        return Ok(());
    };
    let mut routes = routes::read(paths).into_iter();
    let default = match routes
        .find(|it| it.is_usable() && it.block.prefix_len() == 0 && it.block.contains(&address))
    {
        Some(route) if Some(&route.interface) == interfaces::with_address(address).as_ref() => {
            DefaultRoute::HasTheAddress
        }
        Some(_) => DefaultRoute::Elsewhere,
        None => DefaultRoute::Missing,
    };

    match decide(&pod, &node, address, default) {
        Some(Change::Annotate(annotations)) => {
            let patch = json!({"metadata": {"annotations": annotations}});
            Api::<Node>::all(client)
                .merge(node.name(), &patch)
                .await
                .map(drop)
        }
        Some(Change::Restart) => {
            tracing::warn!(%address, "restarting Flannel, which has registered the wrong address");
            pods::delete(&client, &pod).await.map(drop)
        }
        None => Ok(()),
    }
}

fn decide(pod: &Pod, node: &Node, address: IpAddr, default: DefaultRoute) -> Option<Change> {
    let container = pod.spec().containers.iter().find(|it| runs_flannel(it))?;
    let family = usize::from(address.is_ipv6());
    let address = address.to_string();
    let text = |key: &str| node.annotation(key).unwrap_or_default();
    let current = text(WANTED[family]);
    let registered = text(REGISTERED[family]);
    let (ours, early_pod) = text(RECORD).split_once('/').unwrap_or_default();
    if current != ours || !text(&format!("{}-overwrite", REGISTERED[family])).is_empty() {
        // The user has annotated the Node.
        return None;
    }
    let keeps_interface = match default {
        DefaultRoute::HasTheAddress => true,
        DefaultRoute::Elsewhere => false,
        DefaultRoute::Missing => registered.is_empty(),
    };
    let is_needed = keeps_interface && !items(&container.env).contains(&variable());
    let pins = !has_own_choice(container) && (is_needed || !ours.is_empty());
    let uid = pod.uid_str();
    let wanted = if pins { address.as_str() } else { "" };
    if current != wanted {
        let record = format!("{wanted}/{uid}");
        return Some(Change::Annotate(
            json!({WANTED[family]: pins.then_some(wanted), RECORD: record}),
        ));
    }
    (early_pod == uid && !registered.is_empty() && (registered == address) != pins)
        .then_some(Change::Restart)
}

#[cfg(test)]
mod tests {
    use super::DefaultRoute::{Elsewhere, HasTheAddress, Missing};
    use super::*;
    use crate::kubernetes::testing;

    const OWN: &str = "10.0.0.1";

    /// Repeats the decision until nothing changes, with a Flannel that keeps its address. Returns its annotation and the restarts.
    fn settle(container: &Value, annotations: &mut Value, default: DefaultRoute) -> (Value, usize) {
        let mut restarts = 0;
        for _ in 0..5 {
            let pod = json!({"metadata": {"uid": format!("u{restarts}")}, "spec": {"containers": [container]}});
            let node = testing::object::<Node>(json!({"metadata": {"annotations": annotations}}));
            match decide(&testing::object(pod), &node, OWN.parse().unwrap(), default) {
                Some(Change::Annotate(Value::Object(new))) => {
                    testing::merge(annotations, &Value::Object(new))
                }
                Some(_) => restarts += 1,
                None => return (annotations[WANTED[0]].clone(), restarts),
            }
        }
        panic!("{annotations} keeps changing");
    }

    #[test]
    fn only_a_flannel_with_a_wrong_address_on_the_right_interface_restarts() {
        let plain = json!({"command": ["/opt/bin/flanneld"]});
        for (registered, default, expected) in [
            (OWN, HasTheAddress, (json!(OWN), 0)),
            ("", HasTheAddress, (json!(OWN), 0)),
            ("10.0.0.100", HasTheAddress, (json!(OWN), 1)),
            ("", Missing, (json!(OWN), 0)),
            ("192.168.0.1", Missing, (Value::Null, 0)),
            ("192.168.0.1", Elsewhere, (Value::Null, 0)),
        ] {
            let found = settle(&plain, &mut json!({REGISTERED[0]: registered}), default);
            assert_eq!(found, expected, "{registered} {default:?}");
        }
    }

    #[test]
    fn the_users_choice_wins_also_if_it_comes_later() {
        let plain = json!({"command": ["flanneld"]});
        let mut own = json!({WANTED[0]: "10.0.0.7", REGISTERED[0]: "10.0.0.7"});
        assert_eq!(
            settle(&plain, &mut own, HasTheAddress),
            (json!("10.0.0.7"), 0)
        );
        let mut annotations = json!({REGISTERED[0]: OWN});
        settle(&plain, &mut annotations, HasTheAddress);
        let chosen = json!({"command": ["flanneld", "--iface=eth1"]});
        assert_eq!(
            settle(&chosen, &mut annotations, HasTheAddress),
            (Value::Null, 1)
        );
        let with_variable = json!({"command": ["flanneld"], "env": [variable()]});
        assert_eq!(
            settle(&with_variable, &mut json!({}), HasTheAddress),
            (Value::Null, 0)
        );
    }
}
