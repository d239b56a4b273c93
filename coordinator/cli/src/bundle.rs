//! The bundle, which carries artifacts into an air gap. It is a tar file: an index, and then the artifacts in the index's order.

use super::files::{self, PrivateFile};
pub use quorate_artifacts::oci::append;
use quorate_proto::v1::{ArtifactRef, Code, Problem};
use quorate_system::files::problem;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, BufWriter, Read, Seek, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

const INDEX: &str = "quorate-bundle.json";
const MAGIC: &[u8] = b"quorate-bundle.json\0";
const FORMAT: u32 = 1;
const MAX_INDEX_BYTES: u64 = 64 * 1024 * 1024;

/// An artifact on this machine. Its content starts at `offset` in the file.
#[derive(Clone, Debug, PartialEq)]
pub struct LocalArtifact {
    pub artifact: ArtifactRef,
    pub path: PathBuf,
    pub offset: u64,
}

impl LocalArtifact {
    pub fn of_file(path: PathBuf) -> Result<Self, Problem> {
        Ok(LocalArtifact {
            artifact: quorate_artifacts::describe(&path)?,
            path,
            offset: 0,
        })
    }

    pub fn open(&self) -> Result<io::Take<File>, Problem> {
        let fail = |error: io::Error| problem("read", &self.path, &error);
        let mut file = File::open(&self.path).map_err(fail)?;
        file.seek(io::SeekFrom::Start(self.offset)).map_err(fail)?;
        Ok(file.take(self.artifact.size))
    }

    /// Returns the path of the copy, which is executable.
    pub fn copy_into(&self, folder: &Path) -> Result<PathBuf, Problem> {
        let path = folder.join(self.artifact.name.replace('/', "_"));
        let mut content = self.open()?;
        let file = File::options()
            .write(true)
            .create_new(true)
            .mode(0o700)
            .open(&path);
        let copied = file.and_then(|mut file| io::copy(&mut content, &mut file));
        copied.map_err(|error| problem("write", &path, &error))?;
        Ok(path)
    }
}

#[derive(Serialize, Deserialize)]
struct Index {
    format: u32,
    #[serde(default)]
    artifacts: Vec<ArtifactRef>,
}

pub fn is_bundle(path: &Path) -> bool {
    files::starts_with(path, MAGIC)
}

pub fn create(path: &Path) -> Result<PrivateFile, Problem> {
    files::replace_like(path, MAGIC)
}

pub fn write(mut file: PrivateFile, all: &[LocalArtifact]) -> Result<(), Problem> {
    let index = Index {
        format: FORMAT,
        artifacts: all.iter().map(|it| it.artifact.clone()).collect(),
    };
    let mut write = || {
        let mut archive = tar::Builder::new(BufWriter::new(file.temporary.as_file_mut()));
        let index = serde_json::to_vec_pretty(&index)?;
        append(&mut archive, INDEX, index.len() as u64, &index[..])?;
        for (at, LocalArtifact { artifact, path, .. }) in all.iter().enumerate() {
            let name = format!("{at}/{}", artifact.name);
            append(&mut archive, &name, artifact.size, File::open(path)?)?;
        }
        archive.into_inner()?.flush()
    };
    write().map_err(|error| problem("write", file.path(), &error))?;
    file.commit()
}

/// Lists the artifacts without reading them. The coordinator verifies their digests.
pub fn read(path: &Path) -> Result<Vec<LocalArtifact>, Problem> {
    entries(path).map_err(|error| {
        Problem::new(Code::InvalidBundle, "the bundle cannot be read")
            .at(path.display().to_string())
            .because(error.to_string())
            .next("copy it again, or create it again: quorate artifacts pull -f FILE -o BUNDLE")
    })
}

fn entries(path: &Path) -> io::Result<Vec<LocalArtifact>> {
    let incomplete = || io::Error::other("it is incomplete");
    let file = File::open(path)?;
    let length = file.metadata()?.len();
    let mut archive = tar::Archive::new(file);
    let mut entries = archive.entries_with_seek()?;
    let index = io::read_to_string(
        entries
            .next()
            .ok_or_else(incomplete)??
            .take(MAX_INDEX_BYTES),
    )?;
    let index: Index = serde_json::from_str(&index)?;
    if index.format != FORMAT {
        return Err(io::Error::other(
            "a newer release of quorate has written it",
        ));
    }
    let locate = |artifact: ArtifactRef| {
        let entry = entries.next().ok_or_else(incomplete)??;
        let offset = entry.raw_file_position();
        match entry.size() == artifact.size && offset.saturating_add(artifact.size) <= length {
            true => Ok(LocalArtifact {
                artifact,
                path: path.to_owned(),
                offset,
            }),
            false => Err(incomplete()),
        }
    };
    index.artifacts.into_iter().map(locate).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bundle_holds_its_artifacts_and_a_truncated_one_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let local = |name: &str| {
            let path = folder.path().join(name);
            std::fs::write(&path, name.repeat(500)).unwrap();
            LocalArtifact::of_file(path).unwrap()
        };
        let all = [local("a.yaml"), local(&format!("{}.yaml", "b".repeat(120)))];
        let path = folder.path().join("bundle.tar");
        for _ in 0..2 {
            write(create(&path).unwrap(), &all).unwrap();
        }
        let bytes = std::fs::read(&path).unwrap();
        let found = read(&path).unwrap();
        assert_eq!(found.len(), 2);
        for (found, given) in found.iter().zip(&all) {
            assert_eq!(found.artifact, given.artifact);
            assert!(
                bytes[found.offset as usize..].starts_with(&std::fs::read(&given.path).unwrap())
            );
        }

        std::fs::write(&path, &bytes[..bytes.len() - 2_000]).unwrap();
        assert_eq!(read(&path).unwrap_err().cause, "it is incomplete");
        assert_eq!(create(&all[0].path).err().unwrap().code, "file-exists");
    }
}
