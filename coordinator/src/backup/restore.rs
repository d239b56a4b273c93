//! Makes this machine the coordinator that a backup describes. The configuration is written last, so that a restore that
//! was interrupted is seen as such and can be run again.

use super::{Backup, check, put_authority};
use crate::authority::TokenRecord;
use crate::cli::context::Context;
use crate::clock;
use crate::engine::records::{
    ClusterRecord, IsolationRecord, OperationRecord, OperationState, SlotRecord,
};
use crate::files::{make_folder, problem, write_atomic};
use crate::init::{as_owner, config_for, config_text, first_admin, hand_over};
use crate::serve::Config;
use crate::store::{GAP, Key, Kind, Prefix, Store, StoreError, Transaction};
use crate::tenure::{machine, restored_key, superseded_key};
use quorate_planner::facts::ChangeKind;
use quorate_planner::model::ActiveOperation;
use quorate_planner::shutdown::Wanted;
use quorate_proto::v1::{ArtifactRef, Problem};
use std::path::{Path, PathBuf};

const WHO: &str = "restore";
/// What of a state folder belongs to one coordinator. Artifacts are the same for all, by their digests.
const PARTS: [&str; 3] = ["ca", "store", "tls"];

pub struct Restoring<'a> {
    pub file: &'a Path,
    pub state_dir: &'a Path,
    pub config_dir: &'a Path,
    /// Where it is reached from now on; empty: as before.
    pub advertise: &'a [String],
    /// Move away what is there.
    pub force: bool,
}

#[derive(Debug)]
pub struct RestoreReport {
    pub made_unix_ms: i64,
    /// The machine that the backup was made on.
    pub host: String,
    pub config: PathBuf,
    pub context: PathBuf,
    pub state_dir: PathBuf,
    pub owner: Option<String>,
    pub addresses: Vec<String>,
    pub pin: String,
    pub clusters: Vec<String>,
    /// What was there before, in its new places.
    pub moved: Vec<PathBuf>,
    /// Names of artifacts that are to be added again.
    pub missing: Vec<String>,
    /// Join tokens that were not used at the time of the backup.
    pub tokens: usize,
    /// Operations that were under way then.
    pub operations: usize,
    /// Clusters that stood still then.
    pub stopped: Vec<String>,
}

pub async fn restore(wanted: Restoring<'_>) -> Result<RestoreReport, Problem> {
    // All that can be wrong with what is given, before anything is touched.
    let backup = check(wanted.file)?;
    let config = config(&wanted, &backup)?;
    let present = present(&wanted)?;
    make_folder(wanted.state_dir, 0o700)?;
    make_folder(wanted.config_dir, 0o755)?;
    let moved = make_room(wanted.state_dir, present).await?;
    let state = put_state(&config, &backup);
    let (renewed, context, pin) = as_owner(wanted.state_dir, state).await?;
    let context_path = wanted.config_dir.join("context.yaml");
    write_atomic(&context_path, context.to_file_text().as_bytes(), 0o600)?;
    let owner = hand_over(wanted.state_dir)?;
    let config_path = wanted.config_dir.join("coordinator.yaml");
    write_atomic(&config_path, config_text(&config)?.as_bytes(), 0o644)?;
    Ok(RestoreReport {
        made_unix_ms: backup.made_unix_ms,
        host: backup.host.clone(),
        config: config_path,
        context: context_path,
        state_dir: wanted.state_dir.to_owned(),
        owner,
        addresses: config.advertised().cloned().collect(),
        pin,
        clusters: renewed.clusters,
        moved,
        missing: renewed.missing,
        tokens: renewed.tokens,
        operations: renewed.operations,
        stopped: renewed.stopped,
    })
}

fn config(wanted: &Restoring<'_>, backup: &Backup) -> Result<Config, Problem> {
    let before = &backup.place.config;
    let config = match wanted.advertise {
        [] => Config {
            state_dir: wanted.state_dir.to_owned(),
            ..before.clone()
        },
        addresses => Config {
            metrics: before.metrics,
            ..config_for(wanted.state_dir, addresses)?
        },
    };
    config_text(&config)?;
    Ok(config)
}

/// What is here of an earlier coordinator: in the way, unless it may be moved.
fn present(wanted: &Restoring<'_>) -> Result<Vec<PathBuf>, Problem> {
    let state = PARTS.iter().map(|part| wanted.state_dir.join(part));
    let config = ["coordinator.yaml", "context.yaml"].map(|name| wanted.config_dir.join(name));
    let present: Vec<PathBuf> = state.chain(config).filter(|path| path.exists()).collect();
    match present.first() {
        Some(first) if !wanted.force => Err(Problem::new(
            "exists-coordinator",
            "this machine has a coordinator's state already; it was left as it is",
        )
        .at(first.display().to_string())
        .next("add --force to move it aside (nothing of it is deleted) and put the backup in its place")),
        Some(_) | None => Ok(present),
    }
}

/// Moves it aside: nothing is deleted. Returns the new places.
async fn make_room(state_dir: &Path, present: Vec<PathBuf>) -> Result<Vec<PathBuf>, Problem> {
    let word = format!("before-restore-{}", clock::unix_ms());
    let is_state = |path: &PathBuf| path.parent() == Some(state_dir);
    let (state, config): (Vec<_>, Vec<_>) = present.into_iter().partition(is_state);
    let work = async {
        let store = state_dir.join("store");
        if store.exists() {
            // Held by a coordinator that runs here: its state must not move under it.
            Store::check_unused(&store).map_err(|error| {
                Problem::from(error).next("systemctl stop quorate-coordinator, then restore again")
            })?;
        }
        move_all(&state, state_dir, &word)
    };
    let mut moved = as_owner(state_dir, work).await?;
    moved.extend(move_all(&config, state_dir, &word)?);
    Ok(moved)
}

fn move_all(paths: &[PathBuf], state_dir: &Path, word: &str) -> Result<Vec<PathBuf>, Problem> {
    let move_one = |path: &PathBuf| {
        let to = aside(path, state_dir, word)?;
        std::fs::rename(path, &to).map_err(|error| problem("move", path, &error))?;
        Ok(to)
    };
    paths.iter().map(move_one).collect()
}

/// Parts of the state go into one folder, files of the configuration stay beside their place.
fn aside(path: &Path, state_dir: &Path, word: &str) -> Result<PathBuf, Problem> {
    let name = path.file_name().unwrap_or_default();
    if path.parent() == Some(state_dir) {
        let folder = state_dir.join(word);
        make_folder(&folder, 0o700)?;
        return Ok(folder.join(name));
    }
    let mut name = name.to_owned();
    name.push(format!(".{word}"));
    Ok(path.with_file_name(name))
}

/// The backup as this machine's state, with access for root and the authority's pin.
async fn put_state(
    config: &Config,
    backup: &Backup,
) -> Result<(Renewed, Context, String), Problem> {
    put_authority(&config.state_dir, &backup.place)?;
    let folder = config.state_dir.join("store");
    Store::create(&folder, &backup.records)?;
    let store = Store::open(&folder)?;
    let renewed = renew(&store, &config.state_dir, backup).await?;
    let (context, pin) = first_admin(config, store, WHO).await?;
    Ok((renewed, context, pin))
}

struct Renewed {
    clusters: Vec<String>,
    missing: Vec<String>,
    tokens: usize,
    operations: usize,
    stopped: Vec<String>,
}

/// What must not go on as if nothing had happened between the backup and now.
async fn renew(store: &Store, state_dir: &Path, backup: &Backup) -> Result<Renewed, Problem> {
    let before: u64 = store.read(&restored_key())?.unwrap_or_default();
    let now = u64::try_from(clock::unix()).unwrap_or_default();
    let restored = now.max(before.saturating_add(1));
    let detail = format!(
        "a backup of {} made on {}",
        clock::rfc3339(backup.made_unix_ms),
        backup.host
    );
    let forgotten = forget(store, now.saturating_mul(1_000))?;
    let mut change = forgotten
        .change
        .put(restored_key(), &restored)
        .delete(superseded_key())
        .delete(machine::key())
        .audit(WHO, "restore", detail);
    let mut tokens = 0;
    for (id, mut token) in store.scan::<TokenRecord>(&Prefix::all(Kind::Token))? {
        // It may have been used since.
        if token.state(clock::unix()) == "live" {
            token.revoked_unix = Some(clock::unix());
            tokens += 1;
            change = change.put(Key::token(&id), &token);
        }
    }
    let mut missing = Vec::new();
    for (digest, artifact) in store.scan::<ArtifactRef>(&Prefix::all(Kind::Artifact))? {
        if !is_there(state_dir, &artifact) {
            change = change.delete(Key::artifact(&digest));
            missing.push(artifact.name);
        }
    }
    store.commit(change).await?;
    Ok(Renewed {
        clusters: forgotten.clusters,
        missing,
        tokens,
        operations: forgotten.operations,
        stopped: forgotten.stopped,
    })
}

/// What was under way in the clusters when the backup was made.
pub struct Forgotten {
    pub change: Transaction,
    clusters: Vec<String>,
    operations: usize,
    stopped: Vec<String>,
}

/// Nothing of it goes on, and operations end as failures, so that whoever waits for them asks again.
pub fn forget(store: &Store, now_ms: u64) -> Result<Forgotten, StoreError> {
    // Agents may have carried them out long since, and forgotten that.
    let mut change = Transaction::new().delete_all(Prefix::all(Kind::Order));
    let mut clusters = Vec::new();
    let mut stopped = Vec::new();
    for (_, cluster) in store.scan::<ClusterRecord>(&Prefix::all(Kind::Cluster))? {
        let word = cluster.active.shutdown().map(|it| it.wanted);
        if word == Some(Wanted::Stopped) {
            stopped.push(cluster.name.clone());
        }
        let cluster = outranking(cluster);
        clusters.push(cluster.name.clone());
        change = change.put(Key::cluster(&cluster.name), &cluster);
    }
    // All others follow the member list.
    for (cluster, slot) in store.scan::<SlotRecord>(&Prefix::all(Kind::Slot))? {
        if slot.change.kind == ChangeKind::Recover {
            change = change.delete(Key::slot(&cluster));
        }
    }
    let mut operations = 0;
    for (id, mut operation) in store.scan::<OperationRecord>(&Prefix::all(Kind::Operation))? {
        if operation.finished_ms == 0 {
            operation.problem = Some(given_up(&operation.cluster));
            let ended = operation.ended(OperationState::Failed, now_ms);
            operations += 1;
            change = change.put(Key::operation(&id), &ended);
        }
    }
    Ok(Forgotten {
        change,
        clusters,
        operations,
        stopped,
    })
}

/// As it goes on here, whatever another coordinator has made of it since the backup. What operators had said by that day, and what was to
/// be cleaned up then, is forgotten: said again it would stop a cluster that has been started since, force a quorum that is there, or
/// reset a machine that votes by now.
fn outranking(mut cluster: ClusterRecord) -> ClusterRecord {
    // Certificates and kubeconfigs on the nodes may be halfway through these.
    cluster.active.retain(|it| {
        matches!(
            it,
            ActiveOperation::Rotation(_) | ActiveOperation::Renewal(_)
        )
    });
    let unsure = cluster.spec.members().filter(|_| !cluster.formed);
    let may_hold = unsure.map(|it| it.config.name.clone()).collect();
    ClusterRecord {
        may_hold,
        // Agents may have seen later revisions of the file than the backup holds, and refuse what is older.
        revision: cluster.revision.saturating_add(GAP),
        // Nodes may have taken on other terms since.
        isolation: IsolationRecord {
            generation: cluster.isolation.generation.saturating_add(GAP),
            ..IsolationRecord::default()
        },
        operation: None,
        dirty: Default::default(),
        ..cluster
    }
}

fn given_up(cluster: &str) -> Problem {
    let what = "the coordinator was restored from a backup that was made meanwhile";
    Problem::new("operation-restored", what)
        .at(cluster)
        .next(format!(
            "quorate status {cluster}; what is still to be done is asked for again"
        ))
}

fn is_there(state_dir: &Path, artifact: &ArtifactRef) -> bool {
    let hex = artifact.digest.trim_start_matches("sha256:");
    let file = std::fs::metadata(state_dir.join("artifacts").join(hex));
    file.is_ok_and(|file| file.len() == artifact.size)
}
