//! Makes this control plane's etcd the only member of its cluster, from its own data or from a local snapshot.
//! [`crate::orders::etcd::recover`] does the same for a standalone etcd.
//!
//! All static pods stop first, because their caches may be newer than the recovered data. [`super::stop`] sets their manifests aside. A
//! record holds the progress of each recovery, so a second delivery does not force a new cluster again.

use super::{etcd_member, new_address, rejoin, stop};
use crate::context::{Context, Done, Outcome};
use crate::etcd::image_tool::{EtcdTool, Purpose};
use crate::etcd::recovery::{ensure_sole_member, validate_id};
use crate::etcd::restore::{self, Member};
use crate::etcd::{EtcdAccess, EtcdClient, alarms};
use crate::host::files;
use crate::kubeadm::command::phase;
use crate::kubeadm::config::Config;
use crate::kubeadm::etcd_manifest::{self, StartMode};
use crate::kubeadm::{crash_loop, ownership, trust, wait};
use crate::kubernetes::objects::nodes;
use crate::kubernetes::prelude::*;
use crate::kubernetes::slim::Verbatim;
use crate::paths::Paths;
use k8s_openapi::api::core::v1::Node;
use quorate_proto::v1::{Problem, RecoverMember};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// An API server that has just started rejects some requests.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout of one call to the local member.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Stage {
    /// The data to recover from is in place. Each forced start makes a single-member cluster from it.
    Placed,
    /// etcd was verified to be the only member, and is never forced again.
    Alone,
    Done,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    recovery: String,
    stage: Stage,
}

pub async fn run(context: &Context, order: &RecoverMember) -> Done {
    ownership::require(context)?;
    let recovery = validate_id(&order.recovery)?;
    let paths = &context.paths;
    // The cluster file may by now specify another directory for nodes that join later.
    let data = etcd_manifest::data_dir(&manifest(paths)?)?;
    let config = Config::of(context)?.with_etcd_data(&data);
    let has_moved = !order.previous_address.is_empty();
    if stage(paths, recovery)?.is_none() {
        if has_moved {
            new_address::stop_control_plane(context).await?;
        }
        prepare_data(context, &config, order).await?;
        if has_moved {
            new_address::change_files(context, &config, &order.previous_address).await?;
        }
        record(paths, recovery, Stage::Placed)?;
    }
    let own = etcd_manifest::local_member(&manifest(paths)?)?;
    if stage(paths, recovery)? == Some(Stage::Placed) {
        context.say("starting etcd as the only member of its cluster");
        let start = match order.snapshot.is_empty() {
            true => StartMode::Forced,
            false => StartMode::Normal,
        };
        write_manifest(paths, start)?;
        wait_serving(context).await?;
        let client = EtcdClient::new(&EtcdAccess::required(paths)?, CALL_TIMEOUT);
        if has_moved {
            new_address::change_member(&client, &own.peer_url).await?;
        }
        ensure_sole_member(&client, &own.peer_url).await?;
        record(paths, recovery, Stage::Alone)?;
    }
    if stage(paths, recovery)? == Some(Stage::Alone) {
        stop_forcing(context, &config).await?;
        wait_serving(context).await?;
        stop::restore_manifests(paths)?;
        context.say("starting the API server");
        // A voter whose join was interrupted has no API server manifest yet.
        if !paths.manifest(stop::MANIFEST).exists() {
            phase(context, &["control-plane", "apiserver"], &config.for_init()).await?;
        }
        wait::api_ready(context).await?;
        if !order.snapshot.is_empty() {
            update_objects(context).await;
        }
        if has_moved {
            let replace = async || new_address::replace_host_network_pods(context).await;
            wait::until(
                context,
                "the list of this node's pods",
                PUBLISH_TIMEOUT,
                replace,
            )
            .await?;
        }
        record(paths, recovery, Stage::Done)?;
    }
    Ok(Outcome::done())
}

/// A snapshot has the taints and the CAs of its time, which may have been removed since. A failure must not stop the recovery.
pub(super) async fn update_objects(context: &Context) {
    let attempt = async || {
        let client = &client::admin(&context.paths)?;
        let untainted = untaint_all_but(client, &context.cluster()?.out_of_service).await;
        trust::publish(context, client).await.and(untainted)
    };
    let what = "the out-of-service taints and the objects that name the CAs";
    if let Err(problem) = wait::until(context, what, PUBLISH_TIMEOUT, attempt).await {
        context.warn(problem);
    }
}

async fn untaint_all_but(client: &Client, out_of_service: &[String]) -> Result<(), Problem> {
    let objects = nodes::api(client);
    let tainted = |node: Verbatim<Node>| nodes::untaint(&node).map(|_| node.name_any());
    for name in objects.list_map(&in_small_pages(), tainted).await? {
        if !out_of_service.contains(&name) {
            objects
                .update(&name, |node| Ok(nodes::untaint(node)))
                .await?;
        }
    }
    Ok(())
}

/// Waits for etcd, and clears the alarms that would fail its health check.
pub(super) async fn wait_serving(context: &Context) -> Result<(), Problem> {
    let access = EtcdAccess::required(&context.paths)?;
    let client = EtcdClient::new(&access, CALL_TIMEOUT);
    let has_leader = async || client.alarms().await.map_err(|failure| failure.problem());
    let pods = [crash_loop::ETCD];
    wait::until_started(context, "an etcd leader", &pods, has_leader).await?;
    alarms::clear(context, &access).await?;
    etcd_member::wait_healthy(context).await
}

/// Stops the control plane, backs up the data and restores the snapshot, if any. Every step is safe to repeat.
async fn prepare_data(
    context: &Context,
    config: &Config,
    order: &RecoverMember,
) -> Result<(), Problem> {
    let paths = &context.paths;
    let restoring = match order.snapshot.is_empty() {
        true => None,
        false => {
            let cluster = &context.cluster()?.id;
            let info = restore::verified_snapshot(paths, cluster, &order.snapshot)?;
            let image = etcd_manifest::image(&manifest(paths)?)?;
            Some((
                info,
                EtcdTool::find(paths, &image, Purpose::Recovery).await?,
            ))
        }
    };
    stop::all(context, config).await?;
    let data = paths.at(config.etcd_data());
    // The backup goes inside the data directory, which is often a separate disk. etcd ignores it.
    let aside = data.join(format!("before-{}", order.recovery));
    context.say(format!("keeping the old data in {}", aside.display()));
    match restoring {
        None => {
            if rejoin::take_back_data(paths, &data)? {
                context.warn("this node had not rejoined etcd yet, so the data is that of its previous member");
            }
            restore::back_up_once(&data, &aside)
        }
        Some((info, tool)) => {
            context.say(format!(
                "restoring snapshot {} at revision {}",
                info.id, info.revision
            ));
            let own = etcd_manifest::local_member(&manifest(paths)?)?;
            let member = Member {
                name: &own.name,
                peer_url: &own.peer_url,
                token: &format!("{}-{}", context.cluster()?.id, order.recovery),
            };
            restore::swap_data(&data, &aside, async |folder: &Path| {
                let file = Path::new(&info.location);
                tool.restorer.restore(file, &member, folder).await
            })
            .await
        }
    }
}

/// Whether an entry of the data directory is a copy that a recovery made, complete or not.
pub fn is_backup(name: &str) -> bool {
    let id = name.trim_end_matches("-part").strip_prefix("before-");
    id.is_some_and(|id| ulid::Ulid::from_string(id).is_ok())
}

/// Reads etcd's manifest, preferring a copy that was set aside.
pub fn manifest(paths: &Paths) -> Result<String, Problem> {
    let aside_path = stop::parked_path(paths, etcd_manifest::MANIFEST);
    match files::read_optional(&aside_path)? {
        Some(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        None if !paths.etcd_manifest().exists() && rejoin::kept(paths).exists() => {
            files::read_text(&rejoin::kept(paths))
        }
        None => files::read_text(&paths.etcd_manifest()),
    }
}

fn write_manifest(paths: &Paths, start: StartMode) -> Result<(), Problem> {
    let text = etcd_manifest::with_start_mode(&manifest(paths)?, start)?;
    let file = paths.etcd_manifest();
    files::write_if_changed(&file, text.as_bytes(), 0o600)?;
    files::remove(&stop::parked_path(paths, etcd_manifest::MANIFEST))
}

/// Restarts etcd without `--force-new-cluster`. The old pod stops before the manifest returns, so only the new pod can answer afterwards.
async fn stop_forcing(context: &Context, config: &Config) -> Result<(), Problem> {
    let paths = &context.paths;
    let file = paths.etcd_manifest();
    if file.exists() && !etcd_manifest::is_forced(&files::read_text(&file)?) {
        return Ok(());
    }
    stop::etcd(context, config).await?;
    write_manifest(paths, StartMode::Normal)
}

fn record_file(paths: &Paths) -> PathBuf {
    paths.state().join("kubeadm-recovery.json")
}

fn stage(paths: &Paths, recovery: &str) -> Result<Option<Stage>, Problem> {
    let record: Option<Record> = files::read_valid_json(&record_file(paths))?;
    Ok(record
        .filter(|it| it.recovery == recovery)
        .map(|it| it.stage))
}

fn record(paths: &Paths, recovery: &str, stage: Stage) -> Result<(), Problem> {
    let record = Record {
        recovery: recovery.to_owned(),
        stage,
    };
    files::write_json(&record_file(paths), &record)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;
    use crate::kubernetes::testing::FakeApi;
    use crate::orders::testing::write_file;
    use crate::testing::temp_root::temp_paths;
    use serde_json::json;

    #[test]
    fn progress_is_recorded_per_recovery() {
        let (_root, paths) = temp_paths();
        assert_eq!(stage(&paths, "a").unwrap(), None);
        for at in [Stage::Placed, Stage::Alone, Stage::Done] {
            record(&paths, "a", at).unwrap();
            assert_eq!(stage(&paths, "a").unwrap(), Some(at));
            assert_eq!(stage(&paths, "b").unwrap(), None);
        }
        write_file(&record_file(&paths), "{", 0o600);
        assert_eq!(stage(&paths, "a").unwrap(), None);
    }

    /// Also covers a kill between the two effects, followed by a second delivery.
    #[test]
    fn the_manifest_is_restored_from_its_set_aside_copy() {
        let (_root, paths) = temp_paths();
        let file = paths.etcd_manifest();
        let aside_path = stop::parked_path(&paths, etcd_manifest::MANIFEST);
        write_file(&file, etcd_manifest::SAMPLE, 0o600);
        for start in [StartMode::Forced, StartMode::Forced, StartMode::Normal] {
            stop::set_aside(&paths, etcd_manifest::MANIFEST).unwrap();
            assert!(!file.exists() && aside_path.exists());
            write_manifest(&paths, start).unwrap();
            let text = files::read_text(&file).unwrap();
            assert_eq!(etcd_manifest::is_forced(&text), start == StartMode::Forced);
            assert!(!aside_path.exists());
            // The manifest was written, but the copy was not yet removed.
            write_file(&aside_path, &text, 0o600);
            write_manifest(&paths, start).unwrap();
            assert!(!aside_path.exists());
        }
    }

    #[test]
    fn a_node_that_has_yet_to_rejoin_recovers_from_its_discarded_data_or_not_at_all() {
        for has_data in [true, false] {
            let (_root, paths) = temp_paths();
            let data = paths.at("/var/lib/etcd");
            write_file(&rejoin::kept(&paths), etcd_manifest::SAMPLE, 0o600);
            assert_eq!(manifest(&paths).unwrap(), etcd_manifest::SAMPLE);
            std::fs::create_dir_all(data.join("member")).unwrap();
            if has_data {
                write_file(&data.join("quorate-discarded/snap/db"), "old", 0o600);
            }
            for is_taken in [has_data, false] {
                assert_eq!(rejoin::take_back_data(&paths, &data), Ok(is_taken));
                assert_eq!(data.join("member/snap/db").exists(), has_data);
                assert_eq!(
                    restore::back_up_once(&data, &data.join("before")).is_ok(),
                    has_data
                );
            }
        }
    }

    #[tokio::test]
    async fn a_restored_taint_stays_only_if_it_is_current_or_someone_elses() {
        let fake = FakeApi::start().await;
        let api = &fake.kube();
        for (name, annotation, stays) in [
            ("back", nodes::TAINT_ANNOTATION, false),
            ("dead", nodes::TAINT_ANNOTATION, true),
            ("manual", "other", true),
        ] {
            let node = json!({"metadata": {"name": name, "annotations": {annotation: "true"}}, "spec": {"taints": [nodes::out_of_service()]}});
            fake.put(nodes::NODES, json!({"items": [node]}));
            fake.put(&nodes::node_path(name), node);
            untaint_all_but(api, &["dead".to_owned()]).await.unwrap();
            assert_eq!(
                nodes::is_tainted(&testing::object(fake.get(&nodes::node_path(name)))),
                stays,
                "{name}"
            );
        }
    }
}
