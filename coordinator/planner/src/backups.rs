//! Which volumes are backed up, and which of them together.

use crate::health::volumes::{Data, data};
use crate::model::{Claim, ClaimPhase, Inputs, NodeName, VolumeSource};
use std::collections::{BTreeMap, BTreeSet};

/// A pod that mounts a claim.
#[derive(Clone, Debug)]
pub struct Mount {
    pub claim: String,
    /// `NAMESPACE/NAME`.
    pub pod: String,
    pub node: Option<NodeName>,
    /// An annotation leaves the volume out of backups.
    pub is_excluded: bool,
}

/// Each of the groups of an instant has a process on its node, and a thread in the coordinator.
const MAX_GROUPS_AT_ONCE: usize = 64;
/// Each also has one of its agent's connections.
const MAX_GROUPS_OF_A_NODE: usize = 16;

/// Claims that share pods, so that only copies of one instant fit together.
#[derive(Clone, Debug, PartialEq)]
pub struct Group {
    pub node: NodeName,
    pub claims: Vec<Claim>,
    /// A pod that has a node mounts one of the claims.
    pub is_in_use: bool,
}

impl Group {
    /// The groups with the same result belong to one application. That is their namespace, unless the cluster runs a vendor's application.
    pub fn application(&self, is_one_application: bool) -> Option<&str> {
        let claim = self.claims.first().filter(|_| !is_one_application)?;
        claim.name.split('/').next()
    }
}

/// Groups whose pods are paused at a common moment.
#[derive(Debug, PartialEq)]
pub struct Instant<'a> {
    pub groups: Vec<&'a Group>,
    /// Its application has too many groups for one instant, and this is not its first.
    pub is_overflow: bool,
}

impl Instant<'_> {
    fn has_room_for(&self, group: &Group) -> bool {
        let on_its_node = self.groups.iter().filter(|it| it.node == group.node);
        self.groups.len() < MAX_GROUPS_AT_ONCE && on_its_node.count() < MAX_GROUPS_OF_A_NODE
    }

    /// Whether no pod used the claim when the backup began.
    pub fn was_unused(&self, claim: &Claim) -> bool {
        let unused = self.groups.iter().filter(|group| !group.is_in_use);
        let mut claims = unused.flat_map(|group| &group.claims);
        claims.any(|it| it.uid == claim.uid)
    }
}

/// The groups that are in use get their places first.
pub fn instants(groups: &[Group], is_one_application: bool) -> Vec<Instant<'_>> {
    let mut applications = BTreeMap::<_, Vec<Instant>>::new();
    let mut groups = Vec::from_iter(groups);
    groups.sort_by_key(|group| !group.is_in_use);
    for group in groups {
        let own = applications
            .entry(group.application(is_one_application))
            .or_default();
        let is_overflow = !own.is_empty();
        match own.iter_mut().find(|it| it.has_room_for(group)) {
            Some(instant) => instant.groups.push(group),
            None => own.push(Instant {
                groups: vec![group],
                is_overflow,
            }),
        }
    }
    applications.into_values().flatten().collect()
}

/// The wanted groups, with the rest of their applications.
pub fn with_their_applications(
    all: &[Group],
    is_one_application: bool,
    is_wanted: impl Fn(&Group) -> bool,
) -> Vec<Group> {
    let wanted = all.iter().filter(|group| is_wanted(group));
    let applications =
        BTreeSet::from_iter(wanted.map(|group| group.application(is_one_application)));
    let belongs = |group: &&Group| applications.contains(&group.application(is_one_application));
    all.iter().filter(belongs).cloned().collect()
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LeftOut {
    #[error("it is not on a node's disk, so its storage system has to back it up")]
    Elsewhere,
    #[error("it is a raw block device")]
    Block,
    #[error("the annotation backup.velero.io/backup-volumes-excludes names it")]
    Excluded,
    #[error("its data is missing")]
    Missing,
    #[error("no pod mounts it, and it can be found only through one")]
    Unmounted,
    #[error("it is a hostPath volume with pods on several nodes")]
    OnSeveralNodes,
    #[error("its path contains quorate's own volumes")]
    ContainsRoot,
}

impl LeftOut {
    /// Whether the claim may be copied again later, so that a restore point lacks it meanwhile.
    pub fn may_pass(&self) -> bool {
        use LeftOut::*;
        match self {
            Missing | Unmounted => true,
            Elsewhere | Block | Excluded | OnSeveralNodes | ContainsRoot => false,
        }
    }
}

/// What a backup of a cluster's volumes has to cover.
#[derive(Clone, Debug, Default)]
pub struct Coverage {
    pub groups: Vec<Group>,
    pub left_out: Vec<(Claim, LeftOut)>,
}

impl Coverage {
    pub fn claims(&self) -> impl Iterator<Item = (&Claim, Option<&LeftOut>)> {
        let covered = self.groups.iter().flat_map(|group| &group.claims);
        let left_out = self.left_out.iter().map(|(claim, why)| (claim, Some(why)));
        covered.map(|claim| (claim, None)).chain(left_out)
    }
}

/// The node on which a bound claim is read.
pub fn source(cx: Inputs<'_>, claim: &Claim, mounts: &[Mount]) -> Result<NodeName, LeftOut> {
    let mounts = Vec::from_iter(mounts.iter().filter(|mount| mount.claim == claim.name));
    let nodes = BTreeSet::from_iter(mounts.iter().filter_map(|mount| mount.node.as_ref()));
    let root = std::path::Path::new(&cx.desired.volumes.root);
    let node = match (claim.source, &claim.node, nodes.first()) {
        (VolumeSource::Elsewhere, ..) => Err(LeftOut::Elsewhere),
        (VolumeSource::Block, ..) => Err(LeftOut::Block),
        _ if mounts.iter().any(|mount| mount.is_excluded) => Err(LeftOut::Excluded),
        _ if claim.awaits_restore() || data(cx, claim) == Data::Missing => Err(LeftOut::Missing),
        _ if claim.path.iter().any(|path| root.starts_with(path)) => Err(LeftOut::ContainsRoot),
        (VolumeSource::Driver, _, None) | (_, None, None) => Err(LeftOut::Unmounted),
        (_, Some(node), _) => Ok(node),
        (_, None, Some(_)) if nodes.len() > 1 => Err(LeftOut::OnSeveralNodes),
        (_, None, Some(node)) => Ok(*node),
    }?;
    Ok(node.clone())
}

pub fn bound<'a>(cx: Inputs<'a>) -> impl Iterator<Item = &'a Claim> {
    let claims = cx.facts.volumes.claims().iter();
    claims.filter(|claim| claim.phase == ClaimPhase::Bound)
}

pub fn groups(cx: Inputs<'_>, mounts: &[Mount]) -> Vec<Group> {
    let mut groups: Vec<(BTreeSet<&str>, Group)> = Vec::new();
    for claim in bound(cx) {
        let Ok(node) = source(cx, claim, mounts) else {
            continue;
        };
        let own = mounts.iter().filter(|mount| mount.claim == claim.name);
        let mut is_in_use = own.clone().any(|mount| mount.node.is_some());
        let mut pods = BTreeSet::from_iter(own.map(|mount| mount.pod.as_str()));
        let (related, others): (Vec<_>, _) = (groups.into_iter())
            .partition(|(theirs, group)| group.node == node && !theirs.is_disjoint(&pods));
        let mut claims = Vec::new();
        for (theirs, group) in related {
            pods.extend(theirs);
            is_in_use |= group.is_in_use;
            claims.extend(group.claims);
        }
        claims.push(claim.clone());
        groups = others;
        let group = Group {
            node,
            claims,
            is_in_use,
        };
        groups.push((pods, group));
    }
    groups.into_iter().map(|(_, group)| group).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::ClaimUid;

    fn group(namespace: &str, node: &str) -> Group {
        let claim = Claim {
            name: format!("{namespace}/data"),
            ..Claim::default()
        };
        Group {
            node: NodeName(node.to_owned()),
            claims: vec![claim],
            is_in_use: true,
        }
    }

    fn sizes(groups: &[Group], is_one_application: bool) -> Vec<(usize, bool)> {
        let instants = instants(groups, is_one_application).into_iter();
        instants
            .map(|it| (it.groups.len(), it.is_overflow))
            .collect()
    }

    #[test]
    fn an_application_has_one_instant_while_its_nodes_have_room() {
        let groups = [group("a", "n1"), group("b", "n1"), group("a", "n2")];
        assert_eq!(sizes(&groups, false), [(2, false), (1, false)]);
        assert_eq!(sizes(&groups, true), [(3, false)]);
        let on_n2 = |group: &Group| group.node.0 == "n2";
        assert_eq!(with_their_applications(&groups, false, on_n2).len(), 2);
        let crowded = [vec![group("a", "n1"); 17], vec![group("a", "n2")]].concat();
        assert_eq!(sizes(&crowded, false), [(17, false), (1, true)]);
    }

    #[test]
    fn claims_in_use_get_the_common_instant() {
        let numbered = |number: usize| {
            let mut group = group("a", "n1");
            group.claims[0].uid = ClaimUid(number.to_string());
            group.is_in_use = number == 100;
            group
        };
        let groups = Vec::from_iter((0..=100).map(numbered));
        let instants = instants(&groups, false);
        let (first, last) = (&instants[0], instants.last().unwrap());
        assert!(!first.is_overflow && last.is_overflow);
        assert_eq!(first.groups[0], &groups[100]);
        let (used, unused) = (&groups[100].claims[0], &groups[99].claims[0]);
        assert!(!first.was_unused(used));
        assert!(last.was_unused(unused));
    }
}
