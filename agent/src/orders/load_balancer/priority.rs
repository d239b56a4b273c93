//! Gives HAProxy a larger share of a busy machine's CPUs than the other services have. With an equal share, visitors wait while containerd
//! unpacks an image. The share of the pods stays the same.

use crate::context::Context;
use crate::haproxy::{DROP_IN_FILE, Instance::Balancer};
use crate::host::{files, service};
use crate::paths::Paths;
use quorate_proto::v1::Problem;

/// Other services have 100, which leaves the kubelet enough beside a flooded HAProxy. The nice value gives the same ratio where
/// systemd does not manage the `cpu` controller.
const DROP_IN: &str = "\
# Written by quorate-agent; changes are overwritten.
[Service]
CPUWeight=400
Nice=-6
";

/// The weight applies to a running HAProxy too. A failure is a warning, because it must not keep HAProxy from serving.
pub async fn raise(context: &Context) {
    let file = context.paths.at(DROP_IN_FILE);
    if let Err(problem) = service::install_at(&file, Balancer.unit(), DROP_IN).await {
        context.warn(format!("cannot raise HAProxy's CPU weight: {problem}"));
    }
}

pub async fn restore(paths: &Paths) -> Result<(), Problem> {
    let file = paths.at(DROP_IN_FILE);
    if !file.exists() {
        return Ok(());
    }
    files::remove(&file)?;
    service::daemon_reload().await
}
