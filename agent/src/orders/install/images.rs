//! Container images from archives, so that no registry is needed when the node joins. A tag is up to date only if it still has the digest
//! that it had when the right archive was imported, or one that a pod has pulled since. Of several archives with the same tag, the last one in the order wins.

mod backoff;
pub mod fallback;
pub mod keeper;

use super::downloads::Downloads;
use super::packages::origin::of_kind;
use crate::activity::{Meter, Task};
use crate::containerd::cri::Cri;
use crate::containerd::images::{ImageDigests, list};
use crate::containerd::{CONTROL_PLANE, ctr, host_config};
use crate::context::Context;
use crate::etcd::writeback;
use crate::host::files;
use crate::host::tool::Tool;
use crate::paths::Paths;
use crate::state::markers;
use quorate_proto::limits::eviction_reserve;
use quorate_proto::v1::{ArtifactKind, ArtifactRef, Code, Problem};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::task::JoinSet;

/// Unpacking is disk-bound, so more concurrent imports are slower.
const MAX_CONCURRENT: usize = 2;
/// Enough for a gigabyte on a slow disk.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(600);
const REMOVE_TIMEOUT: Duration = Duration::from_secs(30);
/// The kubelet's garbage collection skips images with this label, from containerd 1.6.22 and 1.7.3.
const PINNED: &str = "io.cri-containerd.pinned=pinned";
const UNPINNED: &str = "io.cri-containerd.pinned=";
/// containerd lists an image under its ID only when it meets a tag without this label, and an import keeps the labels of a tag.
/// Without that entry, nothing would know the image of a running container once the tag has moved again.
const UNSEEN: &str = "io.cri-containerd.image=";
/// An import needs room for the download, containerd's copy and the unpacked layers.
const BYTES_PER_ARCHIVE_BYTE: u64 = 5;

/// What was imported on this node, by tag.
type Imports = BTreeMap<String, Imported>;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Imported {
    /// The digest of the artifact.
    archive: String,
    /// The digest that containerd gave the tag. Empty for a pushed image that the node has skipped.
    digest: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pushed: bool,
}

impl Imported {
    fn new(archive: &str, digest: &str, pushed: bool) -> Self {
        Imported {
            archive: archive.to_owned(),
            digest: digest.to_owned(),
            pushed,
        }
    }
}

fn imports_file(paths: &Paths) -> PathBuf {
    paths.state().join("images.json")
}

/// If the record cannot be read, everything is imported again.
fn imports(paths: &Paths) -> Imports {
    let bytes = files::read(&imports_file(paths)).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}

/// The images that the node has to keep available. `None` if nothing was imported.
fn kept(paths: &Paths) -> Option<ImageDigests> {
    let mut imports = Some(imports(paths)).filter(|all| !all.is_empty())?;
    // A machine that is in no cluster is its owner's again.
    let has_cluster = !markers::load(paths).ok()?.cluster_id.is_empty();
    imports.retain(|_, imported| has_cluster && !imported.digest.is_empty());
    Some(
        imports
            .into_iter()
            .map(|(name, imported)| (name, imported.digest))
            .collect(),
    )
}

/// Removes the imported images, except those that a container uses or that have a tag from somebody else. A failure is only a warning.
pub async fn remove_all(context: &Context) {
    let imports = imports(&context.paths);
    let is_foreign = |name: &String| !name.contains('@') && !imports.contains_key(name);
    for name in imports.keys() {
        let mut cri = Cri::new(&context.paths);
        if let Err(error) = cri.remove_if_unused(name, is_foreign, REMOVE_TIMEOUT).await {
            return context.warn(format!("cannot remove the imported images: {error}"));
        }
    }
}

/// The archives for this node's role, in the order of the list.
pub fn for_role(artifacts: &[ArtifactRef], member: bool) -> Vec<&ArtifactRef> {
    of_kind(artifacts, ArtifactKind::Image)
        .filter(|archive| member || !control_plane_only(archive))
        .collect()
}

/// The archives that have to be imported, except the pushed ones, which are downloaded only if there is room.
pub async fn needed(paths: &Paths, archives: &[&ArtifactRef]) -> Vec<ArtifactRef> {
    let mut needed = outdated(archives, &imports(paths), &list().await.unwrap_or_default());
    needed.retain(|archive| archive.pushed.is_none());
    needed
}

/// Maps each tag to the digest of the archive that should provide it.
fn sources<'a>(archives: &[&'a ArtifactRef]) -> BTreeMap<&'a String, &'a String> {
    let tags = |archive: &&'a ArtifactRef| {
        let digest = &archive.digest;
        archive.images.iter().map(move |tag| (tag, digest))
    };
    archives.iter().flat_map(tags).collect()
}

fn outdated(
    archives: &[&ArtifactRef],
    imports: &Imports,
    listed: &ImageDigests,
) -> Vec<ArtifactRef> {
    let sources = sources(archives);
    let mut needed: Vec<ArtifactRef> = Vec::new();
    for archive in archives {
        let is_current = |tag: &String| {
            let imported = imports.get(tag).filter(|it| it.archive == archive.digest);
            // Importing an older archive moves the tag back.
            imported.is_some()
                && is_intact(tag, imports, listed)
                && !needed.iter().any(|older| older.images.contains(tag))
        };
        let tags = archive.images.iter();
        let mut own = tags.filter(|tag| sources.get(tag) == Some(&&archive.digest));
        if archive.images.is_empty() || !own.all(is_current) {
            needed.push((*archive).clone());
        }
    }
    needed
}

/// The imported tags that containerd no longer has, or has with other content. `None` if nothing was imported or containerd is down.
pub async fn missing_tags(paths: &Paths) -> Option<Vec<String>> {
    let imports = Some(imports(paths)).filter(|it| !it.is_empty())?;
    let listed = list().await.ok()?;
    Some(
        imports
            .keys()
            .filter(|tag| !is_intact(tag, &imports, &listed))
            .cloned()
            .collect(),
    )
}

/// Whether a tag has the imported image, or one that a pod has pulled since. A pull also names the image by its digest.
fn is_intact(tag: &str, imports: &Imports, listed: &ImageDigests) -> bool {
    let (Some(imported), Some(digest)) = (imports.get(tag), listed.get(tag)) else {
        return false;
    };
    let by_digest = format!(
        "{}@{digest}",
        tag.rsplit_once(':')
            .map_or(tag, |(repository, _)| repository)
    );
    imported.digest == *digest
        || (listed.contains_key(&by_digest) && !imports.contains_key(&by_digest))
}

fn control_plane_only(archive: &ArtifactRef) -> bool {
    let of_control_plane = |image: &String| CONTROL_PLANE.contains(&base_name(image));
    !archive.images.is_empty() && archive.images.iter().all(of_control_plane)
}

/// `registry.k8s.io/etcd:3.5.24-0` and `...@sha256:...` are `etcd`.
fn base_name(image: &str) -> &str {
    let last = image.rsplit('/').next().unwrap_or(image);
    last.split(['@', ':']).next().unwrap_or(last)
}

/// Imports what is outdated, pins it, and records it last, so that an interrupted run is repeated.
pub async fn ensure_imported(
    context: &Context,
    archives: &[&ArtifactRef],
    fetches: &mut Downloads,
) -> Result<(), Problem> {
    let paths = &context.paths;
    let recorded = imports(paths);
    if archives.is_empty() && recorded.is_empty() {
        return Ok(());
    }
    let before = list().await?;
    // A coordinator that cannot read its artifacts sends none. What was imported is then kept, unless it is gone.
    if archives.is_empty() {
        let mut kept = recorded;
        kept.retain(|tag, _| before.contains_key(tag));
        return record(paths, &kept);
    }
    let needed = outdated(archives, &recorded, &before);
    let mut skipped = BTreeSet::new();
    for batch in needed.chunk_by(|one, next| one.pushed.is_none() && next.pushed.is_none()) {
        match import_all(context, batch, &before, fetches).await {
            // The holder of a push token must not be able to stop a join, an upgrade or the other imports.
            Err(problem) if batch[0].pushed.is_some() && problem.code == Code::ImageImport => {
                context.warn(format!(
                    "skipped the pushed image {}: {}",
                    batch[0].name, problem.what
                ));
                skipped.insert(&batch[0].digest);
            }
            other => other?,
        }
    }
    let after = list().await?;
    let mut imports = Imports::new();
    let mut replaced = Vec::new();
    for (tag, archive) in sources(archives) {
        let pushed = archives
            .iter()
            .any(|source| source.digest == *archive && source.pushed.is_some());
        if skipped.contains(archive) {
            let absent = Imported::new(archive, "", pushed);
            // The tag's earlier image stays in use, if the import has left it alone.
            let earlier = recorded
                .get(tag)
                .filter(|earlier| after.get(tag) == Some(&earlier.digest));
            imports.insert(tag.clone(), earlier.cloned().unwrap_or(absent));
            continue;
        }
        if let Some(unchanged) = recorded.get(tag)
            && !needed.iter().any(|source| source.images.contains(tag))
        {
            imports.insert(tag.clone(), unchanged.clone());
            continue;
        }
        let digest = after.get(tag).ok_or_else(|| absent(tag))?.clone();
        let previous = recorded.get(tag).map(|it| &it.digest).or(before.get(tag));
        if previous.is_some_and(|previous| *previous != digest) {
            context.say(format!(
                "{tag} is now {digest}; running containers keep the old image until they restart"
            ));
            replaced.push(tag.as_str());
            // A pushed image must go once its tag has moved on, to make room for the next push.
            if !pushed {
                ctr(&["images", "label", tag, UNSEEN]).ok().await?;
            }
        }
        ctr(&["images", "label", tag, PINNED]).ok().await?;
        imports.insert(tag.clone(), Imported::new(archive, &digest, pushed));
    }
    // The kubelet may collect the images of an archive that has left the artifacts.
    let is_removed = |tag: &&String| !imports.contains_key(*tag) && after.contains_key(*tag);
    for tag in recorded.keys().filter(is_removed) {
        ctr(&["images", "label", tag, UNPINNED]).ok().await?;
    }
    backoff::reset(context, &replaced).await?;
    if imports == recorded {
        return Ok(());
    }
    record(paths, &imports)?;
    // Pushes stop before the disk is so full that the kubelet collects images, so it would never make room for them.
    let is_needed = |name: &String| {
        imports.contains_key(name) || !(recorded.contains_key(name) || name.contains('@'))
    };
    for (name, imported) in &recorded {
        if imported.pushed
            && !imports.contains_key(name)
            && let Err(error) = Cri::new(paths)
                .remove_if_unused(name, is_needed, REMOVE_TIMEOUT)
                .await
        {
            tracing::warn!(image = name.as_str(), error, "cannot remove a pushed image");
        }
    }
    Ok(())
}

fn record(paths: &Paths, imports: &Imports) -> Result<(), Problem> {
    let bytes = serde_json::to_vec_pretty(imports).unwrap_or_default();
    files::write_atomic(&imports_file(paths), &bytes, 0o600)
}

/// Starts each import once its archive is downloaded and earlier imports that share a tag with it have finished.
async fn import_all(
    context: &Context,
    needed: &[ArtifactRef],
    listed: &ImageDigests,
    fetches: &mut Downloads,
) -> Result<(), Problem> {
    let config = host_config::current(&context.paths);
    let snapshotter = config.snapshotter();
    for archive in needed.iter().filter(|archive| archive.pushed.is_some()) {
        check_room(&context.paths.at(&config.root()), archive)?;
    }
    fetches.add(needed);
    let mut running = Running {
        total: needed.iter().map(image_count).sum(),
        ..Running::default()
    };
    // containerd unpacks at its own priority, so one import at a time leaves the cores to etcd and the other pods.
    let serves = context.paths.kubernetes("kubelet.conf").exists();
    let mut tags = BTreeSet::new();
    for archive in needed {
        let path = fetches.wait_for(archive).await?;
        let overlaps = archive.images.iter().any(|tag| tags.contains(tag));
        let beside = if overlaps || serves {
            0
        } else {
            MAX_CONCURRENT - 1
        };
        wait(context, &mut running, beside).await?;
        tags.extend(&archive.images);
        let route = match overlaps {
            true => Route::Default,
            false => Route::of(archive, listed),
        };
        let import = import(archive.name.clone(), path, snapshotter.clone(), route);
        let paths = context.paths.clone();
        let import = async move { writeback::during(&paths, import).await };
        running
            .archives
            .push((running.imports.spawn(import).id(), archive));
    }
    wait(context, &mut running, 0).await
}

/// The kubelet cannot collect an imported image, so it would evict pods instead.
fn check_room(root: &Path, archive: &ArtifactRef) -> Result<(), Problem> {
    let disk = nix::sys::statvfs::statvfs(root).map_err(stopped)?;
    let [used, free] = [disk.blocks() - disk.blocks_free(), disk.blocks_available()]
        .map(|blocks| blocks * disk.fragment_size());
    match free < eviction_reserve(used, free) + BYTES_PER_ARCHIVE_BYTE * archive.size {
        true => Err(stopped(format!(
            "the disk of {} would be so full that pods are evicted",
            root.display()
        ))),
        false => Ok(()),
    }
}

/// The imports in progress, oldest first, and how many images are done.
#[derive(Default)]
struct Running<'a> {
    imports: JoinSet<Result<String, Problem>>,
    archives: Vec<(tokio::task::Id, &'a ArtifactRef)>,
    done: u64,
    total: u64,
    meter: Meter,
}

/// An archive whose tags are unknown counts as one image.
fn image_count(archive: &ArtifactRef) -> u64 {
    archive.images.len().max(1) as u64
}

/// Waits until at most `left` imports are running.
async fn wait(context: &Context, running: &mut Running<'_>, left: usize) -> Result<(), Problem> {
    while running.archives.len() > left {
        let oldest = &running.archives[0].1.name;
        let sample = || Some(Task::ImportImages.at(running.done, running.total, oldest));
        let next = running.imports.join_next_with_id();
        let Some(import) = running.meter.during(context, sample, next).await else {
            break;
        };
        let (id, name) = import.map_err(stopped)?;
        let name = name?;
        let finished = running.archives.extract_if(.., |it| it.0 == id);
        running.done += finished.map(|it| image_count(it.1)).sum::<u64>();
        context.say(format!("imported the images of {name}"));
    }
    Ok(())
}

/// How an archive reaches containerd.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Route {
    /// It takes half the CPU time of containerd 2's transfer service, but moves a tag before it knows that the image can be unpacked.
    Local,
    Default,
}

impl Route {
    fn of(archive: &ArtifactRef, listed: &ImageDigests) -> Self {
        let is_new = |tag: &String| !listed.contains_key(tag);
        let has_only_new_tags = !archive.images.is_empty() && archive.images.iter().all(is_new);
        match has_only_new_tags && archive.pushed.is_none() {
            true => Route::Local,
            false => Route::Default,
        }
    }
}

/// Returns the name of the archive.
async fn import(
    name: String,
    path: PathBuf,
    snapshotter: Option<String>,
    route: Route,
) -> Result<String, Problem> {
    let failed = |problem: Problem| {
        Problem { code: Code::ImageImport.into(), ..problem }
            .at(&name)
            .because("the archive is not an OCI or Docker archive for this machine's architecture, or the disk is full")
            .next("check the archive with `ctr images import` on a machine with containerd and add it again")
    };
    let _copies = TempFiles(&path);
    let plain = decompressed(&path).await.map_err(failed)?;
    let archive = plain.as_ref().unwrap_or(&path).display().to_string();
    let run = |options: &[&str]| {
        ctr(&["images", "import"])
            .args(options.iter().copied())
            .args(
                snapshotter
                    .iter()
                    .map(|name| format!("--snapshotter={name}")),
            )
            .arg(&archive)
            .timeout(IMPORT_TIMEOUT)
            .ok()
    };
    // containerd 1.6 lacks the option, and only the transfer service accepts an index whose other platforms are missing.
    if route == Route::Default || run(&["--local"]).await.is_err() {
        run(&[]).await.map_err(failed)?;
    }
    Ok(name)
}

/// Removes what [`decompressed`] creates beside an archive, also when the import fails or is cancelled.
struct TempFiles<'a>(&'a Path);

impl Drop for TempFiles<'_> {
    fn drop(&mut self) {
        for suffix in [".plain", ".plain.gz"] {
            let _ = std::fs::remove_file(files::with_suffix(self.0, suffix));
        }
    }
}

/// Decompresses a gzip archive next to the original, because `ctr` from containerd 1.x cannot read gzip.
async fn decompressed(archive: &Path) -> Result<Option<PathBuf>, Problem> {
    let failed = |error| Problem::new(Code::File, format!("cannot read an image archive: {error}"));
    let mut magic = [0; 2];
    let read = File::open(archive).and_then(|mut file| file.read_exact(&mut magic));
    read.map_err(failed)?;
    if magic != [0x1f, 0x8b] {
        return Ok(None);
    }
    // gzip writes its output to the name without the suffix, and removes this link.
    let compressed = files::with_suffix(archive, ".plain.gz");
    files::remove(&compressed)?;
    std::fs::hard_link(archive, &compressed).map_err(failed)?;
    Tool::new("gzip")
        .args(["--decompress", "--force", "--"])
        .arg(compressed.display().to_string())
        .timeout(IMPORT_TIMEOUT)
        .ok()
        .await?;
    Ok(Some(compressed.with_extension("")))
}

fn absent(tag: &str) -> Problem {
    Problem::new(
        Code::ImageAbsent,
        format!("containerd does not list the image {tag} after the import"),
    )
    .at("containerd")
    .because("the artifact was added with tags that its archive does not contain")
    .next("list the archive's tags and add it again with those tags")
}

fn stopped(reason: impl std::fmt::Display) -> Problem {
    Problem::new(
        Code::ImageImport,
        format!("the import was stopped: {reason}"),
    )
}

#[cfg(test)]
mod tests;
