//! Follows the output of apt-get, to tell how far it has come.

use crate::activity::Task;
use crate::paths::Paths;
use quorate_proto::v1::Activity;
use std::path::{Path, PathBuf};

pub const APT_CACHE: &str = "/var/cache/apt/archives";

#[derive(Default)]
pub struct AptProgress {
    /// What apt does while it prints nothing that says otherwise.
    first: Option<Task>,
    task: Option<Task>,
    /// The packages that apt has announced, and those that dpkg has begun to unpack and to set up.
    packages: u64,
    unpacked: u64,
    set_up: u64,
    package: String,
    /// apt reports downloads only in percent, so the growth of its cache is measured.
    cache: PathBuf,
    cached_before: u64,
    to_download: u64,
}

impl AptProgress {
    pub fn new(paths: &Paths, first: Option<Task>) -> Self {
        let cache = paths.at(APT_CACHE);
        AptProgress {
            first,
            task: first,
            cached_before: size_of_files(&cache),
            cache,
            ..AptProgress::default()
        }
    }

    pub fn read(&mut self, line: &str) {
        match Vec::from_iter(line.split(' '))[..] {
            _ if line.contains("Could not get lock") => self.task = Some(Task::WaitForApt),
            ["Reading", "package", ..] => self.task = self.first,
            [_, "upgraded,", ..] => self.packages = announced(line),
            ["Need", "to", "get", number, unit, ..] => {
                self.to_download = bytes(number, unit).unwrap_or_default();
                self.task = (self.to_download > 0).then_some(Task::DownloadPackages);
            }
            ["Unpacking", name, ..] => {
                self.unpacked += 1;
                self.begin(Task::UnpackPackages, name);
            }
            ["Setting", "up", name, ..] => {
                self.set_up += 1;
                self.begin(Task::SetUpPackages, name);
            }
            _ => {}
        }
    }

    fn begin(&mut self, task: Task, package: &str) {
        self.task = Some(task);
        package.clone_into(&mut self.package);
    }

    pub fn sample(&self) -> Option<Activity> {
        let task = self.task?;
        // dpkg also sets up what an interrupted run has left.
        let at = |begun: u64| task.at(begun - 1, self.packages.max(begun), &self.package);
        Some(if task == Task::DownloadPackages {
            let now = size_of_files(&self.cache) + size_of_files(&self.cache.join("partial"));
            task.at(now.saturating_sub(self.cached_before), self.to_download, "")
        } else if task == Task::UnpackPackages {
            at(self.unpacked)
        } else if task == Task::SetUpPackages {
            at(self.set_up)
        } else {
            task.at(0, 0, "")
        })
    }
}

/// From `1 upgraded, 3 newly installed, 1 downgraded, 0 to remove and 139 not upgraded.`
fn announced(line: &str) -> u64 {
    let changes = line.split(", ").filter(|it| !it.contains("to remove"));
    changes
        .filter_map(|it| it.split(' ').next()?.parse::<u64>().ok())
        .sum()
}

/// From `Need to get 5205 kB of archives.`, or from `12.3 MB/90.1 MB` if apt has some of them.
fn bytes(number: &str, unit: &str) -> Option<u64> {
    let factor = match unit.split('/').next()? {
        "B" => 1.0,
        "kB" => 1e3,
        "MB" => 1e6,
        "GB" => 1e9,
        _ => return None,
    };
    Some((number.replace(',', "").parse::<f64>().ok()? * factor).round() as u64)
}

fn size_of_files(folder: &Path) -> u64 {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let files = entries.filter_map(|it| it.metadata().ok().filter(|it| it.is_file()));
    files.map(|it| it.len()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::temp_root::temp_paths;

    #[test]
    fn an_installation_is_followed_through_its_stages() {
        let (_folder, paths) = temp_paths();
        let cache = paths.at(APT_CACHE);
        std::fs::create_dir_all(cache.join("partial")).expect("created");
        let write = |name, size| std::fs::write(cache.join(name), vec![0; size]).expect("written");
        write("earlier.deb", 700);
        let mut apt = AptProgress::new(&paths, None);
        write("runc.deb", 300);
        write("partial/kubelet.deb", 50);
        let download = |total| Some(Task::DownloadPackages.at(350, total, ""));
        for (line, expected) in [
            (
                "Waiting for cache lock: Could not get lock /var/lib/dpkg/lock-frontend.",
                Some(Task::WaitForApt.at(0, 0, "")),
            ),
            ("Reading package lists...", None),
            (
                "1 upgraded, 2 newly installed, 1 downgraded, 0 to remove and 139 not upgraded.",
                None,
            ),
            ("Need to get 0 B/5205 kB of archives.", None),
            ("Need to get 5205 kB of archives.", download(5_205_000)),
            (
                "Need to get 12.3 MB/90.1 MB of archives.",
                download(12_300_000),
            ),
            (
                "Unpacking runc (1.1.5) ...",
                Some(Task::UnpackPackages.at(0, 4, "runc")),
            ),
            (
                "Unpacking kubelet (1.33.4-1.1) over (1.32.3-1.1) ...",
                Some(Task::UnpackPackages.at(1, 4, "kubelet")),
            ),
            (
                "Setting up runc (1.1.5) ...",
                Some(Task::SetUpPackages.at(0, 4, "runc")),
            ),
        ] {
            apt.read(line);
            assert_eq!(apt.sample(), expected, "{line}");
        }
    }
}
