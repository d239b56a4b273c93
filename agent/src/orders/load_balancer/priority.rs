//! Gives HAProxy a larger share of a busy machine's CPUs than the other services have. With an equal share, visitors wait while containerd
//! unpacks an image. The share of the pods stays the same.

use crate::context::Context;
use crate::haproxy::{DROP_IN_FILE, Instance::Balancer};
use crate::host::{files, service};
use crate::paths::Paths;
use quorate_proto::v1::Problem;
use std::path::Path;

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
    if is_administrators(&file) {
        context.warn(format!(
            "HAProxy keeps its CPU weight, because quorate has not written {DROP_IN_FILE}"
        ));
    } else if let Err(problem) = service::install_at(&file, Balancer.unit(), DROP_IN).await {
        context.warn(format!("cannot raise HAProxy's CPU weight: {problem}"));
    }
}

pub async fn restore(paths: &Paths) -> Result<(), Problem> {
    let file = paths.at(DROP_IN_FILE);
    if !file.exists() || is_administrators(&file) {
        return Ok(());
    }
    files::remove(&file)?;
    service::daemon_reload().await
}

/// quorate's own file begins with its comment.
fn is_administrators(file: &Path) -> bool {
    file.exists() && files::text_or_empty(file).lines().next() != DROP_IN.lines().next()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::testing::context_at;
    use crate::testing::temp_root::temp_paths;

    #[tokio::test]
    async fn an_administrators_file_is_neither_replaced_nor_removed() {
        const OWN: &str = "[Service]\nLimitNOFILE=9000\n";
        let (_root, paths) = temp_paths();
        let file = paths.at(DROP_IN_FILE);
        files::write_if_changed(&file, OWN.as_bytes(), 0o644).unwrap();
        raise(&context_at(&paths)).await;
        restore(&paths).await.unwrap();
        assert_eq!(files::text_or_empty(&file), OWN);
    }
}
