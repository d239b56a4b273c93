//! Keeps Debian's etcd-server from starting a cluster when it is installed. A condition on its unit blocks it until this node has a
//! member's configuration.

use crate::etcd::standalone::unit::DROP_IN_FILE;
use crate::host::{files, service};
use crate::paths::Paths;
use quorate_proto::v1::Problem;

const CONDITION: &str = "[Unit]\nConditionPathExists=/etc/quorate/etcd/etcd.env\n";

pub fn needed(packages: &[String]) -> bool {
    packages
        .iter()
        .any(|package| matches!(package.as_str(), "etcd" | "etcd-server"))
}

/// An existing drop-in is left alone: it belongs to the member's configuration, which has the condition too.
pub async fn install(paths: &Paths) -> Result<(), Problem> {
    let file = paths.at(DROP_IN_FILE);
    if files::read_optional(&file)?.is_none() {
        files::write_atomic(&file, CONDITION.as_bytes(), 0o644)?;
    }
    // Always reload, because an earlier run may have been interrupted after writing the file.
    service::daemon_reload().await
}
