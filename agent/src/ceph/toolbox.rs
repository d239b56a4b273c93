//! Runs Ceph's command line in Rook's toolbox.

use crate::host::tool::Output;
use crate::kubernetes::kubectl::kubectl;
use crate::paths::Paths;
use quorate_proto::v1::{Code, Problem};
use std::time::Duration;

const DEPLOYMENT: &str = "deployment/rook-ceph-tools";

pub trait Toolbox: Sync {
    /// Runs a program. Its failure is no error.
    fn run(&self, words: &[&str]) -> impl Future<Output = Result<Output, Problem>> + Send;
}

pub struct Rook<'a> {
    pub paths: &'a Paths,
    pub namespace: &'a str,
    /// The limit for each call.
    pub within: Duration,
}

impl Toolbox for Rook<'_> {
    async fn run(&self, words: &[&str]) -> Result<Output, Problem> {
        // Ceph's tools wait for ever for a monitor or a manager, and would outlive kubectl.
        let limit = self.within.as_secs().saturating_sub(2).max(1).to_string();
        let exec = [
            "--namespace",
            self.namespace,
            "exec",
            DEPLOYMENT,
            "--",
            "timeout",
            &limit,
        ];
        let tool = kubectl(self.paths)?.args(exec).args(words.iter().copied());
        let output = tool.timeout(self.within).run().await?;
        // kubectl repeats the exit code.
        let stderr = output
            .stderr
            .split("command terminated with exit code")
            .next()
            .unwrap_or_default()
            .to_owned();
        Ok(Output { stderr, ..output })
    }
}

/// Runs `ceph` with these arguments, and then the names of daemons.
pub async fn ceph(
    toolbox: &impl Toolbox,
    words: &[&str],
    daemons: &[impl ToString + Sync],
) -> Result<Output, Problem> {
    let daemons = Vec::from_iter(daemons.iter().map(ToString::to_string));
    let daemons = Vec::from_iter(daemons.iter().map(String::as_str));
    toolbox.run(&[&["ceph"], words, &daemons].concat()).await
}

/// Like [`ceph`] for a command that must succeed. Without daemons, there is nothing to do.
pub async fn change(
    toolbox: &impl Toolbox,
    words: &[&str],
    daemons: &[impl ToString + Sync],
) -> Result<(), Problem> {
    if daemons.is_empty() {
        return Ok(());
    }
    let output = ceph(toolbox, words, daemons).await?;
    match output.success() {
        true => Ok(()),
        false => Err(Problem::new(
            Code::StorageSilent,
            format!(
                "`ceph {}` failed: {}",
                words.join(" "),
                output.describe_exit()
            ),
        )),
    }
}

pub fn silent(output: &Output) -> Problem {
    Problem::new(
        Code::StorageSilent,
        format!("Ceph is not responding: {}", output.describe_exit()),
    )
    .at(DEPLOYMENT)
    .because("Rook's toolbox or Ceph's manager is not running, or the monitors have no quorum")
    .next("kubectl exec deployment/rook-ceph-tools -- ceph status, in its namespace")
}
