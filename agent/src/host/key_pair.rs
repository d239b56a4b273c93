//! Replaces a certificate and its key together.
//!
//! Two files cannot be renamed atomically. Both new files are staged first, then the key is renamed, then the certificate. A kill
//! between the renames leaves a mismatched pair, which its server would reject at the next start. [`complete_all`] then installs the
//! staged certificate. It runs when the agent starts and before every order.

use super::files;
use crate::paths::Paths;
use nix::fcntl::Flock;
use quorate_pki::{CertificateInfo, inspect_pem, pair_matches};
use quorate_proto::v1::Problem;
use std::fs::File;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// The name prefix of staged files. They are hidden so that nothing mistakes them for certificates in use.
const STAGED: &str = ".quorate-next.";
/// The directories that hold replaceable pairs.
const FOLDERS: [&str; 3] = [
    "/etc/kubernetes/pki",
    "/etc/kubernetes/pki/etcd",
    "/etc/quorate/etcd/pki",
];

/// `<stem>.crt` and `<stem>.key` in one folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pair {
    folder: PathBuf,
    stem: String,
}

impl Pair {
    pub fn new(folder: impl Into<PathBuf>, stem: &str) -> Self {
        Pair {
            folder: folder.into(),
            stem: stem.to_owned(),
        }
    }

    pub fn certificate(&self) -> PathBuf {
        self.folder.join(format!("{}.crt", self.stem))
    }

    pub fn key(&self) -> PathBuf {
        self.folder.join(format!("{}.key", self.stem))
    }

    /// Reads the certificate and the key. A missing file reads as empty.
    pub fn read(&self) -> Result<(String, Zeroizing<String>), Problem> {
        let text = |path: &Path| {
            files::read_optional(path)
                .map(|bytes| String::from_utf8(bytes.unwrap_or_default()).unwrap_or_default())
        };
        let key = Zeroizing::new(text(&self.key())?);
        Ok((text(&self.certificate())?, key))
    }

    fn staged(&self) -> Pair {
        Pair::new(self.folder.clone(), &format!("{STAGED}{}", self.stem))
    }

    /// Replaces the pair. Existing files keep their mode and owner. `own` sets the owner of the new key.
    pub fn install(
        &self,
        paths: &Paths,
        certificate: &str,
        key: &str,
        own: impl Fn(&Path) -> Result<(), Problem>,
    ) -> Result<(), Problem> {
        let _lock = lock(paths)?;
        self.complete()?;
        let staged = self.staged();
        stage(&staged.key(), &self.key(), key, 0o600)?;
        own(&staged.key())?;
        stage(
            &staged.certificate(),
            &self.certificate(),
            certificate,
            0o644,
        )?;
        files::rename(&staged.key(), &self.key())?;
        files::rename(&staged.certificate(), &self.certificate())
    }

    /// Completes an interrupted installation if the new key is already in place, and otherwise rolls it back.
    fn complete(&self) -> Result<(), Problem> {
        let staged = self.staged();
        let (next, _) = staged.read()?;
        let (present, key) = self.read()?;
        if !next.is_empty() && !pair_matches(&present, &key) && pair_matches(&next, &key) {
            files::rename(&staged.certificate(), &self.certificate())?;
        }
        files::remove(&staged.certificate())?;
        files::remove(&staged.key())
    }
}

fn stage(staged: &Path, present: &Path, text: &str, mode: u32) -> Result<(), Problem> {
    match present.exists() {
        true => files::write_like(staged, present, text.as_bytes()),
        false => files::write_atomic(staged, text.as_bytes(), mode),
    }
}

/// Whether an installation was interrupted. This lists three directories.
pub fn has_interrupted(paths: &Paths) -> bool {
    !interrupted(paths).is_empty()
}

/// Completes every interrupted installation on this node.
pub fn complete_all(paths: &Paths) -> Result<(), Problem> {
    if !has_interrupted(paths) {
        return Ok(());
    }
    // Check again under the lock, because a concurrent order may be installing a pair.
    let _lock = lock(paths)?;
    interrupted(paths).iter().try_for_each(Pair::complete)
}

fn interrupted(paths: &Paths) -> Vec<Pair> {
    let mut pairs: Vec<Pair> = Vec::new();
    for folder in FOLDERS.map(|folder| paths.at(folder)) {
        for entry in files::readable_entries(&folder) {
            let name = entry.file_name();
            let stem = name.to_str().and_then(|name| name.strip_prefix(STAGED));
            let stem = stem.and_then(|it| it.strip_suffix(".crt").or(it.strip_suffix(".key")));
            let Some(stem) = stem else { continue };
            let pair = Pair::new(&folder, stem);
            if !pairs.contains(&pair) {
                pairs.push(pair);
            }
        }
    }
    pairs
}

/// Serializes installations.
fn lock(paths: &Paths) -> Result<Flock<File>, Problem> {
    files::lock(&paths.state().join("pairs.lock"))
}

/// Inspects the first certificate of a PEM text.
pub fn first_certificate(pem: &str) -> Option<CertificateInfo> {
    inspect_pem(pem).ok()?.into_iter().next()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::fault_injection;
    use crate::testing::fixtures::{self, ca};
    use crate::testing::temp_root::{mode, temp_paths};
    use quorate_pki::{IssuedWithKey, Usage};
    use std::fs;
    use std::os::unix::fs::PermissionsExt;
    use std::panic::{AssertUnwindSafe, catch_unwind};

    /// Two files are staged and then renamed.
    const EFFECTS: usize = 4;

    fn issue() -> IssuedWithKey {
        fixtures::issue(&ca(), "n1", &[], Usage::Server)
    }

    fn install(pair: &Pair, paths: &Paths, new: &IssuedWithKey) {
        pair.install(paths, &new.issued.cert_pem, &new.key_pem, |_| Ok(()))
            .unwrap();
    }

    /// Starts an installation that is killed before `effect`.
    fn install_until(pair: &Pair, paths: &Paths, new: &IssuedWithKey, effect: usize) {
        fault_injection::begin(|_| true, |_, _| None, Some(effect));
        let stopped = catch_unwind(AssertUnwindSafe(|| install(pair, paths, new)));
        assert!(fault_injection::end().killed && stopped.is_err());
    }

    #[test]
    fn the_pair_is_repaired_after_a_kill_before_any_effect() {
        for effect in 0..EFFECTS {
            let (_root, paths) = temp_paths();
            let folder = paths.at(FOLDERS[1]);
            files::make_folder(&folder, 0o755).unwrap();
            let pair = Pair::new(&folder, "server");
            let old = issue();
            let new = issue();
            install(&pair, &paths, &old);
            assert_eq!(mode(&pair.key()), 0o600);
            fs::set_permissions(pair.key(), fs::Permissions::from_mode(0o640)).unwrap();
            install_until(&pair, &paths, &new, effect);
            assert_eq!(has_interrupted(&paths), effect > 0, "{effect:?}");

            complete_all(&paths).unwrap();
            complete_all(&paths).unwrap();
            let (certificate, key) = pair.read().unwrap();
            assert!(pair_matches(&certificate, &key), "{effect:?}");
            let is_new = certificate == new.issued.cert_pem;
            assert_eq!(is_new, effect == EFFECTS - 1);
            assert_eq!(fs::read_dir(&folder).unwrap().count(), 2, "{effect:?}");
            assert_eq!(mode(&pair.key()), 0o640, "{effect:?}");
            assert_eq!(mode(&pair.certificate()), 0o644);
        }
    }

    #[test]
    fn a_pair_can_be_installed_after_a_kill() {
        for effect in 0..EFFECTS {
            let (_root, paths) = temp_paths();
            let pair = Pair::new(paths.at(FOLDERS[0]), "apiserver");
            let lost = issue();
            let new = issue();
            install_until(&pair, &paths, &lost, effect);
            install(&pair, &paths, &new);
            let (certificate, key) = pair.read().unwrap();
            assert_eq!(certificate, new.issued.cert_pem);
            assert!(pair_matches(&certificate, &key));
        }
    }

    #[test]
    fn a_staged_certificate_for_another_key_is_discarded() {
        let (_root, paths) = temp_paths();
        let pair = Pair::new(paths.at(FOLDERS[2]), "peer");
        let present = issue();
        let other = issue();
        install(&pair, &paths, &present);
        fs::write(pair.staged().certificate(), other.issued.cert_pem).unwrap();
        complete_all(&paths).unwrap();
        assert_eq!(pair.read().unwrap().0, present.issued.cert_pem);
        assert!(!has_interrupted(&paths));
    }
}
