//! Makes this member the only one of its cluster, after permanent quorum loss or data corruption. An operator has accepted the loss of any
//! writes that are missing from this member or from its snapshot.
//!
//! The member's environment file records the progress ([`environment::recovery_state`]), so a second delivery never forces a new cluster after
//! others may have joined. Nothing is deleted: the data is backed up before etcd can modify it.

use super::order_target;
use crate::context::{Context, Done, Outcome};
use crate::etcd::recovery::{ensure_sole_member, validate_id};
use crate::etcd::restore::{self, Member, Restorer};
use crate::etcd::standalone::environment::{self, RecoveryState};
use crate::etcd::standalone::{data, data_folder, environment_file, health, ownership, unit};
use crate::etcd::{EtcdAccess, alarms};
use crate::host::{files, service};
use crate::paths::Paths;
use quorate_proto::v1::{Problem, RecoverMember};
use std::path::{Path, PathBuf};

pub async fn run(context: &Context, order: &RecoverMember) -> Done {
    let (cluster, node, address) = order_target(context)?;
    ownership::require(context)?;
    let recovery = validate_id(&order.recovery)?;
    let paths = &context.paths;
    let text = files::read_text(&environment_file(paths))?;
    let own_url = environment::peer_url(address);
    match environment::recovery_state(&text, recovery) {
        RecoveryState::Done => {}
        RecoveryState::Forced => context.say("resuming the recovery as a single-member cluster"),
        RecoveryState::No if order.snapshot.is_empty() => {
            service::stop(unit::name()).await?;
            context.say(format!(
                "keeping a copy of this member's data in {}",
                backup_dir(paths, recovery)?.display()
            ));
            force_new_cluster(paths, recovery)?;
        }
        RecoveryState::No => {
            let subject = (cluster.id.as_str(), node.name.as_str(), own_url.as_str());
            restore_snapshot(context, subject, order).await?;
        }
    }
    context.say("starting etcd as the only member of its cluster");
    unit::start(paths).await?;
    let client = health::client(context)?;
    health::wait_for_leader(context, &client).await?;
    alarms::clear(context, &EtcdAccess::required(paths)?).await?;
    if environment::recovery_state(&text, recovery) != RecoveryState::Done {
        ensure_sole_member(&client, &own_url).await?;
        stop_forcing(paths)?;
    }
    Ok(Outcome::done())
}

/// The backup goes beside the data directory, or inside it if that is a mount point or a link: a restore renames within one file system.
fn backup_dir(paths: &Paths, recovery: &str) -> Result<PathBuf, Problem> {
    let data = data_folder(paths);
    Ok(match files::is_relocated(&data)? {
        true => data.join(format!("before-{recovery}")),
        false => data.with_extension(format!("before-{recovery}")),
    })
}

/// Backs up the data and makes every later start force a new cluster. etcd must be stopped.
pub(super) fn force_new_cluster(paths: &Paths, recovery: &str) -> Result<(), Problem> {
    restore::back_up_once(&data_folder(paths), &backup_dir(paths, recovery)?)?;
    edit_options(paths, |text| environment::with_force_flag(text, recovery))
}

async fn restore_snapshot(
    context: &Context,
    (cluster, name, peer_url): (&str, &str, &str),
    order: &RecoverMember,
) -> Result<(), Problem> {
    let restorer = Restorer::find(&restore::programs()).await?;
    let info = restore::verified_snapshot(&context.paths, cluster, &order.snapshot)?;
    context.say(format!(
        "restoring snapshot {} at revision {}",
        info.id, info.revision
    ));
    if !restorer.can_bump {
        context.say(
            "this etcd version cannot bump the revision: restart all clients that use watches",
        );
    }
    service::stop(unit::name()).await?;
    let member = Member {
        name,
        peer_url,
        token: &format!("{cluster}-{}", order.recovery),
    };
    from_snapshot(&context.paths, &order.recovery, async |folder: &Path| {
        restorer
            .restore(Path::new(&info.location), &member, folder)
            .await
    })
    .await
}

/// Replaces the data with a restored snapshot. etcd must be stopped.
pub(super) async fn from_snapshot(
    paths: &Paths,
    recovery: &str,
    restored: impl AsyncFnOnce(&Path) -> Result<(), Problem>,
) -> Result<(), Problem> {
    let data = data_folder(paths);
    restore::swap_data(&data, &backup_dir(paths, recovery)?, restored).await?;
    data::make_folder(&data)?;
    data::chown_tree_to_etcd(&data.join("member"))?;
    edit_options(paths, |text| environment::as_restored(text, recovery))
}

/// Stops forcing a new cluster on each start. This must happen before another member joins.
pub(super) fn stop_forcing(paths: &Paths) -> Result<(), Problem> {
    edit_options(paths, environment::without_force_flag)
}

fn edit_options(paths: &Paths, edit: impl FnOnce(&str) -> String) -> Result<(), Problem> {
    let file = environment_file(paths);
    files::write_atomic(&file, edit(&files::read_text(&file)?).as_bytes(), 0o644)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recovery_id_cannot_be_a_path() {
        for (id, good) in [("01K9", true), ("", false), ("../x", false), ("a/b", false)] {
            assert_eq!(validate_id(id).is_ok(), good, "{id:?}");
        }
    }

    #[test]
    #[ignore = "needs root"]
    fn a_snapshot_is_restored_into_a_mounted_data_directory() {
        use crate::host::files::testing::{bind, in_mount_namespace, touch};
        in_mount_namespace(|root| {
            let paths = Paths::under(root);
            let data = data_folder(&paths);
            touch(&root.join("disk/member/old"));
            touch(&environment_file(&paths));
            bind(&root.join("disk"), &data);
            let restoring = from_snapshot(&paths, "r1", async |folder: &Path| {
                touch(&folder.join("member/new"));
                Ok(())
            });
            let runtime = tokio::runtime::Builder::new_current_thread().build();
            runtime.unwrap().block_on(restoring).unwrap();
            assert!(data.join("member/new").exists());
            assert!(data.join("before-r1/member/old").exists());
        });
    }
}
