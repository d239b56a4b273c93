//! Opens a restore point with an age identity. The CLI does this, and the daemon only for a restore from the console. Every call blocks.

pub mod volume;

use super::archive::{self, Contents, Verified};
use super::key;
use super::layout::COMPRESSED;
use super::storage::Storage;
use crate::init::with_owner;
use age::stream::StreamReader;
use age::{DecryptError, Decryptor, Identity};
use quorate_artifacts::MAX_ARTIFACT_BYTES;
use quorate_planner::history::Point;
use quorate_proto::v1::{Code, Problem};
use quorate_spec::backups::Location;
use quorate_system::files::{make_folder, problem};
use std::io::{self, BufRead, Read};
use std::path::Path;
use std::sync::Arc;

pub struct Source {
    pub point: Point,
    pub vault: Arc<Vault>,
}

/// A location with the identity that decrypts its files.
pub struct Vault {
    pub storage: Storage,
    identities: Vec<Box<dyn Identity + Send + Sync>>,
}

impl Source {
    fn missing(&self, what: &str) -> Problem {
        Problem::new(Code::BackupDamaged, format!("the location lacks {what}"))
            .at(format!("restore point {}", self.point.id))
            .next("choose another restore point: quorate backups list --from LOCATION")
    }

    fn artifact(&self, sha256: &str) -> Result<&String, Problem> {
        let path = self.point.artifacts.get(sha256);
        path.ok_or_else(|| self.missing(&format!("the artifact sha256:{sha256}")))
    }

    pub fn contents(&self) -> Result<Contents, Problem> {
        self.read(|contents, _| Ok(contents))
    }

    /// Passes the contents and the snapshot to `then`.
    pub fn read<T>(
        &self,
        then: impl FnOnce(Contents, &mut dyn Read) -> io::Result<T>,
    ) -> Result<T, Problem> {
        let name = self.point.archive.as_ref();
        let name = name.ok_or_else(|| self.missing("its snapshot of the cluster"))?;
        let decrypted = self.vault.decrypt(name)?;
        let read = match name.ends_with(COMPRESSED) {
            true => zstd::Decoder::new(decrypted).and_then(|it| archive::read(it, then)),
            false => archive::read(decrypted, then),
        };
        read.map_err(|error| self.vault.damaged(name, &error))
    }

    /// Writes an artifact into a coordinator's state directory, unless it is there.
    pub fn fetch_artifact(&self, sha256: &str, state_dir: &Path) -> Result<(), Problem> {
        let name = self.artifact(sha256)?;
        let folder = state_dir.join("artifacts");
        if folder.join(sha256).exists() {
            return Ok(());
        }
        let mut content = Verified::new(self.vault.decrypt(name)?, MAX_ARTIFACT_BYTES, sha256);
        with_owner(state_dir, || {
            let fail = |error| problem("write", &folder, &error);
            make_folder(&folder, 0o700)?;
            let mut file = tempfile::NamedTempFile::new_in(&folder).map_err(fail)?;
            io::copy(&mut content, &mut file).map_err(|error| {
                match error.kind() == io::ErrorKind::StorageFull {
                    true => fail(error),
                    false => self.vault.damaged(name, &error),
                }
            })?;
            file.as_file().sync_all().map_err(fail)?;
            file.persist(folder.join(sha256))
                .map(drop)
                .map_err(|error| fail(error.error))
        })
    }

    /// Downloads and decrypts an artifact, and compares it with its digest.
    pub fn verify_artifact(&self, sha256: &str) -> Result<(), Problem> {
        let name = self.artifact(sha256)?;
        let mut content = Verified::new(self.vault.decrypt(name)?, MAX_ARTIFACT_BYTES, sha256);
        io::copy(&mut content, &mut io::sink())
            .map(drop)
            .map_err(|error| self.vault.damaged(name, &error))
    }
}

impl Vault {
    pub fn open(location: &Location, identity: &Path) -> Result<Self, Problem> {
        let name = identity.display().to_string();
        let file = std::fs::File::open(identity).map_err(|error| unusable_key(&name, &error))?;
        Vault::with_key(location, file, &name)
    }

    /// `name` says where the key is from.
    pub fn with_key(location: &Location, key: impl Read, name: &str) -> Result<Self, Problem> {
        let identities = key::read(key).map_err(|error| unusable_key(name, &error))?;
        let storage = Storage::open(location)?;
        Ok(Vault {
            storage,
            identities,
        })
    }

    /// Fails only if the identity is not one of the file's recipients. Damage shows when the file is read.
    pub fn ensure_opens(&self, name: &str) -> Result<(), Problem> {
        match self.decrypt(name) {
            Err(problem) if problem.code == Code::BackupKey => Err(problem),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    fn decryptor<R: BufRead>(&self, file: R) -> Result<StreamReader<R>, DecryptError> {
        let identities = self.identities.iter().map(|it| &**it as &dyn Identity);
        Decryptor::new_buffered(file)?.decrypt(identities)
    }

    fn decrypt(&self, name: &str) -> Result<impl Read + Send + use<>, Problem> {
        let decrypted = self.decryptor(io::BufReader::new(self.storage.read(name)?));
        decrypted.map_err(|error| match matches!(error, DecryptError::NoMatchingKeys) {
            true => Problem::new(Code::BackupKey, "the age identity does not decrypt this backup")
                .at(self.storage.url(name))
                .next("give the identity of one of the recipients that the cluster file had at the time of the backup"),
            false => self.damaged(name, &error),
        })
    }

    fn damaged(&self, name: &str, error: &(dyn std::error::Error + 'static)) -> Problem {
        Problem::new(
            Code::BackupDamaged,
            "the backup is damaged, or its download was interrupted",
        )
        .at(self.storage.url(name))
        .because(quorate_text::error_chain(error))
        .next(
            "run the command again, or choose another backup: quorate backups list --from LOCATION",
        )
    }
}

fn unusable_key(name: &str, cause: &io::Error) -> Problem {
    Problem::new(Code::BackupKey, "cannot read the age identity")
        .at(name)
        .because(cause.to_string())
        .next("give the file that age-keygen has written; decrypt it first if it has a passphrase")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::catalog::Catalog;
    use crate::backup::layout::SiteFolder;
    use age::secrecy::ExposeSecret;
    use quorate_proto::v1::{FlagFile, SnapshotInfo};
    use quorate_state::backups::snapshot_of;
    use sha2::{Digest, Sha256};
    use tempfile::TempDir;

    const SNAPSHOT: &[u8] = &[7; 200_000];

    fn flag_file() -> FlagFile {
        FlagFile {
            path: "/etc/key".into(),
            mode: 0o640,
            content: vec![0xff],
            ..FlagFile::default()
        }
    }

    /// Writes a backup whose snapshot has this content into a new directory, and its identity beside it.
    fn written(mut snapshot: &[u8]) -> (TempDir, Point, Result<(), Problem>) {
        let folder = tempfile::tempdir().unwrap();
        let identity = age::pq::Identity::generate();
        let key = identity.to_string();
        std::fs::write(folder.path().join("key"), key.expose_secret()).unwrap();
        let info = SnapshotInfo {
            id: ulid::Ulid::generate().to_string(),
            bytes: SNAPSHOT.len() as u64,
            sha256: hex::encode(Sha256::digest(SNAPSHOT)),
            ..SnapshotInfo::default()
        };
        let name = SiteFolder::new("c", "5e").archive(&info.id);
        let mut point = Point {
            id: info.id.clone(),
            cluster: "c".into(),
            snapshot: snapshot_of(&info),
            archive: Some(name.clone()),
            ..Point::default()
        };
        point.site.id = "5e".into();
        let mut contents = Contents::default();
        contents
            .keys
            .insert("etcd/ca.key".into(), b"private".to_vec());
        contents.flag_files.push(flag_file());
        let storage = Storage::open(&Location::Folder(folder.path().into())).unwrap();
        let result = storage.write(&name, &mut |to| {
            archive::encrypt(&[identity.to_public().to_string()], to, |to| {
                archive::write(to, &contents, &info, &mut snapshot)
            })
        });
        let result = result.and_then(|()| Catalog::default().add(&storage, point.clone()));
        (folder, point, result)
    }

    fn open(folder: &TempDir, key_of: &TempDir) -> Source {
        let location = Location::Folder(folder.path().into());
        let vault = Arc::new(Vault::open(&location, &key_of.path().join("key")).unwrap());
        let catalog = Catalog::read(&vault.storage, None).unwrap();
        let point = catalog.history.points()[0].clone();
        Source { point, vault }
    }

    fn read(folder: &TempDir, key_of: &TempDir) -> Result<(Contents, u64), String> {
        let read = open(folder, key_of)
            .read(|contents, snapshot| Ok((contents, io::copy(snapshot, &mut io::sink())?)));
        read.map_err(|problem| problem.code)
    }

    #[test]
    fn only_its_key_opens_a_backup_and_only_while_it_is_intact() {
        let (folder, point, _) = written(SNAPSHOT);
        let (contents, bytes) = read(&folder, &folder).unwrap();
        assert_eq!(contents.flag_files, [flag_file()]);
        assert_eq!(
            (&*contents.keys["etcd/ca.key"], bytes),
            (&b"private"[..], point.snapshot.bytes)
        );
        assert_eq!(
            read(&folder, &written(SNAPSHOT).0).err().unwrap(),
            "backup-key"
        );
        let path = folder.path().join(point.archive.unwrap());
        let mut bytes = std::fs::read(&path).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        std::fs::write(path, bytes).unwrap();
        assert_eq!(read(&folder, &folder).err().unwrap(), "backup-damaged");
    }

    #[test]
    fn a_snapshot_that_arrives_in_part_leaves_no_file() {
        let (folder, _, result) = written(&SNAPSHOT[1..]);
        assert_eq!(result.unwrap_err().code, "backup-damaged");
        let points = folder.path().join("c/sites/5e/points");
        assert_eq!(points.read_dir().unwrap().count(), 0);
    }

    #[test]
    fn an_entry_cannot_name_a_path() {
        let (folder, mut point, _) = written(SNAPSHOT);
        point.artifacts.insert("0a".into(), "key".into());
        let storage = Storage::open(&Location::Folder(folder.path().into())).unwrap();
        Catalog::default().add(&storage, point).unwrap();
        assert!(open(&folder, &folder).point.artifacts.is_empty());
    }
}
