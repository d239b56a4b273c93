//! Gets what a restore point holds from the nodes and the store, and encrypts it on its way. Every call blocks.

use super::received::Received;
use super::session::Session;
use super::target::Target;
use quorate_engine::api::backups::held_snapshot;
use quorate_installer::deployment::Deployment;
use quorate_planner::backups::Group;
use quorate_planner::history::schedule::{Facts, HeldSnapshot};
use quorate_planner::history::{Application, Data, Point};
use quorate_planner::model::Reading;
use quorate_proto::coordinators::PACKAGE;
use quorate_proto::v1::{ArtifactRef, Code, CreateSnapshotRequest, ExportSnapshotRequest, Problem};
use quorate_setup::backup::archive::{self, Verified};
use quorate_setup::backup::site::Cluster;
use quorate_setup::backup::upload::Upload;
use quorate_setup::backup::{self, Installation};
use quorate_state::backups::{Failures, SiteReport, chunk_secret_key, snapshot_info};
use quorate_state::records::COORDINATOR;
use quorate_store::Transaction;
use std::io::{self, BufReader, Read, Write};
use std::sync::Arc;
use tokio::runtime::Handle;

const BUFFER_BYTES: usize = 256 * 1024;

pub struct Contents {
    pub target: Arc<Target>,
    pub runtime: Handle,
    /// For the audit log.
    pub who: String,
}

impl Contents {
    fn wait<T>(&self, work: impl Future<Output = Result<T, Problem>>) -> Result<T, Problem> {
        self.runtime.block_on(self.target.unless_stopped(work))
    }

    fn expect(&self, activity: String, total_bytes: u64) {
        self.target.report(|report| {
            let progress = report.progress.insert(Default::default());
            (progress.activity, progress.total_bytes) = (activity, total_bytes);
        });
    }

    /// Returns the size before the encryption.
    fn encrypt(&self, from: impl Read, to: &mut dyn Write) -> io::Result<u64> {
        let mut bytes = 0;
        archive::encrypt(&self.target.settings.recipients, to, |to| {
            bytes = io::copy(&mut BufReader::with_capacity(BUFFER_BYTES, from), to)?;
            Ok(())
        })?;
        Ok(bytes)
    }

    fn receive_snapshot(&self, node: &str, point: &Point) -> Result<Received, Problem> {
        let target = Arc::clone(&self.target);
        let request = ExportSnapshotRequest {
            cluster: point.cluster.clone(),
            node: node.to_owned(),
            snapshot: point.snapshot.id.clone(),
            keys: None,
        };
        let order = async move |transfer: String| {
            let engine = &target.sources.engine;
            let sending = engine.send_snapshot(COORDINATOR, request, &transfer);
            target.unless_stopped(sending).await
        };
        Received::start(&self.runtime, &self.target.sources.transfers, node, order)
    }

    /// Stores a new one at the first backup.
    fn chunk_secret(&self) -> Result<String, Problem> {
        let shared = &self.target.sources.engine.shared;
        let key = chunk_secret_key(self.target.cluster());
        if let Some(secret) = shared.store.read(&key)? {
            return Ok(secret);
        }
        self.target.record()?;
        let secret = hex::encode(rand::random::<[u8; 32]>());
        self.wait(shared.commit(Transaction::new().put(key, &secret)))?;
        Ok(secret)
    }

    fn send_artifact(
        &self,
        artifact: &ArtifactRef,
        upload: &Upload<'_>,
    ) -> Result<String, Problem> {
        let store = &self.target.sources.artifacts;
        let file =
            self.wait(async { Ok(store.read(&artifact.digest, 0).await?.0.into_std().await) })?;
        let mut content = Verified::new(file, artifact.size, sha256(artifact));
        upload.artifact(sha256(artifact), &mut |to| {
            self.encrypt(&mut content, to).map(drop)
        })
    }

    fn add_artifacts(&self, point: &mut Point, upload: &Upload<'_>) -> Result<(), Problem> {
        let artifacts = self.target.sources.artifacts.list()?;
        let is_new = |it: &&ArtifactRef| upload.present_artifact(sha256(it)).is_none();
        let new_bytes: u64 = artifacts.iter().filter(is_new).map(|it| it.size).sum();
        let total_bytes = point.snapshot.bytes + new_bytes;
        self.expect("sending the cluster".to_owned(), total_bytes);
        let of_location = [
            Code::BackupLocation,
            Code::BackupLocationFull,
            Code::OrderInterrupted,
        ];
        for artifact in &artifacts {
            let present = upload.present_artifact(sha256(artifact));
            let path = match present.map_or_else(|| self.send_artifact(artifact, upload), Ok) {
                Ok(path) => path,
                Err(problem) if of_location.iter().any(|code| problem.code == *code) => {
                    return Err(problem);
                }
                // An artifact that is damaged here can be added again, and must not cost the snapshot.
                Err(problem) => {
                    tracing::warn!(artifact = artifact.name, %problem, "the backup lacks an artifact");
                    continue;
                }
            };
            if artifact.package == PACKAGE {
                let name = format!(
                    "{PACKAGE}_{}_{}.deb",
                    artifact.version, artifact.architecture
                );
                point.coordinator_packages.insert(name, path.clone());
            }
            point.artifacts.insert(sha256(artifact).to_owned(), path);
        }
        Ok(())
    }
}

impl Cluster for Contents {
    fn now(&self) -> Reading {
        self.target.now()
    }

    fn facts(&self) -> Result<Facts, Problem> {
        self.wait(self.target.facts())
    }

    fn copy(&self, groups: &[&Group], upload: &Upload<'_>) -> Vec<Result<Vec<Data>, Problem>> {
        let secret = match self.chunk_secret() {
            Ok(secret) => secret,
            Err(problem) => return vec![Err(problem); groups.len()],
        };
        let shelves =
            |group: &&Group| Vec::from_iter(group.claims.iter().map(|it| upload.shelf(&it.uid)));
        let shelves = Vec::from_iter(groups.iter().map(shelves));
        Session::new(&self.target, &self.runtime, secret.as_bytes(), groups).run(groups, &shelves)
    }

    fn take_snapshot(&self) -> Result<HeldSnapshot, Problem> {
        let record = self.target.record()?;
        let request = CreateSnapshotRequest {
            cluster: record.name.clone(),
        };
        let engine = &self.target.sources.engine;
        let taken = self.wait(engine.snapshot_for_point(&self.who, request))?;
        let mut lines = taken.snapshots.iter();
        let held = lines.find_map(|line| held_snapshot(&record, line));
        held.ok_or_else(|| Problem::internal("no member has the new snapshot"))
    }

    fn pack(&self, node: &str, point: &mut Point, upload: &Upload<'_>) -> Result<(), Problem> {
        let sources = &self.target.sources;
        let settings = self.wait(sources.engine.backup_settings(&*self.target.record()?))?;
        point.application = Deployment::attached(&settings.attachments).map(|it| Application {
            name: it.release.name,
            version: it.release.version,
        });
        let mut contents = archive::Contents {
            coordinator: Vec::new(),
            file: settings.file,
            attachments: settings.attachments,
            keys: settings.keys.files,
            flag_files: settings.keys.flag_files,
        };
        let installation = Installation::of_running(&sources.config, &sources.auth);
        let records = sources.engine.shared.store.copy();
        backup::write(installation, &records, &mut contents.coordinator)?;
        self.add_artifacts(point, upload)?;

        let info = snapshot_info(&point.snapshot);
        let mut snapshot = self.receive_snapshot(node, point)?;
        let archive = upload.archive(&point.id, &mut |to| {
            archive::encrypt(&self.target.settings.recipients, to, |to| {
                archive::write(to, &contents, &info, &mut snapshot)
            })
        })?;
        point.archive = Some(archive);
        Ok(())
    }

    fn report(&self, change: &mut dyn FnMut(&mut SiteReport)) {
        self.target.report(change);
    }

    fn store(&self, failures: &Failures) {
        let cluster = self.target.cluster();
        let change = Transaction::new().put(Failures::key(cluster), failures);
        let shared = &self.target.sources.engine.shared;
        let stored = (self.target.record()).and_then(|_| self.wait(shared.commit(change)));
        if let Err(problem) = stored {
            tracing::debug!(cluster, %problem, "cannot store the result of a backup");
        }
    }
}

fn sha256(artifact: &ArtifactRef) -> &str {
    artifact.digest.trim_start_matches("sha256:")
}
