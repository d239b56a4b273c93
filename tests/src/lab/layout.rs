//! A lab's directory on the machine, and the paths and names derived from it.

use std::env;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};

const DEFAULT_DIR: &str = "/var/lib/quorate-lab";
/// Where hosts mount [`Layout::storage`].
pub(super) const STORAGE: &str = "/media/storage";
/// A host's interface is named `v-NAME`, and Linux allows 15 bytes.
const LONGEST_NAME: usize = 12;

/// The directory layout of a lab. Labs in different directories are independent.
#[derive(Clone, Debug)]
pub struct Layout {
    dir: PathBuf,
    /// The directory of the caches and journals, which parallel labs share.
    home: PathBuf,
    tag: String,
}

impl Layout {
    /// The most tests that run at a time. Three keep two cores busy.
    pub const LABS: usize = 3;
    /// The environment variable with the number of labs that this process takes away from other tests. The default is all.
    pub const LABS_TAKEN: &str = "QUORATE_LABS_TAKEN";

    /// `$QUORATE_LAB`, or /var/lib/quorate-lab.
    pub fn from_env() -> Result<Self> {
        let dir = env::var_os("QUORATE_LAB").unwrap_or_else(|| DEFAULT_DIR.into());
        Self::at(Path::new(&dir))
    }

    pub fn at(dir: &Path) -> Result<Self> {
        let text = dir.to_str().context("the lab folder is not UTF-8")?;
        // These characters are separators in overlay mount options.
        if !dir.is_absolute() || text.contains([',', ':', '\\']) {
            bail!("the lab folder must be an absolute path without , : or \\: {text}");
        }
        Ok(Self {
            dir: dir.to_owned(),
            home: dir.to_owned(),
            tag: format!("q{:04x}", digest(&[text]) & 0xffff),
        })
    }

    /// This lab, and those of the tests that may run beside it.
    pub(super) fn with_neighbors(&self) -> Result<Vec<Self>> {
        let neighbors = (1..Self::LABS).map(|it| self.numbered(it));
        [Ok(self.clone())].into_iter().chain(neighbors).collect()
    }

    /// The layout of one of several parallel labs, with the same caches.
    pub(super) fn numbered(&self, number: usize) -> Result<Self> {
        Ok(Self {
            home: self.home.clone(),
            ..Self::at(&self.dir.join(format!("beside-{number}")))?
        })
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Contains the base root, packages and saved journals.
    pub(super) fn home(&self) -> &Path {
        &self.home
    }

    /// Whether hosts outlive this process (`QUORATE_LAB_KEEP=1`), to look at them after a failure.
    pub fn keep() -> bool {
        env::var_os("QUORATE_LAB_KEEP").is_some_and(|value| value == "1")
    }

    /// Whether tests use the hosts that an earlier one has kept (`QUORATE_LAB_ATTACH=1`).
    pub fn attach() -> bool {
        env::var_os("QUORATE_LAB_ATTACH").is_some_and(|value| value == "1")
    }

    pub(super) fn labs_taken() -> usize {
        let given = env::var(Self::LABS_TAKEN).ok();
        let given = given.and_then(|count| count.parse().ok());
        // `lab sh` and `lab list` look for kept hosts only in the first lab.
        given.filter(|_| !Self::keep()).unwrap_or(Self::LABS)
    }

    pub(super) fn hosts_dir(&self) -> PathBuf {
        self.dir.join("hosts")
    }

    /// The directory that all hosts mount.
    pub(super) fn storage(&self) -> PathBuf {
        self.dir.join("storage")
    }

    /// Where the files of [`Self::storage`] are.
    pub(super) fn storage_layers(&self) -> PathBuf {
        self.dir.join("storage-layers")
    }

    pub(super) fn host_dir(&self, name: &str) -> PathBuf {
        self.hosts_dir().join(name)
    }

    /// The root file system of a host, mounted as long as the host exists.
    pub(super) fn root(&self, name: &str) -> PathBuf {
        self.host_dir(name).join("root")
    }

    pub(super) fn console(&self, name: &str) -> PathBuf {
        self.host_dir(name).join("console.log")
    }

    /// The directory in which a test's journals are saved.
    pub(super) fn journals_dir(&self, test: &str) -> PathBuf {
        self.home
            .join("journals")
            .join(test.replace(['/', ':'], "-"))
    }

    pub(super) fn lock_file(&self) -> PathBuf {
        self.dir.join("lock")
    }

    pub(super) fn record_file(&self) -> PathBuf {
        self.dir.join("lab.json")
    }

    /// What every network namespace, cgroup and container of this lab starts with.
    pub(super) fn prefix(&self) -> String {
        format!("{}-", self.tag)
    }

    /// The network namespace (and container, and cgroup) of a host.
    pub(super) fn scoped(&self, name: &str) -> String {
        format!("{}-{name}", self.tag)
    }
}

/// A host name short enough for an interface and safe as a path and DNS label.
pub(super) fn check_name(name: &str) -> Result<()> {
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    ensure!(
        !name.is_empty()
            && name.len() <= LONGEST_NAME
            && name.chars().all(plain)
            && name.starts_with(|c: char| c.is_ascii_lowercase())
            && !name.ends_with('-'),
        "not a host name of at most {LONGEST_NAME} of a-z, 0-9 and -: {name:?}"
    );
    Ok(())
}

/// FNV-1a. It only names caches, and is not cryptographic.
pub(super) fn digest(parts: &[&str]) -> u64 {
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    for byte in parts.iter().flat_map(|part| part.bytes().chain([0])) {
        hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    }
    hash
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_folders_are_two_labs() {
        let one = Layout::at(Path::new("/var/lib/one")).unwrap();
        let two = Layout::at(Path::new("/var/lib/two")).unwrap();
        assert_ne!(one.scoped("n1"), two.scoped("n1"));
        assert!(Layout::at(Path::new("/var/a,b")).is_err());
    }

    #[test]
    fn parallel_labs_share_only_caches_and_journals() {
        let one = Layout::at(Path::new("/var/lib/one")).unwrap();
        let two = one.numbered(1).unwrap();
        assert_ne!(one.scoped("n1"), two.scoped("n1"));
        assert!(!two.hosts_dir().starts_with(one.hosts_dir()));
        assert_ne!(one.lock_file(), two.lock_file());
        assert_eq!(one.home(), two.home());
        assert_eq!(one.journals_dir("t"), two.journals_dir("t"));
    }

    #[test]
    fn names_fit_an_interface_and_a_path() {
        for good in ["n1", "cp-1", "twelve-chars"] {
            check_name(good).unwrap();
        }
        for bad in ["", "1n", "n1-", "N1", "../x", "thirteen-char", "a b"] {
            assert!(check_name(bad).is_err(), "{bad}");
        }
    }
}
