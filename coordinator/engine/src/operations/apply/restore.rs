//! An apply that bootstraps a lost cluster from its backup. The cluster keeps its ID, and everything else about its machines starts anew.

use crate::agents::AgentState;
use crate::operations::admission::Admission;
use crate::shared::Shared;
use quorate_planner::model::KeyRotation;
use quorate_proto::v1::{Code, Problem, Restore};
use quorate_spec::Spec;
use quorate_state::ClusterRecord;
use quorate_state::backups::Origin;
use quorate_state::records::{IsolationRecord, KeysRecord};
use quorate_store::Key;
use quorate_text::names::named;
use std::collections::BTreeSet;
use ulid::Ulid;

/// Returns the restore unless the request only continues it, in which case it is an ordinary apply.
pub fn beginning<'a>(
    admission: &Admission<'_>,
    restore: Option<&'a Restore>,
    existing: Option<&ClusterRecord>,
) -> Result<Option<&'a Restore>, Problem> {
    let Some(restore) = restore else {
        return Ok(None);
    };
    if !admission.caller.starts_with("admin/") {
        return Err(
            Problem::new(Code::DeniedBackups, "only an admin may restore a cluster")
                .next("ask an admin"),
        );
    }
    if [&restore.cluster_id, &restore.snapshot]
        .iter()
        .any(|it| Ulid::from_string(it).is_err())
    {
        return Err(
            Problem::new(Code::BackupDamaged, "the backup has an invalid ID")
                .next("choose another backup"),
        );
    }
    let continues = |old: &ClusterRecord| {
        old.restore.as_ref() == Some(&restore.snapshot)
            && !holders(admission.shared, restore, [&old.spec]).is_empty()
    };
    let Some(continued) = existing.filter(|old| continues(old)) else {
        return Ok(Some(restore));
    };
    let name = &continued.name;
    match continued.is_rehearsal() == restore.rehearsal {
        true => Ok(None),
        false => Err(Problem::new(
            Code::RefusedRestore,
            "the unfinished restore differs in --rehearsal",
        )
        .at(name)
        .next(format!(
            "repeat the first command\nto start over: quorate cluster forget {name} --reset"
        ))),
    }
}

/// The connected machines that hold a part of the cluster.
fn holders<'a>(
    shared: &Shared,
    restore: &Restore,
    specs: impl IntoIterator<Item = &'a Spec>,
) -> BTreeSet<&'a str> {
    let holds = |name: &&str| {
        let agent = shared.connected(name);
        let markers = agent.as_ref().and_then(AgentState::markers);
        markers.is_some_and(|markers| markers.cluster_id == restore.cluster_id)
    };
    specs
        .into_iter()
        .flat_map(|it| &it.nodes)
        .map(|it| it.config.name.as_str())
        .filter(holds)
        .collect()
}

pub fn refusals(
    shared: &Shared,
    restore: &Restore,
    spec: &Spec,
    lost: Option<&ClusterRecord>,
) -> Vec<Problem> {
    let name = &spec.cluster.name;
    let refusal = |what: String| Problem::new(Code::RefusedRestore, what).at(name);
    let mut refusals = Vec::new();
    if lost.is_some_and(|it| it.id != restore.cluster_id) {
        let next = format!("to give it up for the backup: quorate cluster forget {name} --reset");
        refusals.push(
            refusal(format!(
                "{name} is another cluster than the one in the backup"
            ))
            .next(next),
        );
    }
    let holders = Vec::from_iter(holders(
        shared,
        restore,
        lost.map(|it| &it.spec).into_iter().chain([spec]),
    ));
    let unfinished = lost.and_then(|record| record.restore.as_ref());
    let point = lost.and_then(|record| record.origin.as_ref()?.point.as_ref());
    let unfinished = unfinished.map(|snapshot| point.unwrap_or(snapshot));
    if let Some(backup) = unfinished.filter(|_| !holders.is_empty()) {
        refusals.push(refusal(format!("the restore of backup {backup} has not finished")).next(format!(
            "to continue it, add --backup {backup}\nto start over: quorate cluster forget {name} --reset"
        )));
    } else if !holders.is_empty() {
        refusals.push(refusal(format!("the cluster still exists on {}", named(&holders))).next(format!(
            "if an etcd member is left: quorate cluster recover {name}\nto delete what is left and restore the backup: quorate cluster forget {name} --reset"
        )));
    }
    let nodes = spec.nodes.iter();
    for agent in nodes.filter_map(|node| shared.connected(&node.config.name)) {
        if agent.report.is_none() {
            refusals.push(
                refusal(format!("{} has not reported yet", agent.name))
                    .next("run the command again"),
            );
        }
    }
    refusals
}

/// The keys in the backup include the new ones, and every server gets them. The request that continues the rotation chooses its nodes.
fn key_rotation(restore: &Restore) -> Option<KeyRotation> {
    Some(KeyRotation {
        nodes: BTreeSet::new(),
        todo: BTreeSet::new(),
        drained: None,
        pods_since: None,
        ..serde_json::from_str::<KeyRotation>(&restore.key_rotation).ok()?
    })
}

/// The lost site's settings of notifications. A rehearsal gets none, and a coordinator that has its own keeps those.
pub fn notifications(shared: &Shared, restore: &Restore) -> Option<serde_json::Value> {
    let has_own = shared.store.revision_of(&Key::notifications()).is_some();
    let settings = serde_json::from_str(&restore.notifications).ok();
    settings.filter(|_| !restore.rehearsal && !has_own)
}

pub fn warnings(restore: &Restore, spec: &Spec, lost: Option<&ClusterRecord>) -> Vec<String> {
    let mut warnings = vec![match restore.rehearsal {
        true => "this is a rehearsal: the copy makes no backups and deletes none, but its pods reach whatever the original's do, such as a mail server".to_owned(),
        false => "the lost machines must never start again: they would serve the same cluster beside the restored one".to_owned(),
    }];
    let former = lost
        .iter()
        .flat_map(|it| &it.spec.nodes)
        .map(|it| it.config.name.as_str());
    let former = Vec::from_iter(former.filter(|it| spec.node(it).is_none()));
    warnings.extend((!former.is_empty()).then(|| {
        format!(
            "{} are not in the file; revoke their agents: quorate node revoke NAME",
            named(&former)
        )
    }));
    warnings.extend(key_rotation(restore).map(|_| {
        "the backup is from an unfinished key rotation; after the restore, quorate status says how to continue it".to_owned()
    }));
    let backups = spec.backups.iter().filter(|_| !restore.rehearsal);
    warnings.extend(backups.map(|it| {
        format!(
            "the restored cluster adds restore points to {}, and deletes the lost site's there after keepFor",
            it.location
        )
    }));
    warnings
}

pub fn record(
    shared: &Shared,
    restore: &Restore,
    spec: Spec,
    lost: Option<&ClusterRecord>,
) -> ClusterRecord {
    // A machine that was reset refuses the generations that it has seen, and the coordinator may have forgotten them.
    let after = |known: Option<u64>| known.unwrap_or_default().max(shared.now_ms() / 1_000);
    // The CLI has given this node the snapshot.
    let bootstrap_node = spec.etcd_members().next().map(|it| it.config.name.clone());
    ClusterRecord {
        revision: after(lost.map(|it| it.revision)),
        isolation: IsolationRecord {
            generation: after(lost.map(|it| it.isolation.generation)),
            ..IsolationRecord::default()
        },
        bootstrap_node,
        operation: lost.and_then(|it| it.operation.clone()),
        restore: Some(restore.snapshot.clone()),
        origin: Some(Origin {
            id: shared.new_id().to_string(),
            point: Some(restore.point.clone()),
            is_rehearsal: restore.rehearsal,
        }),
        issued: serde_json::from_str(&restore.issued_certificate).ok(),
        keys: KeysRecord {
            rotation: key_rotation(restore),
            ..KeysRecord::default()
        },
        ..ClusterRecord::new(restore.cluster_id.clone(), spec)
    }
}
