//! What uploading, restoring and verifying backups needs from the engine, and how the backups of a cluster are judged.

use super::Engine;
use crate::execute::orders::{self, RESTORE_SECONDS};
use crate::execute::{query, snapshots};
use crate::shared::Shared;
use prost::Message;
use quorate_planner::model::Capability;
use quorate_planner::unattended::Work;
use quorate_proto::kubeadm::{encryption, security};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use quorate_spec::export;
use quorate_state::ClusterRecord;
use quorate_store::Key;
use std::collections::BTreeMap;
use std::sync::Arc;
use zeroize::Zeroizing;

const EXPORT_SECONDS: u32 = 30;

/// A cluster with `backups`.
pub struct Target {
    pub record: Arc<ClusterRecord>,
    /// No operation holds the backup back, and etcd has a quorum.
    pub is_ready: bool,
    /// The snapshots that connected members hold, newest first.
    pub snapshots: Vec<(String, SnapshotInfo)>,
}

/// What a cluster's backup holds besides the snapshot.
pub struct Settings {
    pub file: String,
    pub attachments: BTreeMap<String, String>,
    pub keys: JoinMaterial,
}

impl Engine {
    pub fn backup_targets(&self) -> Vec<Target> {
        let shared = &self.shared;
        let target = |record: Arc<ClusterRecord>| {
            let lines = snapshots::list(shared, &record.name)
                .unwrap_or_default()
                .snapshots
                .into_iter();
            let of_member =
                |line: &SnapshotLine| line.connected && record.is_etcd_member(&line.node);
            Target {
                is_ready: (!snapshots::is_busy(shared, &record)
                    || shared.may_start(&record.name, Work::Backup))
                    && snapshots::can_take_snapshot(shared, &record),
                snapshots: lines
                    .filter(of_member)
                    .filter_map(|it| Some((it.node, it.snapshot?)))
                    .collect(),
                record,
            }
        };
        let records = shared.cached_clusters().into_iter().map(|it| it.record);
        records
            .filter(|it| it.spec.backups.is_some())
            .map(target)
            .collect()
    }

    pub async fn backup_settings(&self, target: &Target) -> Result<Settings, Problem> {
        let store = &self.shared.store;
        let record = &target.record;
        let applied: Option<String> = store.read(&Key::source(&record.name))?;
        Ok(Settings {
            file: export::file(&record.spec, applied.as_deref()),
            attachments: store
                .read(&Key::source_attachments(&record.name))?
                .unwrap_or_default(),
            keys: keys(&self.shared, record).await?,
        })
    }

    /// Tells the node to fetch the transfer, and waits until it has stored it.
    pub async fn import_snapshot(
        &self,
        caller: &str,
        header: ImportSnapshotHeader,
        transfer: &str,
    ) -> Result<(), Problem> {
        let shared = &self.shared;
        ensure_able(shared, &header.node)?;
        let what = header.snapshot.as_ref().map_or("keys", |it| &it.id);
        let detail = format!("{what:.64} to {:.64}", header.node);
        shared.audit(caller, "import-snapshot", detail).await?;
        let action = ReceiveSnapshot {
            snapshot: header.snapshot,
            transfer: transfer.to_owned(),
            cluster_id: header.cluster_id,
        };
        let order = shared.order(snapshots::SEND_SECONDS, Action::ReceiveSnapshot(action));
        query::send(shared, &header.node, order).await.map(drop)
    }

    pub async fn verify_snapshot(
        &self,
        caller: &str,
        request: ExportSnapshotRequest,
    ) -> Result<VerifySnapshotResponse, Problem> {
        let ExportSnapshotRequest {
            cluster,
            node,
            snapshot,
            keys,
        } = request;
        let shared = &self.shared;
        let record = shared.cluster_entry(&cluster)?.value;
        if !record.is_etcd_member(&node) {
            return Err(
                Problem::new(Code::MissingNode, "the cluster has no such etcd member")
                    .at(node)
                    .next("quorate snapshot list"),
            );
        }
        ensure_able(shared, &node)?;
        let detail = format!("{cluster}: {snapshot:.64} of {node}");
        shared.audit(caller, "verify-snapshot", detail).await?;
        let action = Action::VerifySnapshot(VerifySnapshot {
            for_recovery: false,
            snapshot: snapshot.clone(),
        });
        let order = orders::standalone(shared, &record, &node, RESTORE_SECONDS, action);
        let done =
            shared.query_with_secrets(&node, order, keys.unwrap_or_default().encode_to_vec());
        let result = query::succeeded(done.await?.result.unwrap_or_default())?;
        Ok(VerifySnapshotResponse {
            cluster,
            node,
            snapshot,
            objects: result.objects,
            decryption: result.decryption.map(|boxed| *boxed),
            backup: None,
        })
    }
}

/// The keys of the first control plane that answers, and the files of all: a flag may have been added on only one.
async fn keys(shared: &Shared, record: &ClusterRecord) -> Result<JoinMaterial, Problem> {
    let mut found = None::<JoinMaterial>;
    let mut keyless = None;
    let mut last =
        Problem::new(Code::AgentAway, "no control plane is connected").next("quorate node list");
    for node in record.spec.members().map(|it| &it.config.name) {
        if shared.connected(node).is_none() {
            continue;
        }
        let action = Action::ExportJoinMaterial(ExportJoinMaterial {
            for_node: "a restored cluster".to_owned(),
            member: true,
            backup: true,
        });
        let order = orders::standalone(shared, record, node, EXPORT_SECONDS, action);
        let done = shared.query(node, order).await;
        let sealed = done.and_then(|it| {
            query::succeeded(it.result.unwrap_or_default()).map(|_| Zeroizing::new(it.sealed))
        });
        match sealed {
            Ok(sealed) => {
                let mut material = JoinMaterial::decode(sealed.as_slice()).unwrap_or_default();
                let files = std::mem::take(&mut material.flag_files);
                merge(&mut found.get_or_insert(material).flag_files, files, node);
            }
            // Another control plane may lack the flag only because it is misconfigured.
            Err(problem) if problem.code == Code::RefusedJoin => return Err(problem),
            Err(problem) if problem.code == Code::BackupIncomplete => keyless = Some(problem),
            Err(problem) => last = problem,
        }
    }
    let has_keys = found
        .iter()
        .flat_map(|material| &material.flag_files)
        .any(|file| file.flag == encryption::FLAG);
    match keyless {
        Some(problem) if !has_keys => Err(problem),
        Some(_) | None => found.ok_or(last),
    }
}

/// The first copy of a file wins, but no key is lost. Of two encryption configurations, the one with all keys wins, or else both stay.
fn merge(known: &mut Vec<FlagFile>, files: Vec<FlagFile>, node: &str) {
    let keys = |file: &FlagFile| encryption::keys(&file.content).unwrap_or_default();
    let covers =
        |one: &FlagFile, other: &FlagFile| keys(other).iter().all(|key| keys(one).contains(key));
    for mut file in files {
        match known.iter().position(|first| first.path == file.path) {
            None => known.push(file),
            Some(at) if file.flag != encryption::FLAG || covers(&known[at], &file) => {}
            Some(at) if covers(&file, &known[at]) => known[at] = file,
            Some(_) => {
                file.path += &format!(".{node}");
                known.push(file);
            }
        }
    }
}

/// Older agents leave out an encryption configuration that is not among the cluster file's `files`.
fn lacking_keys(shared: &Shared, record: &ClusterRecord) -> Option<Problem> {
    let spec = &record.spec;
    let is_old = |name: &str| shared.is_too_old(name, Capability::FlagFiles);
    let node = spec
        .members()
        .map(|node| &node.config.name)
        .find(|name| is_old(name))?;
    let is_own = !spec.encrypts_secrets()
        && security::names(&spec.cluster.kubeadm_documents, encryption::FLAG);
    let is_listed = spec
        .files
        .iter()
        .any(|file| file.content.0.contains("EncryptionConfiguration"));
    (is_own && !is_listed).then(|| {
        Problem::new(
            Code::BackupIncomplete,
            "the backups may lack the keys of the Secrets",
        )
        .because(format!(
            "the agent on {node} is too old to send the encryption configuration"
        ))
        .next(format!("quorate node upgrade-agent {node}"))
    })
}

pub fn status(shared: &Shared, record: &ClusterRecord) -> Option<BackupStatus> {
    let location = record.spec.backups.as_ref()?.location.to_string();
    let known = shared
        .backups
        .get(&record.name)
        .filter(|it| it.location == location);
    let mut status = BackupStatus {
        location,
        ..known.unwrap_or_default()
    };
    if record.restore.is_some() && record.operation.is_none() && status.problem.is_none() {
        let problem = Problem::new(
            Code::BackupOverdue,
            "the restore has not finished, which holds uploads back for a day",
        );
        status.problem = Some(
            problem
                .at(&status.location)
                .next("run quorate cluster restore again, or apply the cluster file"),
        );
    }
    status.problem = status.problem.or_else(|| lacking_keys(shared, record));
    Some(status)
}

pub fn finding(record: &ClusterRecord, status: &BackupStatus, now_ms: u64) -> Finding {
    let age_ms = status
        .newest
        .as_ref()
        .map(|it| now_ms.saturating_sub(it.taken_unix_ms.unsigned_abs()));
    let every_seconds = record
        .spec
        .snapshots
        .every_seconds
        .filter(|_| record.active.shutdown().is_none());
    let overdue = |what: String| {
        let cause = match status.total_bytes {
            0 => "a backup is uploaded only while no operation runs and etcd has a quorum",
            _ => "an upload is running",
        };
        Problem::new(Code::BackupOverdue, what)
            .at(&status.location)
            .because(cause)
            .next(format!("quorate status {}", record.name))
    };
    let problem = status.problem.clone().or(match age_ms {
        None => Some(overdue("there is no backup yet".to_owned())),
        Some(age) if every_seconds.is_some_and(|it| age > 2_000 * u64::from(it)) => Some(overdue(
            format!("the newest backup is {} minutes old", age / 60_000),
        )),
        Some(_) => None,
    });
    let severity = if problem.is_some() {
        Severity::Warning
    } else {
        Severity::Ok
    };
    Finding::new(CheckName::Backups, severity, problem)
}

fn ensure_able(shared: &Shared, node: &str) -> Result<(), Problem> {
    match shared.is_too_old(node, Capability::Backups) {
        true => Err(
            Problem::new(Code::AgentTooOld, "its agent is too old for this")
                .at(node)
                .next(format!("quorate node upgrade-agent {node}")),
        ),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_of_every_control_plane_are_kept() {
        let file = |path: &str, keys: &str| FlagFile {
            path: path.into(),
            flag: encryption::FLAG.into(),
            content: format!("resources: [{{providers: [{{aescbc: {{keys: [{keys}]}}}}]}}]").into(),
            ..FlagFile::default()
        };
        let mut known = Vec::new();
        let both = "{name: b, secret: s}, {name: a, secret: s}";
        for keys in [
            "{name: a, secret: s}",
            both,
            "{name: b, secret: s}",
            "{name: c, secret: s}",
        ] {
            merge(&mut known, vec![file("/key", keys)], "n4");
        }
        assert_eq!(
            known,
            [file("/key", both), file("/key.n4", "{name: c, secret: s}")]
        );
    }
}
