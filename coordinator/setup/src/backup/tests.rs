//! A site and a node that back up one claim into a directory. Only the cluster and the call between the two are left out.

mod crashes;
mod damage;
mod faults;
mod fuzz;

use super::archive::encrypt;
use super::catalog::Catalog;
use super::key::{self, Key};
use super::layout::{PACKS, SiteFolder};
use super::packs::content_path;
use super::shelf::Shelf;
use super::site::{Cluster, Outcome, Request, Site};
use super::source::Vault;
use super::source::volume::Losses;
use super::storage::Storage;
use super::upload::Upload;
use faults::{Fault, Faulty};
use quorate_planner::backups::{Coverage, Group};
use quorate_planner::history::schedule::{Facts, HeldSnapshot};
use quorate_planner::history::{Consistency, Content, Data, Identity, Point, Snapshot, Tree};
use quorate_planner::model::{Claim, ClaimPhase, ClaimUid, NodeName, Reading, Time, VolumeSource};
use quorate_proto::packs::PackId;
use quorate_proto::sync::lock;
use quorate_proto::v1::Problem;
use quorate_spec::backups::Location;
use quorate_state::backups::{Failures, SiteReport};
use quorate_volume::backup::{self as node, Backup, Scratch, Setup, Stored};
use quorate_volume::failure::{self, Limit};
use quorate_volume::testing::edits::{Editor, wait_for_tick};
use quorate_volume::testing::model::{Model, paths};
use quorate_volume::tree::Folder;
use quorate_volume::writers::{self, Writers};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use tempfile::TempDir;

const HOUR_MS: u64 = 3_600_000;
const START_MS: u64 = 1_800_000_000_000;
const CLUSTER: &str = "prod";
const SITE: &str = "5e";
const UID: &str = "0b1f6a52-3c1d-4c56-9d0e-5a7a1f7e9c11";

struct World {
    source: TempDir,
    cache: TempDir,
    location: TempDir,
    key: Key,
    facts: Facts,
    running_ms: Cell<u64>,
    editor: RefCell<Editor>,
    /// So many changes come before a backup's capture, and as many after it.
    edits: usize,
    /// A node that survives a failure remembers what it has read.
    node_survives: Cell<bool>,
    /// The volume at each capture, by the ID of its data.
    models: RefCell<BTreeMap<String, Model>>,
    /// The packs that the location has accepted.
    sent: Mutex<Vec<Sent>>,
}

#[derive(Clone, Copy)]
struct Sent {
    id: PackId,
    bytes: usize,
    digest: blake3::Hash,
}

impl World {
    fn new(seed: u64) -> Self {
        let source = tempfile::tempdir().unwrap();
        let node = NodeName("node".into());
        let claims = vec![Claim {
            name: "shop/data".into(),
            uid: ClaimUid(UID.into()),
            phase: ClaimPhase::Bound,
            source: VolumeSource::Own,
            node: Some(node.clone()),
            ..Claim::default()
        }];
        World {
            editor: RefCell::new(Editor::new(source.path(), seed)),
            source,
            cache: tempfile::tempdir().unwrap(),
            location: tempfile::tempdir().unwrap(),
            key: key::generate("shop"),
            facts: Facts {
                keep_ms: 2 * HOUR_MS,
                recipients: "abc".into(),
                data_every_ms: Some(HOUR_MS),
                is_ready: true,
                coverage: Some(Coverage {
                    groups: vec![Group {
                        node,
                        claims,
                        is_in_use: true,
                    }],
                    left_out: Vec::new(),
                }),
                ..Facts::default()
            },
            running_ms: Cell::new(0),
            edits: 0,
            node_survives: Cell::new(true),
            models: RefCell::default(),
            sent: Mutex::default(),
        }
    }

    fn wait(&self, ms: u64) {
        self.running_ms.update(|it| it + ms);
    }

    fn new_id(&self) -> String {
        ulid::Ulid::from_parts(self.now().wall.0, 0).to_string()
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        wait_for_tick(writers::now());
        fs::write(self.source.path().join(name), content).unwrap();
    }

    fn edit(&self, count: usize) {
        self.editor.borrow_mut().edit(count);
    }

    fn storage(&self) -> Storage {
        Storage::open(&Location::Folder(self.location.path().to_owned())).unwrap()
    }

    fn vault(&self) -> Vault {
        let location = Location::Folder(self.location.path().to_owned());
        Vault::with_key(&location, self.key.file.as_bytes(), "key").unwrap()
    }

    /// Oldest first.
    fn points(&self) -> Vec<Point> {
        let catalog = Catalog::read(&self.storage(), None).unwrap();
        assert_eq!(catalog.unreadable, [""; 0]);
        catalog.history.points().to_vec()
    }

    fn attempt(&self, site: &mut Site, fault: &Fault, request: Option<&Request>) -> Outcome {
        let storage = self.storage();
        site.attempt(|| Ok(Faulty { storage, fault }), self, request)
    }

    #[track_caller]
    fn back_up(&self, site: &mut Site) -> Point {
        let outcome = self.attempt(site, &Fault::none(), Some(&Request::default()));
        assert_eq!(outcome.problems, []);
        outcome.point.unwrap()
    }

    fn extract(&self, data: &Data) -> Result<(TempDir, Losses), Problem> {
        let into = tempfile::tempdir().unwrap();
        let losses = self.vault().extract(data, b"", into.path(), &mut |_| {})?;
        Ok((into, losses))
    }

    #[track_caller]
    fn assert_restores(&self, point: &Point) {
        let data = data_of(point);
        let (into, losses) = self.extract(data).unwrap();
        assert_eq!(losses, Losses::default());
        let restored = Model::below(into.path());
        let models = self.models.borrow();
        let differing = models[&data.id].differences(&restored);
        assert!(differing.is_empty(), "{differing:?}");
    }

    fn pack_file(&self, tree: &Tree, id: PackId) -> PathBuf {
        self.location.path().join(content_path(&tree.prefix, id))
    }

    /// The location has each pack of a point with its index, and no other file of a pack.
    #[track_caller]
    fn assert_is_tidy(&self) {
        let points = self.points();
        let data = points.iter().flat_map(Point::data);
        let needed = data.flat_map(|(_, it)| it.tree().unwrap().packs.iter());
        let with_suffixes = |id: PackId| ["age", "index"].map(|it| format!("{id}.{it}"));
        let needed = BTreeSet::from_iter(needed.flat_map(with_suffixes));
        let folder = SiteFolder::new(CLUSTER, SITE).path(PACKS);
        let prefix = &tree_of(points.last().unwrap()).prefix[folder.len()..];
        let without_digest = |path: &PathBuf| {
            let (stem, suffix) = path.to_str().unwrap().split_once('.').unwrap();
            let id = stem.strip_prefix(prefix).unwrap().split('-').next();
            format!("{}.{suffix}", id.unwrap())
        };
        let files = paths(&self.location.path().join(folder));
        let present = BTreeSet::from_iter(files[1..].iter().map(without_digest));
        assert_eq!(present, needed);
    }

    /// What the agent does for an order.
    fn run_node(&self, call: &Call) -> failure::Result<(Stored, Model)> {
        let (threads, limit) = (node::threads()?, Limit::default());
        let setup = Setup {
            source: Folder::top(self.source.path())?,
            cache: self.cache.path(),
            key: node::Key::new(&call.shelf.key(b"secret")),
            offered: call.shelf.offer(),
            site: call,
            scratch: Scratch {
                folder: Folder::top(self.cache.path())?,
                spend: &|_| Ok(()),
            },
            threads: &threads,
        };
        let mut backup = Backup::open(setup, &limit)?;
        let copied = self.capture(&mut backup, &limit);
        if copied.is_err()
            && self.node_survives.get()
            && let Some(packs) = backup.abandon()
        {
            call.shelf.keep_only(packs.into_iter().collect());
        }
        copied
    }

    fn capture(&self, backup: &mut Backup, limit: &Limit) -> failure::Result<(Stored, Model)> {
        backup.pass(&Writers::none(), limit)?;
        self.edit(self.edits);
        assert!(backup.capture(&Writers::none(), limit)?);
        let model = Model::below(self.source.path());
        self.edit(self.edits);
        Ok((backup.finish(limit)?, model))
    }

    fn copy_claim(&self, shelf: &Shelf) -> Result<Data, Problem> {
        let call = Call {
            shelf,
            recipient: &self.key.recipient,
            sent: &self.sent,
        };
        let copied = self.run_node(&call);
        let (stored, model) = copied.map_err(|it| it.explain("back up a volume", UID))?;
        let id = self.new_id();
        self.models.borrow_mut().insert(id.clone(), model);
        Ok(Data {
            id,
            content: Content::Tree(shelf.finish(&stored.root, stored.packs.into_iter().collect())?),
            taken: self.now(),
            bytes: stored.bytes,
            sent_bytes: shelf.added_bytes(),
            consistency: Consistency::Paused,
            ..Data::default()
        })
    }
}

impl Cluster for World {
    fn now(&self) -> Reading {
        self.wait(1);
        Reading {
            wall: Time(START_MS + self.running_ms.get()),
            running_ms: self.running_ms.get(),
            set_back_ms: 0,
        }
    }

    fn facts(&self) -> Result<Facts, Problem> {
        Ok(self.facts.clone())
    }

    fn copy(&self, groups: &[&Group], upload: &Upload<'_>) -> Vec<Result<Vec<Data>, Problem>> {
        let of_claim = |claim: &Claim| self.copy_claim(&upload.shelf(&claim.uid));
        let of_group = |group: &&Group| group.claims.iter().map(of_claim).collect();
        groups.iter().map(of_group).collect()
    }

    fn take_snapshot(&self) -> Result<HeldSnapshot, Problem> {
        Ok(HeldSnapshot {
            node: "node".into(),
            snapshot: Snapshot {
                id: self.new_id(),
                ..Snapshot::default()
            },
            requested: self.now().wall,
            precedes_update: false,
        })
    }

    fn pack(&self, _node: &str, point: &mut Point, upload: &Upload<'_>) -> Result<(), Problem> {
        point.archive = Some(upload.archive(&point.id, &mut |to| to.write_all(b"snapshot"))?);
        Ok(())
    }

    fn report(&self, _change: &mut dyn FnMut(&mut SiteReport)) {}

    fn store(&self, _failures: &Failures) {}
}

/// What the daemon does with the messages of a node.
struct Call<'a> {
    shelf: &'a Shelf<'a>,
    recipient: &'a str,
    sent: &'a Mutex<Vec<Sent>>,
}

impl node::Site for Call<'_> {
    fn index(&self, pack: PackId) -> failure::Result<Vec<u8>> {
        Ok(self.shelf.index(pack)?)
    }

    fn send(&self, id: PackId, content: &[u8], index: Vec<u8>) -> failure::Result<()> {
        let recipients = [self.recipient.to_owned()];
        self.shelf.store(
            id,
            &mut |to| encrypt(&recipients, to, |to| to.write_all(content)),
            &index,
        )?;
        lock(self.sent).push(Sent {
            id,
            bytes: content.len(),
            digest: blake3::hash(content),
        });
        Ok(())
    }
}

/// A site whose coordinator has just started.
fn started() -> Site {
    let identity = Identity {
        cluster: CLUSTER.into(),
        cluster_id: "c1".into(),
        site: SITE.into(),
        ..Identity::default()
    };
    Site::new(identity, Failures::default())
}

fn data_of(point: &Point) -> &Data {
    point.claims[0].data.as_ref().unwrap()
}

fn tree_of(point: &Point) -> &Tree {
    data_of(point).tree().unwrap()
}

/// The files below a directory, by their relative paths.
#[derive(Clone, Default)]
struct Saved(BTreeMap<PathBuf, Vec<u8>>);

impl Saved {
    fn of(top: &Path) -> Self {
        let with_content = |path: PathBuf| Some((path.clone(), fs::read(top.join(path)).ok()?));
        Saved(paths(top).into_iter().filter_map(with_content).collect())
    }

    /// The directory has nothing else afterwards.
    fn put_into(&self, top: &Path) {
        fs::remove_dir_all(top).unwrap();
        fs::create_dir(top).unwrap();
        for (path, content) in &self.0 {
            let path = top.join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }
    }
}
