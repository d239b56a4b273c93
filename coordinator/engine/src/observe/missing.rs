//! Decides which of the deleted objects the cluster file asks for, and makes findings of them (pure).

use quorate_proto::kubeadm::documents::{Kind, parse};
use quorate_proto::v1::{
    Category, CheckLine, CheckName, Code, Finding, Inventory, MissingObject, ObjectOwner, Problem,
    RepairKind, Severity,
};
use quorate_spec::Spec;
use quorate_text::names::is_listed;
use std::collections::BTreeMap;

/// A deleted namespace takes hundreds of objects with it.
const MAX_NAMED: usize = 8;

pub fn is_asked_for(spec: &Spec, object: &MissingObject) -> bool {
    if is_listed(&spec.cluster.ignore_preflight_errors, exemption(object)) {
        return false;
    }
    let is_enabled = |addon: &str| {
        let all = parse(&spec.cluster.kubeadm_documents).unwrap_or_default();
        let mut documents = all.iter().rev().filter(|(kind, _)| *kind == Kind::Cluster);
        documents.find_map(|(_, document)| document[addon]["disabled"].as_bool()) != Some(true)
    };
    let node = spec.node(&object.of).map(|node| &node.config);
    match object.owner() {
        ObjectOwner::Unspecified => false,
        ObjectOwner::Kubeadm => true,
        ObjectOwner::KubeProxy => is_enabled("proxy"),
        ObjectOwner::Dns => is_enabled("dns"),
        // The first releases recorded the workloads without their add-ons.
        ObjectOwner::Addon => spec
            .manifests
            .iter()
            .any(|addon| addon.name == object.of || object.of.is_empty()),
        ObjectOwner::Node => node.is_some(),
        ObjectOwner::Role => node.is_some_and(|node| node.member),
        ObjectOwner::Labels => node.is_some_and(|node| {
            !(node.labels.is_empty() && node.taints.is_empty() && node.zone.is_empty())
        }),
    }
}

/// The entry of `ignorePreflightErrors` for an object that was deleted on purpose.
fn exemption(object: &MissingObject) -> String {
    let name = object.name.rsplit([' ', '/']).next().unwrap_or_default();
    format!("{}-{}", check(object).0, name.replace(':', "-"))
}

/// The check that the object fails, its repair, and its node, which is empty for a check of the cluster.
pub fn check(object: &MissingObject) -> (CheckName, RepairKind, &str) {
    let name = match object.owner() {
        ObjectOwner::Node => return (CheckName::NodeReady, RepairKind::RestartKubelet, &object.of),
        ObjectOwner::KubeProxy => CheckName::KubeProxy,
        ObjectOwner::Dns => CheckName::DNS,
        ObjectOwner::Addon => CheckName::Addons,
        ObjectOwner::Unspecified
        | ObjectOwner::Kubeadm
        | ObjectOwner::Role
        | ObjectOwner::Labels => CheckName::ClusterObjects,
    };
    (name, RepairKind::RestoreObjects, "")
}

/// `None` without objects. They belong to one check.
pub fn finding(objects: &[&MissingObject]) -> Option<Finding> {
    let first = objects.first()?;
    let (name, repair, _) = check(first);
    let mut names = Vec::from_iter(
        objects
            .iter()
            .take(MAX_NAMED)
            .map(|object| object.name.clone()),
    );
    names.extend(
        (objects.len() > MAX_NAMED).then(|| format!("and {} more", objects.len() - MAX_NAMED)),
    );
    let otherwise = match first.owner() {
        ObjectOwner::KubeProxy => {
            "; if the pod network replaces it, set `proxy: {disabled: true}` in the ClusterConfiguration"
        }
        ObjectOwner::Dns => {
            "; if another DNS replaces it, set `dns: {disabled: true}` in the ClusterConfiguration"
        }
        ObjectOwner::Addon => {
            ", which runs the Jobs of a deleted namespace again; or remove the add-on from kubernetes.addons"
        }
        ObjectOwner::Unspecified
        | ObjectOwner::Kubeadm
        | ObjectOwner::Node
        | ObjectOwner::Role
        | ObjectOwner::Labels => "",
    };
    let problem = Problem::new(
        Code::ObjectMissing,
        format!("the cluster lacks {}", names.join(", ")),
    )
    .because("it was deleted, or the API server has not accepted it")
    .next(format!("quorate repair {name}{otherwise}; to do without an object, list it in ignorePreflightErrors, as in {}", exemption(first)));
    Some(Finding::new(name, Severity::Fatal, Some(problem)).with_repair(repair))
}

/// Replaces the findings that report only the symptoms.
pub fn overlay(spec: &Spec, missing: &[MissingObject], lines: &mut Vec<CheckLine>) {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for object in missing.iter().filter(|object| is_asked_for(spec, object)) {
        let (name, _, node) = check(object);
        groups
            .entry((name.to_string(), node))
            .or_default()
            .push(object);
    }
    for ((name, node), objects) in groups {
        let (category, node) = match node {
            "" => (Category::Cluster, spec.cluster.name.as_str()),
            _ => (Category::Node, node),
        };
        lines.retain(|line| {
            line.node != node || line.finding.as_ref().is_none_or(|other| other.name != name)
        });
        lines.extend(finding(&objects).map(|it| CheckLine::new(category, node, it)));
    }
}

/// The pods have addresses that other nodes no longer route there. A reboot renews them and the interfaces of any pod network.
pub fn stale_subnet(node: &str, subnet: &str) -> Finding {
    let problem = Problem::new(
        Code::PodSubnetChanged,
        format!("the machine still uses the pod subnet {subnet}, but its Node has another"),
    )
    .at(node)
    .because("the Node was deleted and has been registered again");
    Finding::new(CheckName::CNIInterfaces, Severity::Fatal, Some(problem))
        .with_repair(RepairKind::Reboot)
}

/// What one control plane misses and no other finds. The one that has put an object back finds it first.
pub fn agreed(all: &[&Inventory]) -> Vec<MissingObject> {
    let mut agreed = Vec::<MissingObject>::new();
    for object in all.iter().flat_map(|seen| &seen.missing) {
        let is_in = |others: &[MissingObject]| others.iter().any(|other| other.name == object.name);
        if object.owner() != ObjectOwner::Unspecified
            && !is_in(&agreed)
            && all.iter().all(|seen| is_in(&seen.missing))
        {
            agreed.push(object.clone());
        }
    }
    agreed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_control_plane_hides_no_deleted_object() {
        let [new, old] = [ObjectOwner::Unspecified, ObjectOwner::Kubeadm].map(|owner| Inventory {
            missing: vec![MissingObject {
                owner: owner.into(),
                ..MissingObject::default()
            }],
            known: true,
        });
        assert_eq!(agreed(&[&new, &old, &old]), old.missing);
        assert_eq!(agreed(&[&old, &Inventory::default()]), []);
    }
}
