//! Restores a coordinator from a backup. The configuration is written last, so an interrupted restore is recognizable and can be run again.

use super::Backup;
use crate::config::Config;
use crate::context_file::ContextFile;
use crate::coordinators::local;
use crate::coordinators::record::Record;
use crate::init::{
    InitReport, as_owner, config_files, config_for, config_text, first_admin, make_config_folder,
    make_state_folder, write_configuration,
};
use quorate_access::auth::{Files, TokenRecord};
use quorate_access::epoch::{machine, superseded_key};
use quorate_planner::model::{ActiveOperation, ChangeKind, ShutdownTarget};
use quorate_proto::v1::{ArtifactRef, Code, CredentialState, OperationState, Problem};
use quorate_state::backups::Origin;
use quorate_state::migrations;
use quorate_state::records::{
    ClusterRecord, IsolationRecord, MembershipLockRecord, OperationRecord,
};
use quorate_store::{Copy, GAP, Key, Kind, Prefix, Store, StoreError, Transaction};
use quorate_system::clock;
use quorate_system::files::{make_folder, problem};
use std::path::{Path, PathBuf};

const WHO: &str = "restore";
/// The subdirectories that belong to one coordinator. Artifacts are content-addressed and can stay.
const PARTS: [&str; 4] = ["ca", "store", "tls", local::FILE];

pub struct RestoreOptions<'a> {
    pub backup: Backup,
    pub state_dir: &'a Path,
    pub config_dir: &'a Path,
    /// The new addresses to advertise; empty keeps those of the backup.
    pub advertise: &'a [String],
    /// Move existing state aside.
    pub force: bool,
}

#[derive(Debug)]
pub struct RestoreReport {
    pub made_unix_ms: i64,
    /// The host on which the backup was taken.
    pub host: String,
    pub init: InitReport,
    pub addresses: Vec<String>,
    /// The new paths of the state that was moved aside.
    pub moved: Vec<PathBuf>,
    pub invalidated: Invalidated,
}

/// The records that may have become stale since the backup.
#[derive(Debug, Default)]
pub struct Invalidated {
    pub clusters: Vec<String>,
    /// The names of the artifacts that must be added again.
    pub missing: Vec<String>,
    /// The number of join tokens that were unused at the time of the backup, and are now revoked.
    pub tokens: usize,
    /// The number of operations that were running at the time of the backup.
    pub operations: usize,
    /// The clusters that were shut down at the time of the backup.
    pub stopped: Vec<String>,
}

impl RestoreOptions<'_> {
    /// Fails if [`restore`] would refuse these options.
    pub fn validate(&self) -> Result<(), Problem> {
        migrations::ensure_known(&self.backup.records)?;
        config(self).and(present(self)).map(drop)
    }
}

pub async fn restore(wanted: RestoreOptions<'_>) -> Result<RestoreReport, Problem> {
    // Validate all input before changing anything.
    let backup = &wanted.backup;
    let records = migrations::migrated(&backup.records)?;
    let config = config(&wanted)?;
    let present = present(&wanted)?;
    make_state_folder(wanted.state_dir)?;
    make_config_folder(wanted.config_dir)?;
    let moved = move_existing_aside(wanted.state_dir, present).await?;
    let state = put_state(&config, backup, &records);
    let (invalidated, context, pin) = as_owner(wanted.state_dir, state).await?;
    Ok(RestoreReport {
        made_unix_ms: backup.made_unix_ms,
        host: backup.host.clone(),
        init: write_configuration(&config, wanted.config_dir, &context, pin)?,
        addresses: config.advertised().cloned().collect(),
        moved,
        invalidated,
    })
}

fn config(wanted: &RestoreOptions<'_>) -> Result<Config, Problem> {
    let before = &wanted.backup.installation.config;
    let config = match wanted.advertise {
        [] => Config {
            state_dir: wanted.state_dir.to_owned(),
            ..before.clone()
        },
        addresses => Config {
            metrics: before.metrics,
            console: before.console.clone(),
            ..config_for(wanted.state_dir, addresses)?
        },
    };
    config_text(&config)?;
    Ok(config)
}

/// Lists the files of an existing coordinator. Fails if there are any and `force` is not set.
fn present(wanted: &RestoreOptions<'_>) -> Result<Vec<PathBuf>, Problem> {
    let state = PARTS.iter().map(|part| wanted.state_dir.join(part));
    let config = config_files(wanted.config_dir);
    let present: Vec<PathBuf> = state.chain(config).filter(|path| path.exists()).collect();
    match present.first() {
        Some(first) if !wanted.force => Err(Problem::new(
            Code::ExistsCoordinator,
            "this machine already has coordinator state; nothing was changed",
        )
        .at(first.display().to_string())
        .next("add --force to move the existing state aside (nothing is deleted) and restore the backup")),
        Some(_) | None => Ok(present),
    }
}

/// Moves existing state aside and returns the new paths.
async fn move_existing_aside(
    state_dir: &Path,
    present: Vec<PathBuf>,
) -> Result<Vec<PathBuf>, Problem> {
    let suffix = format!("before-restore-{}", clock::unix_ms());
    let is_state = |path: &PathBuf| path.parent() == Some(state_dir);
    let (state, config): (Vec<_>, Vec<_>) = present.into_iter().partition(is_state);
    let work = async {
        let store = state_dir.join("store");
        if store.exists() {
            // Do not move the state of a running coordinator.
            Store::check_unused(&store).map_err(|error| {
                Problem::from(error).next("systemctl stop quorate-coordinator, then restore again")
            })?;
        }
        if quorate_system::files::lock(state_dir, nix::fcntl::FlockArg::LockExclusiveNonblock)
            .is_none()
        {
            return Err(
                Problem::new(Code::ExistsCoordinator, "the coordinator is running")
                    .next("systemctl stop quorate-coordinator, then restore again"),
            );
        }
        move_all(&state, state_dir, &suffix)
    };
    let mut moved = as_owner(state_dir, work).await?;
    moved.extend(move_all(&config, state_dir, &suffix)?);
    Ok(moved)
}

fn move_all(paths: &[PathBuf], state_dir: &Path, suffix: &str) -> Result<Vec<PathBuf>, Problem> {
    let move_one = |path: &PathBuf| {
        let to = aside(path, state_dir, suffix)?;
        std::fs::rename(path, &to).map_err(|error| problem("move", path, &error))?;
        Ok(to)
    };
    paths.iter().map(move_one).collect()
}

/// State moves into one subdirectory. Configuration files are renamed in place.
fn aside(path: &Path, state_dir: &Path, suffix: &str) -> Result<PathBuf, Problem> {
    let name = path.file_name().unwrap_or_default();
    if path.parent() == Some(state_dir) {
        let folder = state_dir.join(suffix);
        make_folder(&folder, 0o700)?;
        return Ok(folder.join(name));
    }
    let mut name = name.to_owned();
    name.push(format!(".{suffix}"));
    Ok(path.with_file_name(name))
}

/// Writes the backup to the state directory. Also returns root's context and the CA pin.
async fn put_state(
    config: &Config,
    backup: &Backup,
    records: &Copy,
) -> Result<(Invalidated, ContextFile, String), Problem> {
    let installation = &backup.installation;
    Files::new(&config.state_dir)
        .write_ca(&installation.ca_cert_pem, &installation.ca_key_pem())?;
    let folder = config.state_dir.join("store");
    Store::create(&folder, records)?;
    let store = Store::open(&folder)?;
    let invalidated = invalidate_stale(&store, &config.state_dir, backup).await?;
    let (context, pin) = first_admin(config, store, WHO).await?;
    Ok((invalidated, context, pin))
}

/// Invalidates the records that may have become stale since the backup.
async fn invalidate_stale(
    store: &Store,
    state_dir: &Path,
    backup: &Backup,
) -> Result<Invalidated, Problem> {
    let before: u64 = store.read(&Key::restored())?.unwrap_or_default();
    let now = u64::try_from(clock::unix()).unwrap_or_default();
    let restored = now.max(before.saturating_add(1));
    let detail = format!(
        "a backup of {} made on {}",
        clock::rfc3339(backup.made_unix_ms),
        backup.host
    );
    let Discarded {
        change,
        mut summary,
    } = discard_work_in_progress(store, now.saturating_mul(1_000))?;
    // The restored coordinator is a single one. It removes the others from the machines whose agents follow it.
    let dissolve = |record: &mut Record| {
        record.dissolve("");
        Ok(())
    };
    let mut change = Record::update(store, change, dissolve)?
        .put(Key::restored(), &restored)
        // Their users may have signed out since.
        .delete(Key::console_sessions())
        .delete(superseded_key())
        .delete(machine::key())
        .audit(WHO, "restore", detail);
    for (id, mut token) in store.scan::<TokenRecord>(&Prefix::all(Kind::Token))? {
        // The token may have been used since the backup.
        if token.state(clock::unix()) == CredentialState::Live {
            token.revoked_unix = Some(clock::unix());
            summary.tokens += 1;
            change = change.put(Key::token(&id), &token);
        }
    }
    for (digest, artifact) in store.scan::<ArtifactRef>(&Prefix::all(Kind::Artifact))? {
        if !file_exists(state_dir, &artifact) {
            change = change.delete(Key::artifact(&digest));
            summary.missing.push(artifact.name);
        }
    }
    store.commit(change).await?;
    Ok(summary)
}

/// The transaction that discards the work in progress at the time of the backup, and a summary of it.
pub struct Discarded {
    pub change: Transaction,
    summary: Invalidated,
}

/// Discards all work in progress. Running operations are marked as failed, so that waiting clients start them again.
pub fn discard_work_in_progress(store: &Store, now_ms: u64) -> Result<Discarded, StoreError> {
    // Agents may have executed these orders long ago and no longer remember them.
    let mut change = Transaction::new().delete_all(Prefix::all(Kind::Order));
    let mut summary = Invalidated::default();
    for (_, cluster) in store.scan::<ClusterRecord>(&Prefix::all(Kind::Cluster))? {
        let desired = cluster.active.shutdown().map(|it| it.wanted);
        if desired == Some(ShutdownTarget::Stopped) {
            summary.stopped.push(cluster.name.clone());
        }
        let cluster = reset_cluster(cluster);
        summary.clusters.extend(
            Some(cluster.name.clone()).filter(|it| it != quorate_proto::coordinators::CLUSTER),
        );
        change = change.put(Key::cluster(&cluster.name), &cluster);
    }
    // The other membership locks are reconciled against etcd's member list.
    for (cluster, lock) in store.scan::<MembershipLockRecord>(&Prefix::all(Kind::MembershipLock))? {
        if lock.change.kind == ChangeKind::Recover {
            change = change.delete(Key::membership_lock(&cluster));
        }
    }
    for (id, mut operation) in store.scan::<OperationRecord>(&Prefix::all(Kind::Operation))? {
        if operation.finished_ms == 0 {
            operation.problem = Some(aborted_by_restore(&operation.cluster));
            let ended = operation.into_finished(OperationState::Failed, now_ms);
            summary.operations += 1;
            change = change.put(Key::operation(&id), &ended);
        }
    }
    Ok(Discarded { change, summary })
}

/// Resets a cluster record so that it takes precedence over anything another coordinator has done since the backup. Pending requests and
/// cleanups are dropped: repeating them could stop a cluster that has since been started, force a new quorum on a healthy cluster, or reset
/// a machine that is now a voter.
fn reset_cluster(mut cluster: ClusterRecord) -> ClusterRecord {
    // Certificates and kubeconfigs on the nodes may be halfway through these.
    cluster.active.retain(|it| {
        matches!(
            it,
            ActiveOperation::EndpointRotation(_) | ActiveOperation::Renewal(_)
        )
    });
    let is_formed = cluster.formation.is_formed();
    let unsure = cluster.spec.etcd_members().filter(|_| !is_formed);
    let may_hold = unsure.map(|it| it.config.name.clone()).collect();
    ClusterRecord {
        may_hold_data: may_hold,
        // Agents may have seen later revisions of the cluster file, and they reject older ones.
        revision: cluster.revision.saturating_add(GAP),
        // Nodes may have accepted newer isolation settings since the backup.
        isolation: IsolationRecord {
            generation: cluster.isolation.generation.saturating_add(GAP),
            ..IsolationRecord::default()
        },
        operation: None,
        // The cluster has gone on since it was restored from that point.
        origin: cluster.origin.clone().map(|origin| Origin {
            point: None,
            ..origin
        }),
        update: cluster.update.restarted(),
        dirty: Default::default(),
        survivors: Default::default(),
        ..cluster
    }
}

fn aborted_by_restore(cluster: &str) -> Problem {
    let what = "the coordinator was restored from a backup taken during this operation";
    Problem::new(Code::OperationRestored, what)
        .at(cluster)
        .next(format!(
            "quorate status {cluster}; run the command again if it is still needed"
        ))
}

fn file_exists(state_dir: &Path, artifact: &ArtifactRef) -> bool {
    let hex = artifact.digest.trim_start_matches("sha256:");
    let file = std::fs::metadata(state_dir.join("artifacts").join(hex));
    file.is_ok_and(|file| file.len() == artifact.size)
}
