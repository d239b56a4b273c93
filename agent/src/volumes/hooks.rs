//! The commands that a pod's annotations name for before and after a copy. They are Velero's, which many charts can set.

use crate::containerd::cri::Cri;
use crate::containerd::exec::{self, Ending};
use crate::kubernetes::prelude::*;
use crate::paths::Paths;
use jiff::SignedDuration;
use k8s_openapi::api::core::v1::Pod;
use quorate_proto::v1::{Code, Problem};
use serde::{Deserialize, Serialize};
use std::time::Duration;

pub const PRE: &str = "pre.hook.backup.velero.io";
const OLD_PRE: &str = "hook.backup.velero.io";
const POST: &str = "post.hook.backup.velero.io";
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// No order runs for longer.
const MAX_TIMEOUT: Duration = Duration::from_secs(6 * 3600);
/// These stop every write to the file system that the volume is on, which may hold etcd and the copy.
const DISK_FREEZERS: [&str; 2] = ["fsfreeze", "xfs_freeze"];

/// It has no `Debug`, because a command can hold a password.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hook {
    annotation: String,
    /// NAMESPACE/NAME
    pod: String,
    pod_uid: String,
    container: String,
    command: Vec<String>,
    timeout: Duration,
    pub may_fail: bool,
}

#[derive(Clone, Default)]
pub struct Hooks {
    pub pre: Option<Hook>,
    pub post: Option<Hook>,
    /// The pod has commands that would freeze a disk. Both are left out, because one undoes the other.
    pub are_skipped: bool,
}

impl Hooks {
    pub fn of(pod: &Pod, first_container: &str) -> Hooks {
        let read = |prefix| Hook::read(pod, prefix, first_container);
        let pre = read(PRE).or_else(|| read(OLD_PRE));
        let post = read(POST);
        let mut words = pre.iter().chain(&post).flat_map(|hook| &hook.command);
        let are_skipped = words.any(|word| DISK_FREEZERS.iter().any(|it| word.contains(it)));
        Hooks {
            pre: pre.filter(|_| !are_skipped),
            post: post.filter(|_| !are_skipped),
            are_skipped,
        }
    }
}

impl Hook {
    /// As in Velero, a value that is invalid counts as the default.
    fn read(pod: &Pod, prefix: &str, first_container: &str) -> Option<Hook> {
        let value = |key: &str| {
            let text = pod.annotation(&format!("{prefix}/{key}"));
            text.filter(|it| !it.is_empty())
        };
        let command = value("command")?;
        let timeout = value("timeout").and_then(|it| it.parse::<SignedDuration>().ok());
        let timeout = timeout.filter(SignedDuration::is_positive);
        Some(Hook {
            annotation: format!("{prefix}/command"),
            pod: pod.qualified_name(),
            pod_uid: pod.uid_str().to_owned(),
            container: value("container").unwrap_or(first_container).to_owned(),
            command: serde_json::from_str(command).unwrap_or_else(|_| vec![command.to_owned()]),
            timeout: timeout.map_or(DEFAULT_TIMEOUT, |it| it.unsigned_abs().min(MAX_TIMEOUT)),
            may_fail: value("on-error") == Some("Continue"),
        })
    }

    pub fn command(&self) -> &[String] {
        &self.command
    }

    pub async fn run(&self, paths: &Paths) -> Result<(), Problem> {
        let Hook {
            annotation,
            pod,
            container,
            ..
        } = self;
        let mut cri = Cri::new(paths);
        let ending = exec::run(
            &mut cri,
            exec::Pod::Uid(&self.pod_uid),
            container,
            &self.command,
            self.timeout,
        );
        let cause = match ending.await {
            Ending::Exited(output) if output.exit_code == 0 => return Ok(()),
            Ending::Exited(output) => format!("it ended with exit code {}", output.exit_code),
            Ending::TimedOut => format!("it did not end within {} s", self.timeout.as_secs()),
            Ending::NoContainer => "that container is not running".to_owned(),
            Ending::Failed(_) => {
                "containerd could not run it; the container may lack the program".to_owned()
            }
        };
        let what = format!(
            "the command in the annotation {annotation} has failed in the container {container}"
        );
        Err(Problem::new(Code::VolumeCommandFailed, what)
            .at(format!("pod {pod}"))
            .because(cause)
            .next("run it with kubectl exec to see its output"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;
    use serde_json::{Value, json};

    fn hooks(annotations: Value) -> Hooks {
        Hooks::of(
            &testing::object(json!({"metadata": {"annotations": annotations}})),
            "first",
        )
    }

    #[test]
    fn annotations_are_read_as_velero_reads_them() {
        let found = hooks(json!({
            "hook.backup.velero.io/command": "/bin/lock --all",
            "hook.backup.velero.io/timeout": "soon",
            "post.hook.backup.velero.io/command": r#"["sh", "-c", "unlock"]"#,
            "post.hook.backup.velero.io/container": "db",
            "post.hook.backup.velero.io/timeout": "1m30s",
            "post.hook.backup.velero.io/on-error": "Continue",
        }));
        let parts = |it: Hook| {
            (
                it.container,
                it.command.join("|"),
                it.timeout.as_secs(),
                it.may_fail,
            )
        };
        assert_eq!(
            found.pre.map(parts),
            Some(("first".into(), "/bin/lock --all".into(), 30, false))
        );
        assert_eq!(
            found.post.map(parts),
            Some(("db".into(), "sh|-c|unlock".into(), 90, true))
        );
    }

    #[test]
    fn commands_that_freeze_a_disk_are_skipped_together() {
        let found = hooks(json!({
            "pre.hook.backup.velero.io/command": r#"["sh", "-c", "lock; /sbin/fsfreeze -f /data"]"#,
            "post.hook.backup.velero.io/command": "unlock",
        }));
        assert!(found.are_skipped && found.pre.is_none() && found.post.is_none());
    }
}
