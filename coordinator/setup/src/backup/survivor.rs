//! Reads the coordinators' state from the one member of their etcd that is left.

use crate::coordinators::local::{self, Local};
use quorate_proto::coordinators::{ETCD_HOME, ETCD_PROGRAMS};
use quorate_proto::v1::{Code, Problem};
use quorate_store::Copy;
use quorate_store::etcd::{Scratch, as_owner_of};
use quorate_system::files::problem;
use std::path::Path;
use std::time::Duration;

/// Longer than an election of etcd.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(8);

/// Fails unless this machine has a member of the coordinators' own etcd, and that has no quorum.
pub async fn check(state_dir: &Path) -> Result<Local, Problem> {
    let refused = |what| Problem::new(Code::RefusedCoordinators, what);
    let local = Local::load(state_dir)?.filter(|it| !it.removed);
    let local = local.ok_or(
        refused("this machine is not one of several coordinators")
            .next("run the command on a coordinator that has survived"),
    )?;
    if local.external.is_some() {
        return Err(
            refused("the coordinators' state is in an external etcd").next(
                "recover that etcd, or restore a backup: quorate coordinator restore --force FILE",
            ),
        );
    }
    match tokio::time::timeout(QUORUM_TIMEOUT, local.client().get("leader")).await {
        Ok(Ok(_)) => Err(refused("the coordinators' etcd has its quorum")
            .next("remove the lost ones instead: quorate coordinator remove NODE")),
        Ok(Err(_)) | Err(_) => Ok(local),
    }
}

/// The member must be stopped. Its data stays as it is, because a copy is forced to be a cluster of its own.
pub async fn read(state_dir: &Path, local: &Local) -> Result<Copy, Problem> {
    let data = Path::new(ETCD_HOME).join("quorate");
    let fail = |error| problem("copy", &data, &error);
    let folder = tempfile::Builder::new()
        .prefix(".recovery-")
        .tempdir_in(state_dir)
        .map_err(fail)?;
    let copied = as_owner_of(folder.path(), "cp".as_ref())?
        .arg("--recursive")
        .arg(&data)
        .arg(folder.path().join("0"))
        .output()
        .map_err(fail)?;
    if !copied.status.success() || !data.join("member").exists() {
        return Err(Problem::new(Code::File, "cannot copy the data of this machine's etcd member")
            .because(String::from_utf8_lossy(&copied.stderr).trim())
            .next("free some disk space, use another survivor, or restore a backup: quorate coordinator restore --force FILE"));
    }
    let etcd = Scratch::start(
        &Path::new(ETCD_PROGRAMS).join("etcd"),
        folder.path(),
        1,
        &["--force-new-cluster"],
    )?;
    Ok(Copy::of_etcd(&etcd.client(&local.prefix), &local::wrapping(state_dir)?).await?)
}
