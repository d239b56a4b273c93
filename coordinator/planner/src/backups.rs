//! Which volumes are backed up, which of them together, and when.

use crate::health::volumes::{Data, data};
use crate::model::{Claim, ClaimPhase, Inputs, NodeName, Time, VolumeSource};
use std::collections::BTreeSet;

const MINUTE_MS: u64 = 60_000;
/// Data from before an update may not fit the add-ons of a later backup of the cluster. This limits what a series of changes costs.
const AFTER_CHANGE_MS: u64 = 60 * MINUTE_MS;
/// The pause after a failure doubles between these. Each attempt may pause pods.
const RETRY_MS: std::ops::RangeInclusive<u64> = 2 * MINUTE_MS..=360 * MINUTE_MS;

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

/// Claims that share pods, so that only copies of one instant fit together.
#[derive(Clone, Debug, PartialEq)]
pub struct Group {
    pub node: NodeName,
    pub claims: Vec<Claim>,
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
    #[error("the agent on {0} is too old")]
    AgentTooOld(NodeName),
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
    match cx.facts.volumes.unable.contains(node) {
        true => Err(LeftOut::AgentTooOld(node.clone())),
        false => Ok(node.clone()),
    }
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
        let mut pods = BTreeSet::from_iter(own.map(|mount| mount.pod.as_str()));
        let (related, others): (Vec<_>, _) = (groups.into_iter())
            .partition(|(theirs, group)| group.node == node && !theirs.is_disjoint(&pods));
        let mut claims = Vec::new();
        for (theirs, group) in related {
            pods.extend(theirs);
            claims.extend(group.claims);
        }
        claims.push(claim.clone());
        groups = others;
        groups.push((pods, Group { node, claims }));
    }
    groups.into_iter().map(|(_, group)| group).collect()
}

/// What has become of a claim's backups.
#[derive(Clone, Copy, Debug, Default)]
pub struct History {
    /// The newest one for the current recipients, and of the directory that the volume has now.
    pub taken: Option<Time>,
    pub addons_have_changed: bool,
    /// How many attempts have failed since, and when the last did.
    pub failed: Option<(u32, Time)>,
}

/// A time in the future is from before the clock was set back, and must not put the backup off for ever.
pub fn is_due(history: History, every_ms: u64, now: Time) -> bool {
    let age = |time: Time| now.0.abs_diff(time.0);
    if let Some((attempts, last)) = history.failed {
        let pause_ms = RETRY_MS.start() << attempts.saturating_sub(1).min(16);
        return age(last) >= pause_ms.min(*RETRY_MS.end()).min(every_ms);
    }
    let wait_ms = match history.addons_have_changed {
        true => every_ms.min(AFTER_CHANGE_MS),
        false => every_ms,
    };
    history.taken.is_none_or(|taken| age(taken) >= wait_ms)
}
