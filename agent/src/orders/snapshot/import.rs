//! `quorate-agent snapshot FILE`: adds an exported snapshot to this node's snapshot store, so that the cluster can be restored from it.

use super::stream::Verifier;
use crate::etcd::image_tool::{self, Purpose};
use crate::host::clock::now_ms;
use crate::host::files;
use crate::paths::Paths;
use crate::state::markers;
use crate::state::snapshot_store::{self, SnapshotStore};
use quorate_proto::v1::{Code, Problem, SnapshotInfo};
use std::fs::{self, File, OpenOptions};
use std::io::{Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

const CHUNK_BYTES: usize = 1024 * 1024;

/// Adding the same file again returns the existing snapshot.
pub async fn add(paths: &Paths, file: &Path) -> Result<SnapshotInfo, Problem> {
    let cluster = markers::load(paths)?.cluster_id;
    if !snapshot_store::is_cluster_id(&cluster) {
        return Err(
            Problem::new(Code::NotPrepared, "this node is not a member of a cluster")
                .because("a cluster can be restored only from a snapshot that is stored on one of its members")
                .next("form the cluster first: quorate apply; then add the file on a member"),
        );
    }
    let store = SnapshotStore::open(paths, &cluster)?;
    let part = store.import_path();
    let added = put(paths, &cluster, &store, file, &part).await;
    if added.is_err() {
        files::remove(&part)?;
    }
    added
}

async fn put(
    paths: &Paths,
    cluster: &str,
    store: &SnapshotStore,
    file: &Path,
    part: &Path,
) -> Result<SnapshotInfo, Problem> {
    let saved = copy(file, part)?;
    let mut present = snapshot_store::list(paths, cluster).into_iter();
    if let Some(present) = present.find(|it| it.sha256 == saved.sha256) {
        files::remove(part)?;
        return Ok(present);
    }
    let revision = image_tool::of_member(paths, Purpose::AddingSnapshot)
        .await?
        .restorer
        .revision(part)
        .await?;
    let modified = fs::metadata(file).and_then(|meta| meta.modified()).ok();
    let taken = modified.and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    let info = SnapshotInfo {
        // The ID has the current time, so that an imported snapshot is not the first to be pruned.
        id: ulid::Ulid::generate().to_string(),
        taken_unix_ms: taken
            .and_then(|it| i64::try_from(it.as_millis()).ok())
            .unwrap_or_else(now_ms),
        bytes: saved.bytes,
        sha256: saved.sha256,
        revision,
        ..SnapshotInfo::default()
    };
    store.put_from(part, info)
}

/// Copies the file to the snapshot store's disk, verifying etcd's checksum.
fn copy(file: &Path, part: &Path) -> Result<super::stream::Saved, Problem> {
    let [unreadable, unwritable] = [file, part].map(|path| files::cannot("copy a snapshot", path));
    let mut from = File::open(file).map_err(unreadable)?;
    let mut to = OpenOptions::new()
        .create(true)
        .write(true)
        .truncate(true)
        .mode(0o600)
        .open(part)
        .map_err(unwritable)?;
    let mut verifier = Verifier::default();
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        let read = from.read(&mut chunk).map_err(unreadable)?;
        if read == 0 {
            break;
        }
        verifier.update(&chunk[..read]);
        to.write_all(&chunk[..read]).map_err(unwritable)?;
    }
    let saved = verifier
        .finish()
        .map_err(|problem| problem.at(file.display().to_string()))?;
    to.sync_all().map_err(unwritable)?;
    Ok(saved)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd::EtcdClient;
    use crate::etcd::testing::TestCluster;
    use crate::testing::temp_root::temp_paths;
    use std::time::Duration;

    const CLUSTER: &str = "01jd0000000000000000000000";

    #[tokio::test]
    async fn an_exported_snapshot_is_verified_and_imported_once() {
        let cluster = TestCluster::start().await;
        let access = cluster.access(1);
        let (root, paths) = temp_paths();
        let file = root.path().join("exported.db");
        let client = EtcdClient::new(&access, Duration::from_secs(5));
        crate::orders::snapshot::stream::save(&client, &file)
            .await
            .unwrap();
        let refused = add(&paths, &file).await.unwrap_err();
        assert_eq!(refused.code, "not-prepared");
        markers::update(&paths, |markers| markers.cluster_id = CLUSTER.to_owned()).unwrap();
        let first = add(&paths, &file).await.unwrap();
        // An empty key space has no revision in the file.
        assert!(first.bytes > 1024 && first.revision == 0, "{first:?}");
        assert_eq!(add(&paths, &file).await.unwrap(), first);
        assert_eq!(
            snapshot_store::list(&paths, CLUSTER),
            std::slice::from_ref(&first)
        );

        let whole = fs::read(&file).unwrap();
        fs::write(&file, &whole[..whole.len() - 512]).unwrap();
        assert_eq!(
            add(&paths, &file).await.unwrap_err().code,
            "snapshot-damaged"
        );
        let missing = add(&paths, Path::new("/no/such/file")).await.unwrap_err();
        assert_eq!(missing.code, "file");
        assert_eq!(snapshot_store::list(&paths, CLUSTER), [first]);
        let folder = paths.snapshots().join(CLUSTER);
        assert_eq!(fs::read_dir(folder).unwrap().count(), 2);
    }
}
