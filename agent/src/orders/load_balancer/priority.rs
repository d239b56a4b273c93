//! Gives HAProxy a larger share of a busy machine's CPUs than the other services have. With an equal share, visitors wait for it while
//! containerd unpacks an image or a control plane starts.

use crate::haproxy::Instance::Balancer;
use crate::host::{files, service};
use crate::paths::Paths;
use quorate_proto::v1::Problem;

/// Its name comes early, so that a drop-in of the user overrides it.
pub const DROP_IN_FILE: &str = "/etc/systemd/system/haproxy.service.d/05-quorate.conf";
/// Other services have 100, which leaves the kubelet enough beside a flooded HAProxy. The nice value gives the same ratio where
/// systemd does not manage the `cpu` controller.
const DROP_IN: &str = "\
# Written by quorate-agent; changes are overwritten.
[Service]
CPUWeight=400
Nice=-6
";

/// The weight applies to a running HAProxy too.
pub async fn raise(paths: &Paths) -> Result<(), Problem> {
    service::install_at(&paths.at(DROP_IN_FILE), Balancer.unit(), DROP_IN).await
}

pub async fn restore(paths: &Paths) -> Result<(), Problem> {
    files::remove(&paths.at(DROP_IN_FILE))?;
    service::daemon_reload().await
}
