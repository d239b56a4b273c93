//! The `deadNodes` section: what to do about nodes that stay unreachable.

use super::FieldError;
use super::duration::seconds_in;
use super::file::{ClusterFile, DeadPolicy, Role};
use quorate_planner::controllers::dead::MIN_FENCED_AFTER_MS;
use quorate_planner::model::{DeadNodePolicy, DeadNodeSettings};
use std::ops::RangeInclusive;

/// A kubelet renews its lease every 10 s, so a shorter time would mistake one late renewal for a dead node. After five minutes Kubernetes
/// evicts pods itself, so a much longer time is useless.
const AFTER: RangeInclusive<u32> = 15..=3_600;

/// A slow boot or a file system check must not get a machine purged.
const PURGE_AFTER: RangeInclusive<u32> = 300..=30 * 24 * 3_600;

pub fn resolve(file: &ClusterFile) -> Result<DeadNodeSettings, FieldError> {
    let section = &file.dead_nodes;
    let mut resolved = DeadNodeSettings {
        policy: match section.policy {
            DeadPolicy::Off => DeadNodePolicy::Off,
            DeadPolicy::Taint => DeadNodePolicy::Taint,
            DeadPolicy::Fence => DeadNodePolicy::Fence,
            DeadPolicy::Purge => DeadNodePolicy::Purge,
        },
        ..DeadNodeSettings::default()
    };
    let min_after = match resolved.policy {
        DeadNodePolicy::Off | DeadNodePolicy::Taint => *AFTER.start(),
        DeadNodePolicy::Fence | DeadNodePolicy::Purge => {
            resolved.after_ms = MIN_FENCED_AFTER_MS;
            u32::try_from(MIN_FENCED_AFTER_MS / 1_000).unwrap_or(*AFTER.end())
        }
    };
    if !file.distribution.has_kubernetes() && resolved.policy != DeadNodePolicy::Off {
        let wrong = "a standalone etcd cluster has no pods to evict, so the policy must be `off`";
        return Err(("deadNodes.policy", wrong.to_owned()));
    }
    if let Some(text) = section.after.as_deref() {
        let expected = format!("from {min_after}s to 1h, such as {min_after}s or 2m");
        let after = seconds_in("deadNodes.after", text, min_after..=*AFTER.end(), &expected)?;
        resolved.after_ms = u64::from(after) * 1_000;
    }
    if let Some(text) = section.purge_after.as_deref() {
        let expected = "from 5m to 30d, such as 1h";
        let after = seconds_in("deadNodes.purgeAfter", text, PURGE_AFTER, expected)?;
        resolved.purge_after_ms = u64::from(after) * 1_000;
    }
    let has = |role: Role| {
        file.nodes
            .iter()
            .filter(|it| it.roles.contains(&role))
            .count()
    };
    resolved.min_healthy_control_planes = minimum(
        "deadNodes.minHealthyControlPlanes",
        section.min_healthy_control_planes,
        has(Role::ControlPlane),
        "control planes",
    )?;
    resolved.min_healthy_workers = minimum(
        "deadNodes.minHealthyWorkers",
        section.min_healthy_workers,
        has(Role::Worker),
        "workers",
    )?;
    Ok(resolved)
}

/// Rejects a minimum above the number of nodes, because it would block every action.
fn minimum(
    field: &'static str,
    minimum: Option<u32>,
    present: usize,
    what: &str,
) -> Result<Option<usize>, FieldError> {
    let Some(minimum) = minimum.map(|it| usize::try_from(it).unwrap_or(usize::MAX)) else {
        return Ok(None);
    };
    if minimum > present {
        let wrong = format!("{minimum} exceeds the number of {what} in the file ({present})");
        return Err((field, wrong));
    }
    Ok(Some(minimum))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file;

    fn resolved(distribution: &str, policy: &str) -> Result<DeadNodeSettings, &'static str> {
        let role = match distribution {
            "etcd" => "etcd",
            _ => "control-plane",
        };
        let text = format!(
            "name: c\ndistribution: {distribution}\nnodes:\n- {{name: n1, roles: [{role}]}}\n- {{name: n2, roles: [worker]}}\ndeadNodes: {policy}\n"
        );
        resolve(&file::parse(&text).expect("a file")).map_err(|(field, _)| field)
    }

    #[test]
    fn policies_times_and_numbers() {
        assert_eq!(resolved("kubeadm", "{}"), Ok(DeadNodeSettings::default()));
        let all = "{policy: taint, after: 1m, minHealthyControlPlanes: 1, minHealthyWorkers: 0}";
        let expected = DeadNodeSettings {
            policy: DeadNodePolicy::Taint,
            after_ms: 60_000,
            min_healthy_control_planes: Some(1),
            min_healthy_workers: Some(0),
            ..DeadNodeSettings::default()
        };
        assert_eq!(resolved("kubeadm", all), Ok(expected));
        let purge = resolved("kubeadm", "{policy: purge, purgeAfter: 5m}").expect("a policy");
        let times = (purge.policy, purge.after_ms, purge.purge_after_ms);
        assert_eq!(times, (DeadNodePolicy::Purge, 18_000, 300_000));
        assert_eq!(resolved("etcd", "{policy: taint}"), Err("deadNodes.policy"));
        for (policy, field) in [
            ("{after: 14s}", "after"),
            ("{policy: fence, after: 17s}", "after"),
            ("{purgeAfter: 1m}", "purgeAfter"),
            ("{after: 2h}", "after"),
            ("{after: soon}", "after"),
            ("{minHealthyWorkers: 2}", "minHealthyWorkers"),
            ("{minHealthyControlPlanes: 2}", "minHealthyControlPlanes"),
        ] {
            let found = resolved("kubeadm", policy).unwrap_err();
            assert_eq!(found, format!("deadNodes.{field}"), "{policy}");
        }
    }
}
