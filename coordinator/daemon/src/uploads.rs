//! Uploads the backups of the clusters that have `backups`, one at a time. It stores nothing: the location says what has been uploaded.

mod schedule;

use crate::server::operator::snapshots;
use crate::server::{Components, problem};
use quorate_engine::api::backups::Target;
use quorate_planner::model::{Claim, VolumeSource};
use quorate_proto::coordinators::PACKAGE;
use quorate_proto::v1::{
    ArtifactRef, BackupStatus, Code, CreateSnapshotRequest, ExportSnapshotRequest, Problem,
    SnapshotInfo,
};
use quorate_setup::backup::archive::{self, Contents, Verified};
use quorate_setup::backup::catalog::{Catalog, ClaimEntry, Entry, FORMAT_VERSION};
use quorate_setup::backup::storage::Storage;
use quorate_setup::backup::{self, blocking};
use quorate_spec::backups::Backups;
use quorate_spec::settings::digest;
use quorate_state::ClusterRecord;
use quorate_state::records::COORDINATOR;
use quorate_store::Transaction;
use quorate_system::clock;
use schedule::{Due, Schedule};
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio_stream::StreamExt;
use tokio_util::io::{StreamReader, SyncIoBridge};

const POLL_INTERVAL: Duration = Duration::from_secs(5);

pub async fn run(parts: Components) {
    let mut schedules = BTreeMap::<String, Schedule>::new();
    while parts.epoch.newer().is_none() {
        let targets = parts.engine.backup_targets();
        schedules.retain(|id, schedule| {
            let mut records = targets.iter().map(|it| &it.record);
            records.any(|it| it.id == *id && it.spec.backups.as_ref() == Some(&schedule.settings))
        });
        for target in targets {
            let record = Arc::clone(&target.record);
            let now_ms = clock::unix_ms().unsigned_abs();
            let Some(settings) = &record.spec.backups else {
                continue;
            };
            let schedule = schedules
                .entry(record.id.clone())
                .or_insert_with(|| Schedule::new(settings.clone(), now_ms));
            let Some(due) = schedule.due(&target, now_ms) else {
                continue;
            };
            let done = carry_out(&parts, target, schedule, due).await;
            if let Err(problem) = &done {
                tracing::warn!(cluster = record.name, %problem, "cannot back up the cluster");
            }
            schedule.ended(done.is_ok(), clock::unix_ms().unsigned_abs());
            let newest = schedule.newest().map(|it| it.snapshot.clone());
            let status = BackupStatus {
                location: settings.location.to_string(),
                newest,
                problem: done.err(),
                ..BackupStatus::default()
            };
            parts.engine.report_backups(&record.name, |it| *it = status);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn carry_out(
    parts: &Components,
    target: Target,
    schedule: &mut Schedule,
    due: Due,
) -> Result<(), Problem> {
    let settings = schedule.settings.clone();
    let cluster = target.record.name.clone();
    let entries = match due {
        Due::List => {
            blocking(move || {
                let storage = Storage::open(&settings.location)?;
                storage.share(&cluster);
                Catalog::read(&storage, Some(&cluster))
            })
            .await?
            .entries
        }
        Due::Snapshot => {
            return parts
                .engine
                .create_snapshot(COORDINATOR, CreateSnapshotRequest { cluster })
                .await
                .map(drop);
        }
        Due::Upload(node, snapshot) => {
            let upload = Upload {
                parts: parts.clone(),
                runtime: Handle::current(),
                settings,
                node,
            };
            let entry = upload.run(&target, snapshot).await?;
            let detail = format!(
                "{cluster}: {} to {}",
                entry.snapshot.id, schedule.settings.location
            );
            parts
                .store
                .commit(Transaction::new().audit(COORDINATOR, "upload-backup", detail))
                .await?;
            vec![entry]
        }
    };
    schedule.found(
        entries
            .into_iter()
            .filter(|it| it.cluster_id == target.record.id),
        clock::unix_ms().unsigned_abs(),
    );
    Ok(())
}

struct Upload {
    parts: Components,
    runtime: Handle,
    settings: Backups,
    /// The member that sends the snapshot.
    node: String,
}

impl Upload {
    async fn run(self, target: &Target, snapshot: SnapshotInfo) -> Result<Entry, Problem> {
        let parts = &self.parts;
        let record = &target.record;
        let of_cluster = parts.engine.backup_settings(target).await?;
        let mut contents = Contents {
            coordinator: Vec::new(),
            file: of_cluster.file,
            attachments: of_cluster.attachments,
            keys: of_cluster.keys.files,
            flag_files: of_cluster.keys.flag_files,
        };
        let copy = parts.store.copy();
        let artifacts = parts.artifacts.list()?;
        let mut entry = Entry {
            format: FORMAT_VERSION,
            cluster: record.name.clone(),
            cluster_id: record.id.clone(),
            revision: record.revision,
            snapshot: SnapshotInfo {
                location: String::new(),
                ..snapshot
            },
            recipients: digest(&self.settings.recipients),
            artifacts: artifacts.iter().map(|it| sha256(it).to_owned()).collect(),
            coordinator_packages: BTreeMap::new(),
            claims: claims(parts, record).await,
            addons: digest(&record.spec.manifests),
        };
        for package in artifacts
            .iter()
            .filter(|artifact| artifact.package == PACKAGE)
        {
            let name = format!("{PACKAGE}_{}_{}.deb", package.version, package.architecture);
            let path = entry.artifact(sha256(package));
            entry.coordinator_packages.insert(name, path);
        }
        blocking(move || {
            backup::write(self.parts.installation(), &copy, &mut contents.coordinator)?;
            self.write(&mut entry, &contents, artifacts).map(|()| entry)
        })
        .await
    }

    fn write(
        &self,
        entry: &mut Entry,
        contents: &Contents,
        mut artifacts: Vec<ArtifactRef>,
    ) -> Result<(), Problem> {
        let storage = Storage::open(&self.settings.location)?;
        let recipients = &self.settings.recipients;
        let present = storage.list(&format!("{}/artifacts/", entry.cluster))?;
        artifacts.retain(|it| {
            !present
                .iter()
                .any(|name| entry.artifact(sha256(it)).ends_with(&format!("/{name}")))
        });
        let total = entry.snapshot.bytes + artifacts.iter().map(|it| it.size).sum::<u64>();
        self.parts
            .engine
            .report_backups(&entry.cluster, |it| it.total_bytes = total);

        for artifact in &artifacts {
            match self.write_artifact(&storage, entry, artifact) {
                // An artifact that is damaged here can be added again, and must not cost the snapshot.
                Err(problem) if problem.code != Code::BackupLocation => {
                    tracing::warn!(artifact = artifact.name, %problem, "the backup lacks an artifact");
                    entry.artifacts.retain(|it| it != sha256(artifact));
                    entry
                        .coordinator_packages
                        .retain(|_, path| !path.contains(sha256(artifact)));
                }
                written => written?,
            }
        }
        let entry = &*entry;
        let mut snapshot = self.counted(entry, self.snapshot(entry)?);
        storage.write(&entry.archive(), &mut |to| {
            archive::encrypt(recipients, to, |to| {
                archive::write(to, contents, &entry.snapshot, &mut snapshot)
            })
        })?;
        storage.write(&entry.name(), &mut |to| {
            Ok(serde_json::to_writer_pretty(to, entry)?)
        })?;

        // A bucket may forbid deletions on purpose, and the backup is complete in any case.
        let keep_ms = u64::from(self.settings.keep_seconds) * 1_000;
        let expired =
            Catalog::read(&storage, Some(&entry.cluster)).map(|it| it.expired(entry, keep_ms));
        if let Err(problem) =
            expired.and_then(|names| names.iter().try_for_each(|it| storage.delete(it)))
        {
            tracing::warn!(cluster = entry.cluster, %problem, "cannot delete old backups");
        }
        Ok(())
    }

    fn write_artifact(
        &self,
        storage: &Storage,
        entry: &Entry,
        artifact: &ArtifactRef,
    ) -> Result<(), Problem> {
        let (file, _) = self
            .runtime
            .block_on(self.parts.artifacts.read(&artifact.digest, 0))?;
        let file = self.runtime.block_on(file.into_std());
        let mut content = Verified::new(self.counted(entry, file), artifact.size, sha256(artifact));
        storage.write(&entry.artifact(sha256(artifact)), &mut |to| {
            archive::encrypt(&self.settings.recipients, to, |to| {
                io::copy(&mut content, to).map(drop)
            })
        })
    }

    fn snapshot(&self, entry: &Entry) -> Result<impl Read + use<>, Problem> {
        let request = ExportSnapshotRequest {
            cluster: entry.cluster.clone(),
            node: self.node.clone(),
            snapshot: entry.snapshot.id.clone(),
            keys: None,
        };
        let chunks = self
            .runtime
            .block_on(snapshots::export(&self.parts, COORDINATOR, request))?;
        let chunks = chunks.map(|it| {
            it.map(|it| io::Cursor::new(it.data))
                .map_err(|status| io::Error::other(problem(&status)))
        });
        Ok(SyncIoBridge::new_with_handle(
            StreamReader::new(chunks),
            self.runtime.clone(),
        ))
    }

    /// Reports the progress.
    fn counted(&self, entry: &Entry, from: impl Read) -> impl Read {
        struct Counted<R, F>(R, F);
        impl<R: Read, F: FnMut(u64)> Read for Counted<R, F> {
            fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
                self.0.read(buffer).inspect(|read| self.1(*read as u64))
            }
        }
        Counted(from, |bytes| {
            self.parts
                .engine
                .report_backups(&entry.cluster, |it| it.uploaded_bytes += bytes)
        })
    }
}

/// `None` if they are unknown, which does not hold up the backup.
async fn claims(parts: &Components, record: &ClusterRecord) -> Option<Vec<ClaimEntry>> {
    if !record.spec.has_kubernetes() {
        return Some(Vec::new());
    }
    let coverage = parts.engine.volume_coverage(record, &[]).await.ok()?;
    let entry = |claim: &Claim, left_out: String| ClaimEntry {
        name: claim.name.clone(),
        uid: claim.uid.0.clone(),
        node: claim.node.clone().unwrap_or_default().0,
        is_on_disk: claim.source != VolumeSource::Elsewhere,
        left_out,
    };
    let covered = coverage.groups.iter().flat_map(|group| &group.claims);
    let left_out = coverage
        .left_out
        .iter()
        .map(|(claim, why)| entry(claim, why.to_string()));
    Some(
        covered
            .map(|claim| entry(claim, String::new()))
            .chain(left_out)
            .collect(),
    )
}

fn sha256(artifact: &ArtifactRef) -> &str {
    artifact.digest.trim_start_matches("sha256:")
}
