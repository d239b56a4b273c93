//! The oldest etcd that quorate works with. Before 3.4 etcd has no learners, and adds a voter when asked for one.

use crate::host::tool::Tool;
use crate::instance::Instance;
use quorate_proto::releases::Minor;
use quorate_proto::v1::{Code, Problem};
use std::path::Path;

pub const PROGRAM: &str = "/usr/bin/etcd";
const OLDEST: Minor = Minor(3, 4);

/// Accepts a version that cannot be parsed: the reply to adding a learner is checked as well.
pub fn require_learners(version: &str) -> Result<(), Problem> {
    match Minor::parse(version) {
        Some(found) if found < OLDEST => Err(too_old(format!(
            "etcd {version} is too old; quorate needs 3.4 or later"
        ))),
        Some(_) | None => Ok(()),
    }
}

/// Checks the program that the etcd distribution's unit runs. A missing one is reported when the unit starts.
pub async fn require_installed() -> Result<(), Problem> {
    require_program(&Instance::current().locate(PROGRAM)).await
}

pub async fn require_program(program: &Path) -> Result<(), Problem> {
    let output = Tool::new(program.display().to_string())
        .arg("--version")
        .ok()
        .await;
    let printed = output.unwrap_or_default().stdout;
    let mut lines = printed.lines();
    let version = lines.find_map(|line| line.strip_prefix("etcd Version:"));
    require_learners(version.unwrap_or_default().trim())
}

pub fn too_old(what: String) -> Problem {
    Problem::new(Code::EtcdTooOld, what)
        .because(
            "members join as learners, which etcd has had since 3.4; Ubuntu 22.04 packages 3.3",
        )
        .next(
            "install etcd-server and etcd-client 3.4 or later, or add their packages as artifacts",
        )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::fault_injection;
    use crate::host::tool::Output;

    #[tokio::test]
    async fn an_etcd_without_learners_is_refused() {
        for (version, refused) in [
            ("3.3.25", true),
            ("2.3.8", true),
            ("3.4.23", false),
            ("3.10.0-rc.1", false),
            ("4.0.0", false),
            ("", false),
        ] {
            let output = Output::fake(
                0,
                format!("etcd Version: {version}\nGit SHA: Not provided\n"),
            );
            fault_injection::begin(|_| true, move |_, _| Some(output.clone()), None);
            let code = require_installed().await.err().map(|problem| problem.code);
            fault_injection::end();
            assert_eq!(
                code.as_deref(),
                refused.then_some("etcd-too-old"),
                "{version}"
            );
        }
    }
}
