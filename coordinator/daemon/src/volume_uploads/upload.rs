//! One backup of the volumes that belong together: the node copies them, and sends each copy, which is encrypted on its way.

use crate::transfers::{Receiver, Transfers};
use quorate_engine::Engine;
use quorate_planner::backups::Group;
use quorate_planner::model::Claim;
use quorate_proto::v1::{Consistency, Problem, VolumeBackup};
use quorate_setup::backup::storage::Storage;
use quorate_setup::backup::volumes::{BY_COMMAND, Catalog, Entry, FORMAT_VERSION};
use quorate_setup::backup::{archive, blocking};
use quorate_spec::backups::Backups;
use quorate_spec::settings::digest;
use quorate_state::ClusterRecord;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::sync::Arc;
use tokio::sync::oneshot;

pub struct Upload {
    pub engine: Arc<Engine>,
    pub transfers: Arc<Transfers>,
    pub settings: Backups,
}

/// Tells the engine that a backup runs, for as long as it exists. Afterwards the planner deletes the copies that are left.
struct Running<'a> {
    engine: &'a Engine,
    cluster: &'a str,
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.engine
            .report_volume_backups(self.cluster, |it| it.running = None);
    }
}

impl Upload {
    /// Returns the new entry, and the catalog with it. `claim_uids` are all that the cluster has.
    pub async fn run(
        &self,
        who: &str,
        record: &ClusterRecord,
        group: &Group,
        claim_uids: &BTreeSet<String>,
    ) -> Result<(Entry, Catalog), Problem> {
        let engine = &*self.engine;
        let cluster = record.name.as_str();
        let path_of = |claim: &Claim| Some((claim.uid.0.clone(), claim.path.clone()?));
        let mut entry = Entry {
            format: FORMAT_VERSION,
            id: engine.shared.new_id().to_string(),
            cluster: cluster.to_owned(),
            cluster_id: record.id.clone(),
            node: group.node.0.clone(),
            recipients: digest(&self.settings.recipients),
            addons: digest(&record.spec.manifests),
            volumes: BTreeMap::new(),
            paths: group.claims.iter().filter_map(path_of).collect(),
        };
        // No pod pauses for a location that is not there.
        let location = self.settings.location.clone();
        let of = entry.clone();
        let mut catalog = blocking(move || {
            Catalog::read(
                &Storage::open(&location)?,
                &of.cluster,
                Some(&of.cluster_id),
            )
        })
        .await?;

        engine.report_volume_backups(cluster, |it| it.running = Some(entry.id.clone()));
        let _running = Running { engine, cluster };
        let (paths, copied) = engine.copy_for_backup(record, group, &entry.id).await?;
        let taken_unix_ms = quorate_system::clock::unix_ms();
        for (claim, path) in group.claims.iter().zip(&paths) {
            let backup = VolumeBackup {
                id: entry.id.clone(),
                claim: claim.name.clone(),
                taken_unix_ms,
                bytes: self
                    .send(&entry.node, path, entry.archive(&claim.uid.0))
                    .await?,
                consistency: name_of(copied.consistency()).to_owned(),
                paused_ms: copied.paused_ms,
            };
            entry.volumes.insert(claim.uid.0.clone(), backup);
        }
        catalog.entries.push(entry.clone());
        let keep_ms = u64::from(self.settings.keep_seconds) * 1_000;
        self.complete(entry.clone(), catalog.expired(&entry, keep_ms, claim_uids))
            .await?;

        let detail = format!("{cluster}: {} to {}", entry.id, self.settings.location);
        engine.shared.audit(who, "upload-volumes", detail).await?;
        // The next group needs the room.
        if let Err(problem) = engine.delete_directories(&entry.node, paths).await {
            tracing::warn!(cluster, %problem, "cannot delete the copies of a backup");
        }
        Ok((entry, catalog))
    }

    /// Returns the size of the archive before its encryption. The file exists only if the node has sent all of it.
    async fn send(&self, node: &str, path: &str, name: String) -> Result<u64, Problem> {
        let (transfer, _, mut chunks) = self.transfers.open(node)?;
        let (report, outcome) = oneshot::channel();
        let settings = self.settings.clone();
        let mut outcome = Some(outcome);
        let writing = blocking(move || {
            let mut bytes = 0;
            Storage::open(&settings.location)?.write(&name, &mut |to| {
                archive::encrypt(&settings.recipients, to, |to| {
                    bytes = copy(&mut chunks, to)?;
                    match outcome.take().and_then(|it| it.blocking_recv().ok()) {
                        Some(Ok(())) => Ok(()),
                        Some(Err(problem)) => Err(io::Error::other::<Problem>(problem)),
                        None => Err(io::ErrorKind::Interrupted.into()),
                    }
                })
            })?;
            Ok(bytes)
        });
        let sending = async {
            let sent = self
                .engine
                .send_volume(node, path.to_owned(), &transfer.id)
                .await;
            drop(transfer);
            // If the writing has ended, its error is the cause.
            let _ = report.send(sent);
            std::future::pending().await
        };
        tokio::select! {
            written = writing => written,
            never = sending => never,
        }
    }

    async fn complete(&self, entry: Entry, expired: Vec<String>) -> Result<(), Problem> {
        let location = self.settings.location.clone();
        blocking(move || {
            let storage = Storage::open(&location)?;
            storage.write(&entry.name(), &mut |to| Ok(serde_json::to_writer_pretty(to, &entry)?))?;
            // A bucket may forbid deletions on purpose, and the backup is complete in any case.
            if let Err(problem) = expired.iter().try_for_each(|name| storage.delete(name)) {
                tracing::warn!(cluster = entry.cluster, %problem, "cannot delete old backups of volumes");
            }
            Ok(())
        })
        .await
    }
}

fn copy(chunks: &mut Receiver, to: &mut dyn Write) -> io::Result<u64> {
    let mut bytes = 0;
    while let Some(chunk) = chunks.blocking_recv() {
        let data = chunk.map_err(io::Error::other)?.data;
        to.write_all(&data)?;
        bytes += data.len() as u64;
    }
    Ok(bytes)
}

fn name_of(consistency: Consistency) -> &'static str {
    match consistency {
        Consistency::Unspecified => "",
        Consistency::Idle => "idle",
        Consistency::Paused => "paused",
        Consistency::Command => BY_COMMAND,
    }
}
