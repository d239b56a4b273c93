//! Recovers the only control plane after its machine has got another address. With more of them, the node leaves and joins again instead.

use crate::shared::Shared;
use quorate_planner::model::{NodeName, Recovery};
use quorate_proto::v1::{Code, Problem};
use quorate_state::ClusterRecord;
use std::net::IpAddr;

/// Returns the recovery, and the record with the new address.
pub fn propose(
    shared: &Shared,
    record: &ClusterRecord,
    address: &str,
) -> Result<(Recovery, ClusterRecord), Problem> {
    let refused = |what: String| Problem::new(Code::InvalidAddress, what).at("--address");
    let spec = &record.spec;
    let node = match Vec::from_iter(spec.members())[..] {
        [only] if spec.has_kubernetes() && !spec.has_external_etcd() => &only.config,
        _ => {
            let what = format!(
                "{} is not a single control plane with its own etcd",
                record.name
            );
            let next =
                format!("let the node join again: quorate node replace NODE --address {address}");
            return Err(refused(what).next(next));
        }
    };
    let name = NodeName(node.name.clone());
    let previous = node.address.clone();
    let agent = shared.connected(&node.name);
    let Some(own) = agent.as_ref().and_then(|it| Some(&it.host()?.addresses)) else {
        let next = "if the coordinator has moved too, run on the node: quorate-agent coordinator HOST:PORT";
        return Err(
            Problem::new(Code::RefusedAway, format!("{name} cannot be reached")).next(next),
        );
    };
    if own.contains(&previous) {
        let next = "if it is to give that address up, change its network configuration first\nif a move has ended early: quorate endpoint repair";
        return Err(refused(format!("{name} has {previous}, as the cluster expects")).next(next));
    }
    let is_ipv6 = |text: &str| text.parse::<IpAddr>().is_ok_and(|ip| ip.is_ipv6());
    let is_taken = spec.virtual_ip.as_deref() == Some(address)
        || spec
            .nodes
            .iter()
            .any(|other| other.config.address == address);
    if !own.iter().any(|it| it == address) || is_taken || is_ipv6(address) != is_ipv6(&previous) {
        return Err(refused(format!("{name} cannot use {address}"))
            .because(format!("its machine has {}", own.join(", ")))
            .next(format!(
                "name one of the same family as {previous} that is the machine's own"
            )));
    }
    let second = &node.secondary_address;
    if !second.is_empty() && !own.contains(second) {
        let what = format!("{name} has lost {second} too, and only its first address can change");
        return Err(refused(what).next(format!("give it {second} back first")));
    }
    let recovery = Recovery {
        id: shared.new_id().to_string(),
        node: name,
        previous_address: Some(previous.clone()),
        ..Recovery::default()
    };
    Ok((recovery, moved(record.clone(), &previous, address)))
}

fn moved(mut record: ClusterRecord, previous: &str, address: &str) -> ClusterRecord {
    let nodes = record.spec.nodes.iter_mut();
    let nodes = nodes.map(|node| &mut node.config.address);
    let endpoint = record.spec.cluster.endpoint.iter_mut();
    for host in nodes.chain(endpoint.map(|endpoint| &mut endpoint.host)) {
        if host == previous {
            address.clone_into(host);
        }
    }
    record
}

pub fn warnings(record: &ClusterRecord, recovery: &Recovery) -> Vec<String> {
    let Some(previous) = &recovery.previous_address else {
        return Vec::new();
    };
    let mut warnings = vec![
        "the control plane restarts, and so do the pods in its machine's network; the data of etcd and of the volumes stays".to_owned(),
        format!("DNS records, kubeconfigs on other machines, add-ons and your copy of the cluster file keep {previous} until you change them"),
    ];
    if record
        .spec
        .https
        .iter()
        .any(|https| https.hostname == *previous)
    {
        warnings.push(format!("https.hostname stays {previous}; change it in the cluster file, or with: quorate application apply --hostname NAME"));
    }
    if record.spec.nodes.len() > 1 {
        warnings.push("if the coordinator has moved too, run on each other node: quorate-agent coordinator HOST:PORT".to_owned());
    }
    warnings
}
