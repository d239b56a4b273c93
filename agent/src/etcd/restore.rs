//! Restores a snapshot into a data directory with etcd's own tool. The result is a single-member cluster with a new ID, so members of
//! the old cluster cannot mistake it for theirs.

use crate::host::files;
use crate::host::tool::{Output, Tool};
use crate::paths::Paths;
use crate::state::order_id::is_order_id;
use crate::state::snapshot_store::{SnapshotStore, is_cluster_id, unknown};
use quorate_proto::v1::{Code, Problem, SnapshotInfo};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Enough for an 8 GiB database that is read and written at 20 MiB/s.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(840);
const HELP_TIMEOUT: Duration = Duration::from_secs(10);
/// The revision bump that etcd's documentation recommends. It exceeds the number of writes made after any snapshot.
const REVISION_BUMP: &str = "1000000000";

/// The restore tools in the etcd-client package: etcdutl since etcd 3.5, and etcdctl before that.
pub fn programs() -> Vec<PathBuf> {
    ["etcdutl", "etcdctl"].map(PathBuf::from).to_vec()
}

/// The member that the data is restored for.
pub struct Member<'a> {
    pub name: &'a str,
    pub peer_url: &'a str,
    /// The cluster token. It must differ from that of every earlier cluster.
    pub token: &'a str,
}

/// An installed program that can restore snapshots. Which one that is depends on the etcd version.
pub struct Restorer {
    program: PathBuf,
    /// Whether it can bump the revision, so that watchers that saw later writes notice that those are gone.
    pub can_bump: bool,
}

impl Restorer {
    /// The first of these programs that can restore a snapshot.
    pub async fn find(programs: &[PathBuf]) -> Result<Self, Problem> {
        for program in programs {
            let help = tool(program).arg("--help").timeout(HELP_TIMEOUT);
            if let Ok(output) = help.run().await
                && let Some(can_bump) = parse_help(&output)
            {
                let program = program.clone();
                return Ok(Restorer { program, can_bump });
            }
        }
        let names: Vec<_> = programs.iter().map(|it| it.display().to_string()).collect();
        Err(Problem::new(
            Code::ToolMissing,
            "this node has no tool that can restore an etcd snapshot",
        )
        .at(names.join(", "))
        .because("the etcd-client package is not installed, or its tools cannot restore snapshots")
        .next("install etcd-client"))
    }

    /// The revision of a snapshot's key space.
    pub async fn revision(&self, file: &Path) -> Result<u64, Problem> {
        let location = file.display().to_string();
        let output = Tool::new(self.program.display().to_string())
            .env("ETCDCTL_API", "3")
            .args(["snapshot", "status", &location, "--write-out", "json"])
            .timeout(RESTORE_TIMEOUT)
            .ok()
            .await?;
        let status: serde_json::Value = serde_json::from_str(&output.stdout).unwrap_or_default();
        status["revision"].as_u64().ok_or_else(|| {
            Problem::new(
                Code::SnapshotUnreadable,
                "cannot read the snapshot's revision",
            )
            .at(location)
        })
    }

    /// Restores into `folder`, which must not exist. The tool verifies the snapshot's checksum.
    pub async fn restore(
        &self,
        file: &Path,
        member: &Member<'_>,
        folder: &Path,
    ) -> Result<(), Problem> {
        let cluster = format!("{}={}", member.name, member.peer_url);
        let mut tool = tool(&self.program)
            .arg(file.display().to_string())
            .args(["--name", member.name, "--initial-cluster", &cluster])
            .args(["--initial-advertise-peer-urls", member.peer_url])
            .args(["--initial-cluster-token", member.token])
            .args(["--data-dir", &folder.display().to_string()]);
        if self.can_bump {
            tool = tool.args(["--bump-revision", REVISION_BUMP, "--mark-compacted"]);
        }
        let output = tool.timeout(RESTORE_TIMEOUT).run().await?;
        if output.success() {
            return Ok(());
        }
        Err(Problem::new(
            Code::SnapshotNotRestored,
            format!(
                "{} exited with code {}",
                self.program.display(),
                output.code
            ),
        )
        .at(file.display().to_string())
        .because(output.tail(3).join("; "))
        .next("choose another snapshot from `quorate snapshot list`"))
    }
}

fn tool(program: &Path) -> Tool<'static> {
    let tool = Tool::new(program.display().to_string()).env("ETCDCTL_API", "3");
    tool.args(["snapshot", "restore"])
}

/// Whether the tool can bump the revision, or `None` if it cannot restore. Newer etcdctl has the subcommand but only refers to etcdutl.
fn parse_help(output: &Output) -> Option<bool> {
    let text = format!("{}{}", output.stdout, output.stderr);
    let restores = output.success() && text.contains("--data-dir");
    restores.then(|| text.contains("--bump-revision") && text.contains("--mark-compacted"))
}

/// Looks up a snapshot in the cluster's snapshot store, and verifies its checksum.
pub fn verified_snapshot(paths: &Paths, cluster: &str, id: &str) -> Result<SnapshotInfo, Problem> {
    if !is_order_id(id) || !is_cluster_id(cluster) {
        return Err(unknown(id));
    }
    let store = SnapshotStore::open(paths, cluster)?;
    let info = store.get(id).ok_or_else(|| unknown(id))?;
    if digest(Path::new(&info.location))? == info.sha256 {
        return Ok(info);
    }
    Err(Problem::new(
        Code::SnapshotDamaged,
        "the snapshot file does not match its checksum",
    )
    .at(info.location)
    .because("the file was modified, or the disk is faulty")
    .next("choose another snapshot from `quorate snapshot list`"))
}

pub fn digest(path: &Path) -> Result<String, Problem> {
    let digest = File::open(path).and_then(files::sha256);
    digest.map_err(files::cannot("read a snapshot", path))
}

/// The subdirectory of the data directory that holds all of etcd's data.
const MEMBER: &str = "member";
/// A marker file that records that there was no data to keep.
const NO_DATA_MARKER: &str = "none";

/// Replaces the member's data with restored data, and keeps the old data in `aside`, on the same disk. It resumes if it is interrupted
/// after any step. The data is replaced only once: `restored` is called only if that has not happened yet.
pub async fn swap_data(
    data: &Path,
    aside: &Path,
    restored: impl AsyncFnOnce(&Path) -> Result<(), Problem>,
) -> Result<(), Problem> {
    let member = data.join(MEMBER);
    let kept = aside.join(MEMBER).exists() || aside.join(NO_DATA_MARKER).exists();
    if kept && member.exists() {
        return Ok(());
    }
    let part = files::with_suffix(aside, "-part");
    files::remove_tree(&part)?;
    restored(&part).await?;
    if !kept {
        files::make_folder(aside, 0o700)?;
        match member.exists() {
            true => files::rename(&member, &aside.join(MEMBER))?,
            false => files::write_atomic(&aside.join(NO_DATA_MARKER), b"", 0o600)?,
        }
    }
    files::make_folder(data, 0o700)?;
    files::rename(&part.join(MEMBER), &member)?;
    files::remove_tree(&part)
}

/// Copies the data once, before etcd changes it irreversibly.
pub fn back_up_once(data: &Path, aside: &Path) -> Result<(), Problem> {
    let member = data.join(MEMBER);
    if !member.exists() {
        return Err(
            Problem::new(Code::EtcdDataMissing, "this member has no etcd data")
                .at(data.display().to_string())
                .because("the data was deleted, or a different disk is mounted there")
                .next(
                    "recover from another member: quorate cluster recover NAME --from-member NODE",
                ),
        );
    }
    if aside.exists() {
        return Ok(());
    }
    let part = files::with_suffix(aside, "-part");
    files::remove_tree(&part)?;
    files::make_folder(&part, 0o700)?;
    files::copy_tree(&member, &part.join(MEMBER))?;
    files::rename(&part, aside)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn detects_restore_support_from_the_help_text() {
        let old = "restore <filename> --data-dir --name";
        let new = "restore <filename> --data-dir --bump-revision --mark-compacted";
        for (output, expected) in [
            (Output::fake(0, old), Some(false)),
            (Output::fake(0, new), Some(true)),
            (Output::fake(1, new), None),
            (
                Output::fake(0, "No help topic for 'snapshot restore'"),
                None,
            ),
        ] {
            assert_eq!(parse_help(&output), expected, "{output:?}");
        }
    }

    /// Simulates an interruption after each step, with and without existing data.
    #[tokio::test]
    async fn the_data_is_replaced_only_once() {
        for had_data in [true, false] {
            for effects in 0..=4 {
                let root = tempfile::tempdir().unwrap();
                let data = root.path().join("data");
                let aside = root.path().join("before");
                if had_data {
                    fs::create_dir_all(data.join("member/old")).unwrap();
                }
                // The steps that the interrupted run completed.
                let part = files::with_suffix(&aside, "-part");
                if effects >= 1 {
                    fs::create_dir_all(part.join("member/half")).unwrap();
                }
                if effects >= 2 {
                    fs::create_dir(&aside).unwrap();
                }
                if effects >= 3 {
                    match had_data {
                        true => fs::rename(data.join("member"), aside.join("member")).unwrap(),
                        false => fs::write(aside.join("none"), "").unwrap(),
                    }
                }
                if effects >= 4 {
                    fs::create_dir_all(data.join("member/new")).unwrap();
                    // etcd has run on the restored data since.
                    fs::create_dir_all(data.join("member/later")).unwrap();
                }
                for _ in 0..2 {
                    let make = async |part: &Path| {
                        fs::create_dir_all(part.join("member/new")).unwrap();
                        Ok(())
                    };
                    swap_data(&data, &aside, make).await.unwrap();
                }
                let there = |path: &str| root.path().join(path).exists();
                assert!(there("data/member/new") && !there("data/member/half"));
                assert!(!there("data/member/old"), "{had_data} {effects}");
                assert_eq!(there("before/member/old"), had_data, "{effects}");
                assert_eq!(there("data/member/later"), effects == 4);
            }
        }
    }

    #[test]
    fn the_backup_is_made_once_and_requires_data() {
        let root = tempfile::tempdir().unwrap();
        let (data, aside) = (root.path().join("data"), root.path().join("data/before"));
        assert_eq!(
            back_up_once(&data, &aside).unwrap_err().code,
            "etcd-data-missing"
        );
        fs::create_dir_all(data.join("member/snap")).unwrap();
        fs::write(data.join("member/snap/db"), "first").unwrap();
        // A partial copy left by an interrupted run.
        fs::create_dir_all(files::with_suffix(&aside, "-part").join("member")).unwrap();
        for content in ["first", "second"] {
            fs::write(data.join("member/snap/db"), content).unwrap();
            back_up_once(&data, &aside).unwrap();
            let kept = fs::read_to_string(aside.join("member/snap/db")).unwrap();
            assert_eq!(kept, "first");
        }
        assert!(!files::with_suffix(&aside, "-part").exists());
    }

    #[tokio::test]
    async fn a_failed_restore_leaves_the_data_in_place() {
        let root = tempfile::tempdir().unwrap();
        let data = root.path().join("data");
        let aside = root.path().join("before");
        fs::create_dir_all(data.join("member/old")).unwrap();
        let fail = async |_: &Path| Err(Problem::unlisted("no", "no"));
        assert!(swap_data(&data, &aside, fail).await.is_err());
        assert!(data.join("member/old").exists() && !aside.exists());
    }
}
