//! What uploading, restoring and verifying backups needs from the engine.

use super::Engine;
use crate::agents::AgentState;
use crate::execute::orders::{self, RESTORE_SECONDS};
use crate::execute::query;
use crate::execute::snapshots::{self, Purpose};
use crate::shared::Shared;
use prost::Message;
use quorate_planner::backups::Coverage;
use quorate_planner::history::age::Observer;
use quorate_planner::history::schedule::{Facts, HeldSnapshot};
use quorate_planner::history::{Identity, Point};
use quorate_planner::model::{ClaimUid, Reading, Time};
use quorate_planner::unattended::Work;
use quorate_proto::kubeadm::encryption;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::*;
use quorate_spec::export;
use quorate_spec::settings::digest;
use quorate_state::ClusterRecord;
use quorate_state::backups::{SiteReport, snapshot_of, volume_backup};
use quorate_store::Key;
use std::collections::BTreeMap;
use ulid::Ulid;
use zeroize::Zeroizing;

const EXPORT_SECONDS: u32 = 30;

/// What is known of a cluster's backups now.
pub struct Known {
    pub identity: Identity,
    pub report: SiteReport,
    pub now: Reading,
}

impl Known {
    pub fn of(shared: &Shared, record: &ClusterRecord) -> Self {
        let location = record
            .spec
            .backups
            .as_ref()
            .map(|it| it.location.to_string());
        let report = shared.backups.get(&record.name);
        let report = report.filter(|it| location.as_ref() == Some(&it.location));
        Known {
            identity: identity(shared, record),
            report: report.unwrap_or_default(),
            now: shared.steady_clock().now(),
        }
    }

    pub fn observer(&self) -> Observer<'_> {
        Observer {
            site: &self.identity.site,
            now: self.now,
        }
    }

    pub fn newest(&self) -> Option<&Point> {
        self.report.history.as_ref()?.newest(&self.identity)
    }

    /// The data that a restore of the claim would bring.
    pub fn newest_of(&self, uid: &ClaimUid) -> Option<VolumeBackup> {
        let claim = self
            .report
            .history
            .as_ref()?
            .current(&self.identity)?
            .claim(uid)?;
        Some(volume_backup(claim, claim.data.as_ref()?, self.observer()))
    }

    /// The last data that this site has stored of a claim that may be gone.
    pub fn last_of(&self, uid: &ClaimUid) -> Option<VolumeBackup> {
        let points = self.report.history.as_ref()?.of_site(&self.identity.site);
        let mut stored = points.iter().rev().flat_map(|point| point.data());
        let (claim, data) = stored.find(|(claim, _)| claim.uid == *uid)?;
        Some(volume_backup(claim, data, self.observer()))
    }
}

/// A cluster becomes another site when it is restored, and when its coordinator is, because the former one may still run.
pub fn identity(shared: &Shared, record: &ClusterRecord) -> Identity {
    let coordinator: Option<u64> = shared.store.read(&Key::restored()).unwrap_or_default();
    let origin = record.origin.as_ref();
    Identity {
        cluster: record.name.clone(),
        cluster_id: record.id.clone(),
        site: digest(&(&record.id, origin.map(|it| &it.id), coordinator)),
        origin: origin.and_then(|it| it.point.clone()),
        is_rehearsal: record.is_rehearsal(),
    }
}

pub fn held_snapshot(record: &ClusterRecord, line: &SnapshotLine) -> Option<HeldSnapshot> {
    let info = line.snapshot.as_ref()?;
    let mut before_update = record.update.snapshot.iter();
    Some(HeldSnapshot {
        node: line.node.clone(),
        snapshot: snapshot_of(info),
        requested: Time(Ulid::from_string(&info.id).ok()?.timestamp_ms()),
        precedes_update: before_update.any(|(_, id)| *id == info.id),
    })
}

/// What a cluster's backup holds besides the snapshot.
pub struct Settings {
    pub file: String,
    pub attachments: BTreeMap<String, String>,
    pub keys: JoinMaterial,
}

impl Engine {
    /// The facts for the schedule of restore points, as far as the engine has them. It waits briefly for claims that are unknown.
    pub async fn backup_facts(&self, record: &ClusterRecord) -> Facts {
        let shared = &self.shared;
        let spec = &record.spec;
        let coverage = match spec.has_kubernetes() {
            true => self.volume_coverage(record, &[]).await.ok(),
            false => Some(Coverage::default()),
        };
        let listed = snapshots::list(shared, &record.name).unwrap_or_default();
        let of_member = |line: &&SnapshotLine| line.connected && record.is_etcd_member(&line.node);
        let held = listed.snapshots.iter().filter(of_member);
        let is_free =
            !snapshots::is_busy(shared, record) || shared.may_start(&record.name, Work::Backup);
        let ms = |seconds: u32| 1_000 * u64::from(seconds);
        let backups = spec.backups.as_ref();
        Facts {
            keep_ms: backups.map_or(u64::MAX, |it| ms(it.keep_seconds)),
            is_thinned: spec.volume_schedule().is_some_and(|it| it.is_thinned),
            recipients: String::from_iter(backups.map(|it| digest(&it.recipients))),
            data_every_ms: spec.volume_schedule().map(|it| ms(it.every_seconds)),
            snapshot_every_ms: spec.snapshots.every_seconds.map(ms),
            is_ready: is_free && snapshots::can_take_snapshot(shared, record),
            is_restoring: record.restore.is_some(),
            revision: record.revision,
            addons: digest(&spec.manifests),
            snapshots: Vec::from_iter(held.filter_map(|line| held_snapshot(record, line))),
            coverage,
            endpoint: endpoint(record),
            ..Facts::default()
        }
    }

    /// Takes the snapshot of a restore point. It does not shorten the members' own history of snapshots.
    pub async fn snapshot_for_point(
        &self,
        caller: &str,
        request: CreateSnapshotRequest,
    ) -> Result<CreateSnapshotResponse, Problem> {
        snapshots::create(&self.shared, caller, &request, Purpose::RestorePoint).await
    }

    /// Whether the cluster has been formed or restored here, and a connected machine holds a part of it.
    pub fn is_running(&self, record: &ClusterRecord) -> bool {
        let holds_it = |agent: &AgentState| {
            agent.connected && agent.markers().is_some_and(|it| it.cluster_id == record.id)
        };
        record.restore.is_none() && self.shared.agents_of(record).values().any(holds_it)
    }

    pub async fn backup_settings(&self, record: &ClusterRecord) -> Result<Settings, Problem> {
        let store = &self.shared.store;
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

/// How people tell the sites of a cluster apart.
pub fn endpoint(record: &ClusterRecord) -> String {
    let own = record
        .spec
        .cluster
        .endpoint
        .as_ref()
        .map(|it| it.host.clone());
    let first = record.spec.nodes.iter().next();
    own.or(first.map(|node| node.config.address.clone()))
        .unwrap_or_default()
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
