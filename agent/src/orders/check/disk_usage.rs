//! Names what fills a disk.

use crate::containerd::host_config;
use crate::findings::fatal;
use crate::orders::kubeadm::cleanup::kubelet_data::{custom_root, mounts_below};
use crate::paths::{KUBELET, Paths};
use quorate_proto::v1::{CheckName, Finding, Problem, Severity};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// For each file system, of which there are two at most.
const TIME: Duration = Duration::from_secs(3);
/// Deep enough to tell `/var/lib/containerd` from `/var/log/pods`.
const DEPTH: usize = 3;
const SHOWN: usize = 4;
/// Bounds the memory of the walk.
const MAX_PATHS: usize = 50_000;

/// Adds the largest directories to the Node's DiskPressure, or else to the finding of a full disk.
pub async fn explain(paths: &Paths, pressure: Option<&Problem>, findings: &mut Vec<Finding>) {
    findings.extend(pressure.map(|problem| fatal(CheckName::NodePressure, problem.clone())));
    let is_full = |finding: &&mut Finding| {
        finding.severity() == Severity::Fatal
            && (finding.name == CheckName::NodePressure || finding.name == CheckName::DiskSpace)
    };
    let Some(problem) = findings
        .iter_mut()
        .rfind(is_full)
        .and_then(|finding| finding.problem.as_mut())
    else {
        return;
    };
    let folders = match pressure {
        Some(_) => vec![
            custom_root(paths)
                .ok()
                .flatten()
                .unwrap_or_else(|| paths.at(KUBELET)),
            paths.at(&host_config::current(paths).root()),
        ],
        None => vec![PathBuf::from(&problem.r#where)],
    };
    let walk = tokio::task::spawn_blocking(move || {
        let table = std::fs::read("/proc/self/mountinfo").unwrap_or_default();
        let mounts = BTreeSet::from_iter(mounts_below(&table, Path::new("/")));
        let root = |folder: PathBuf| {
            folder
                .ancestors()
                .find(|above| mounts.contains(*above))
                .unwrap_or(Path::new("/"))
                .to_owned()
        };
        let roots = BTreeSet::from_iter(
            folders
                .iter()
                .filter_map(|folder| folder.canonicalize().ok())
                .map(root),
        );
        Vec::from_iter(roots.iter().map(|root| largest(root, &mounts))).join("; ")
    });
    if let Ok(Ok(usage)) = tokio::time::timeout(3 * TIME, walk).await {
        problem.cause += &format!("; {usage}");
    }
}

/// Walks breadth first, so that a large file near the top is found even if the time runs out. It touches no mount point, which may hang.
fn largest(root: &Path, mounts: &BTreeSet<PathBuf>) -> String {
    let begun = Instant::now();
    let depth = root.components().count() + DEPTH;
    let mut queue = VecDeque::from([root.to_owned()]);
    let mut sums = BTreeMap::<PathBuf, (u64, u64)>::new();
    let mut note = "";
    'walk: while let Some(folder) = queue.pop_front() {
        for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
            if begun.elapsed() > TIME || queue.len() + sums.len() > MAX_PATHS {
                note = ", as far as it could be counted";
                break 'walk;
            }
            let path = entry.path();
            let Some(Ok(metadata)) = (!mounts.contains(&path)).then(|| entry.metadata()) else {
                continue;
            };
            let sum = sums
                .entry(path.components().take(depth).collect())
                .or_default();
            *sum = (sum.0 + metadata.blocks() * 512, sum.1 + 1);
            queue.extend(metadata.is_dir().then_some(path));
        }
    }
    let mut sums = Vec::from_iter(sums);
    sums.sort_by_key(|(_, sum)| std::cmp::Reverse(*sum));
    let sizes = sums
        .iter()
        .take(SHOWN)
        .map(|(path, sum)| format!("{} {} MiB", path.display(), sum.0 >> 20));
    // A disk can also run out of inodes.
    let most = sums
        .iter()
        .max_by_key(|(_, sum)| sum.1)
        .map(|(path, sum)| format!("{} files in {}", sum.1, path.display()));
    format!(
        "largest on {}{note}: {}",
        root.display(),
        Vec::from_iter(sizes.chain(most)).join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::testing::write_at;
    use crate::testing::temp_root::temp_paths;

    #[test]
    fn the_largest_directory_comes_first_and_other_mounts_do_not_count() {
        let (_root, paths) = temp_paths();
        for (file, mib) in [
            ("/var/log/pods/a/0.log", 2),
            ("/var/log/pods/b/0.log", 2),
            ("/opt/x", 3),
            ("/nfs/x", 5),
        ] {
            write_at(&paths, file, &"x".repeat(mib << 20));
        }
        let text = largest(&paths.at("/"), &BTreeSet::from([paths.at("/nfs")]));
        assert!(
            text.split(", ")
                .next()
                .unwrap()
                .ends_with("/var/log/pods 4 MiB"),
            "{text}"
        );
    }
}
