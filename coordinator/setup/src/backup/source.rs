//! Opens one backup at a location with an age identity. Only the CLI does this, so the identity never reaches the daemon. Every call blocks.

use super::archive::{self, Contents, Verified};
use super::catalog::{Catalog, Entry};
use super::key;
use super::storage::Storage;
use super::volumes;
use crate::init::with_owner;
use age::{DecryptError, Decryptor, Identity};
use quorate_artifacts::MAX_ARTIFACT_BYTES;
use quorate_proto::v1::{Code, Problem};
use quorate_spec::backups::Location;
use quorate_system::files::{make_folder, problem};
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

pub struct Source {
    pub entry: Entry,
    /// The cluster has no later backup.
    pub is_newest: bool,
    pub vault: Arc<Vault>,
}

/// A location with the identity that decrypts its files.
pub struct Vault {
    pub storage: Storage,
    identities: Vec<Box<dyn Identity + Send + Sync>>,
}

impl Source {
    /// Without an ID this is the newest backup, and without a cluster that of any cluster.
    pub fn open(
        location: &Location,
        identity: &Path,
        cluster: Option<&str>,
        id: Option<&str>,
    ) -> Result<Self, Problem> {
        let vault = Vault::open(location, identity)?;
        let storage = &vault.storage;
        let catalog = Catalog::read(storage, cluster)?;
        let entry = catalog
            .choose(id)
            .map_err(|problem| problem.at(storage.url(cluster.unwrap_or_default())))?
            .clone();
        Ok(Source {
            is_newest: catalog
                .entries
                .iter()
                .rfind(|it| it.cluster_id == entry.cluster_id)
                == Some(&entry),
            entry,
            vault: Arc::new(vault),
        })
    }

    /// The backups of this cluster's volumes.
    pub fn volumes(&self) -> Result<volumes::Catalog, Problem> {
        volumes::Catalog::read(
            &self.vault.storage,
            &self.entry.cluster,
            Some(&self.entry.cluster_id),
        )
    }

    pub fn contents(&self) -> Result<Contents, Problem> {
        self.read(|contents, _| Ok(contents))
    }

    /// Passes the contents and the snapshot to `then`.
    pub fn read<T>(
        &self,
        then: impl FnOnce(Contents, &mut dyn Read) -> io::Result<T>,
    ) -> Result<T, Problem> {
        let name = self.entry.archive();
        archive::read(self.vault.decrypt(&name)?, then)
            .map_err(|error| self.vault.damaged(&name, &error))
    }

    /// Writes an artifact into a coordinator's state directory, unless it is there.
    pub fn fetch_artifact(&self, sha256: &str, state_dir: &Path) -> Result<(), Problem> {
        let name = self.entry.artifact(sha256);
        let folder = state_dir.join("artifacts");
        if folder.join(sha256).exists() {
            return Ok(());
        }
        let mut content = Verified::new(self.vault.decrypt(&name)?, MAX_ARTIFACT_BYTES, sha256);
        with_owner(state_dir, || {
            let fail = |error| problem("write", &folder, &error);
            make_folder(&folder, 0o700)?;
            let mut file = tempfile::NamedTempFile::new_in(&folder).map_err(fail)?;
            io::copy(&mut content, &mut file).map_err(|error| {
                match error.kind() == io::ErrorKind::StorageFull {
                    true => fail(error),
                    false => self.vault.damaged(&name, &error),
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
        let name = self.entry.artifact(sha256);
        let mut content = Verified::new(self.vault.decrypt(&name)?, MAX_ARTIFACT_BYTES, sha256);
        io::copy(&mut content, &mut io::sink())
            .map(drop)
            .map_err(|error| self.vault.damaged(&name, &error))
    }
}

impl Vault {
    pub fn open(location: &Location, identity: &Path) -> Result<Self, Problem> {
        let unusable = |cause: String| {
            Problem::new(Code::BackupKey, "cannot read the age identity")
                .at(identity.display().to_string())
                .because(cause)
                .next("give the file that age-keygen has written; decrypt it first if it has a passphrase")
        };
        let identities = std::fs::File::open(identity).and_then(key::read);
        let identities = identities.map_err(|error| unusable(error.to_string()))?;
        let storage = Storage::open(location)?;
        Ok(Vault {
            storage,
            identities,
        })
    }

    /// Passes the tar archive of a volume to `then`.
    pub fn read_volume<T>(
        &self,
        name: &str,
        then: impl FnOnce(&mut dyn Read) -> io::Result<T>,
    ) -> Result<T, Problem> {
        then(&mut self.decrypt(name)?).map_err(|error| self.damaged(name, &error))
    }

    fn decrypt(&self, name: &str) -> Result<impl Read + Send + use<>, Problem> {
        let identities = self.identities.iter().map(|it| &**it as &dyn Identity);
        let decrypted = Decryptor::new_buffered(io::BufReader::new(self.storage.read(name)?))
            .and_then(|it| it.decrypt(identities));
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::catalog::FORMAT_VERSION;
    use age::secrecy::ExposeSecret;
    use quorate_proto::v1::{FlagFile, SnapshotInfo};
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
    fn written(mut snapshot: &[u8]) -> (TempDir, Entry, Result<(), Problem>) {
        let folder = tempfile::tempdir().unwrap();
        let identity = age::pq::Identity::generate();
        let key = identity.to_string();
        std::fs::write(folder.path().join("key"), key.expose_secret()).unwrap();
        let entry = Entry {
            format: FORMAT_VERSION,
            cluster: "c".into(),
            snapshot: SnapshotInfo {
                id: ulid::Ulid::generate().to_string(),
                bytes: SNAPSHOT.len() as u64,
                sha256: hex::encode(Sha256::digest(SNAPSHOT)),
                ..SnapshotInfo::default()
            },
            recipients: "0".into(),
            ..Entry::default()
        };
        let mut contents = Contents::default();
        contents
            .keys
            .insert("etcd/ca.key".into(), b"private".to_vec());
        contents.flag_files.push(flag_file());
        let storage = Storage::open(&Location::Folder(folder.path().into())).unwrap();
        let result = storage.write(&entry.archive(), &mut |to| {
            archive::encrypt(&[identity.to_public().to_string()], to, |to| {
                archive::write(to, &contents, &entry.snapshot, &mut snapshot)
            })
        });
        let result = result.and_then(|()| {
            storage.write(&entry.name(), &mut |to| {
                Ok(serde_json::to_writer(to, &entry)?)
            })
        });
        (folder, entry, result)
    }

    fn read(folder: &TempDir, key_of: &TempDir) -> Result<(Contents, u64), String> {
        let location = Location::Folder(folder.path().into());
        let source = Source::open(&location, &key_of.path().join("key"), None, None);
        let read = source.and_then(|it| {
            it.read(|contents, snapshot| Ok((contents, io::copy(snapshot, &mut io::sink())?)))
        });
        read.map_err(|problem| problem.code)
    }

    #[test]
    fn only_its_key_opens_a_backup_and_only_while_it_is_intact() {
        let (folder, entry, _) = written(SNAPSHOT);
        let (contents, bytes) = read(&folder, &folder).unwrap();
        assert_eq!(contents.flag_files, [flag_file()]);
        assert_eq!(
            (&*contents.keys["etcd/ca.key"], bytes),
            (&b"private"[..], entry.snapshot.bytes)
        );
        assert_eq!(
            read(&folder, &written(SNAPSHOT).0).err().unwrap(),
            "backup-key"
        );
        let path = folder.path().join(entry.archive());
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[150_000] ^= 1;
        std::fs::write(path, bytes).unwrap();
        assert_eq!(read(&folder, &folder).err().unwrap(), "backup-damaged");
    }

    #[test]
    fn a_snapshot_that_arrives_in_part_leaves_no_file() {
        let (folder, _, result) = written(&SNAPSHOT[1..]);
        assert_eq!(result.unwrap_err().code, "backup-damaged");
        assert_eq!(folder.path().join("c").read_dir().unwrap().count(), 0);
    }

    #[test]
    fn an_entry_cannot_name_a_path() {
        let (folder, mut entry, _) = written(SNAPSHOT);
        entry.artifacts.push("../../ca/ca.key".into());
        let text = serde_json::to_vec(&entry).unwrap();
        std::fs::write(folder.path().join(entry.name()), text).unwrap();
        assert_eq!(read(&folder, &folder).err().unwrap(), "missing-backup");
    }
}
