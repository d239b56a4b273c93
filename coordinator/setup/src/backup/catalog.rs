//! Reads the restore points at a location. A point has only what is really there: a file that is missing is not offered.

use super::earlier;
use super::files::{Files, Json, entries, read_json, write_json};
use super::layout::{self, ARTIFACTS, HEARTBEAT, PACKS, POINTS, SiteFolder, VOLUMES};
use super::packs::Packs;
use quorate_planner::history::{Content, Heartbeats, History, Point};
use quorate_planner::model::{Reading, Time};
use quorate_proto::packs::PackId;
use quorate_proto::v1::Problem;
use quorate_proto::volumes::is_uid;
use quorate_spec::resolve::is_name;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const FORMAT_VERSION: u32 = 2;

#[derive(Serialize, Deserialize)]
struct Entry<P> {
    format: u32,
    #[serde(flatten)]
    point: P,
}

#[derive(Default)]
pub struct Catalog {
    pub history: Arc<History>,
    /// The URLs of the entries that are damaged or from a later release.
    pub unreadable: Vec<String>,
    /// The encrypted files of each site, by its ID.
    pub(super) contents: BTreeMap<String, BTreeSet<String>>,
    /// The packs of each site, by its ID.
    pub(super) packs: BTreeMap<String, Packs>,
    /// The size of each encrypted file apart from packs, by its path.
    sizes: BTreeMap<String, u64>,
    /// The site of each unreadable entry, which may need any of its files, by the entry's URL.
    unsure: BTreeMap<String, String>,
}

impl Catalog {
    /// Reads the points of the clusters with one name, or of all.
    pub fn read(files: &dyn Files, cluster: Option<&str>) -> Result<Self, Problem> {
        let clusters = match cluster {
            Some(name) => vec![name.to_owned()],
            None => files.list("")?,
        };
        let mut catalog = Catalog::default();
        let mut points = Vec::new();
        let mut beats = Heartbeats::new();
        for cluster in clusters.iter().filter(|it| is_name(it)) {
            points.extend(catalog.read_cluster(files, cluster)?);
            beats.extend(heartbeats(files, cluster)?);
        }
        catalog.history = Arc::new(History::new(points, beats));
        Ok(catalog)
    }

    /// The entries are read first, because a running site writes them last.
    fn read_cluster(&mut self, files: &dyn Files, cluster: &str) -> Result<Vec<Point>, Problem> {
        let mut points = earlier::points(files, cluster, &mut self.unreadable)?;
        let sites = sites_of(files, cluster)?;
        for site in &sites {
            let unreadable = self.unreadable.len();
            points.extend(self.read_site(files, cluster, site)?);
            let own = self.unreadable[unreadable..].iter();
            (self.unsure).extend(own.map(|url| (url.clone(), site.clone())));
        }
        self.list_contents(files, &format!("{cluster}/"), &["", VOLUMES, ARTIFACTS])?;
        for site in &sites {
            self.list_site(files, cluster, site)?;
        }
        for point in &mut points {
            keep_present(point, &self.sizes);
            note_damage(point, &self.packs);
        }
        Ok(points)
    }

    /// Returns the paths of the encrypted files in these directories.
    fn list_contents(
        &mut self,
        files: &dyn Files,
        root: &str,
        folders: &[&str],
    ) -> Result<BTreeSet<String>, Problem> {
        let mut paths = BTreeSet::new();
        for below in folders {
            let folder = format!("{root}{below}");
            let own = files
                .objects(&folder)?
                .into_iter()
                .filter(|it| layout::is_content(&it.name));
            for file in own {
                let path = format!("{folder}{}", file.name);
                self.sizes.insert(path.clone(), file.bytes);
                paths.insert(path);
            }
        }
        Ok(paths)
    }

    fn list_site(&mut self, files: &dyn Files, cluster: &str, site: &str) -> Result<(), Problem> {
        let own = SiteFolder::new(cluster, site);
        let contents = self.list_contents(files, &own.0, &[POINTS, ARTIFACTS])?;
        self.contents.insert(site.to_owned(), contents);
        let folder = own.path(PACKS);
        self.packs.insert(
            site.to_owned(),
            Packs::listed(&folder, files.objects(&folder)?),
        );
        Ok(())
    }

    /// Lists the files of one site again, after it has changed them.
    pub(super) fn refresh(
        &mut self,
        files: &dyn Files,
        cluster: &str,
        site: &str,
    ) -> Result<(), Problem> {
        self.list_site(files, cluster, site)?;
        let packs = &self.packs;
        Arc::make_mut(&mut self.history)
            .edit(|points| points.iter_mut().for_each(|it| note_damage(it, packs)));
        Ok(())
    }

    /// The URL of an unreadable entry that keeps the site's files from being deleted. It does so for as long as a point is kept.
    pub(super) fn doubt(&self, site: &str, keep_ms: u64, now: Reading) -> Option<&String> {
        let is_recent = |url: &&String| {
            let id = url
                .rsplit('/')
                .next()
                .and_then(|it| it.strip_suffix(".json"));
            let taken = id.and_then(layout::time_ms);
            taken.is_none_or(|ms| now.wall.since(Time(ms)) <= keep_ms)
        };
        let own = self.unsure.iter().filter(|(_, of)| *of == site);
        own.map(|(url, _)| url).find(is_recent)
    }

    /// The size of everything but the points' entries.
    pub fn stored_bytes(&self) -> u64 {
        self.sizes.values().sum::<u64>() + self.packs.values().map(Packs::bytes).sum::<u64>()
    }

    pub(super) fn delete_pack(
        &mut self,
        files: &dyn Files,
        site: &str,
        prefix: &str,
        id: PackId,
    ) -> Result<(), Problem> {
        let Some(packs) = self.packs.get_mut(site).and_then(|it| it.0.get_mut(prefix)) else {
            return Ok(());
        };
        let mut own = packs.get(&id).into_iter().flat_map(|pack| pack.files());
        let deleted = own.try_for_each(|file| files.delete(&file.name));
        drop(own);
        // A pack that may have lost a file is not offered again before the next listing.
        packs.remove(&id);
        deleted
    }

    fn read_site(
        &mut self,
        files: &dyn Files,
        cluster: &str,
        site: &str,
    ) -> Result<Vec<Point>, Problem> {
        let own = SiteFolder::new(cluster, site);
        let is_valid = |entry: &Entry<Point>, name: &str| {
            let point = &entry.point;
            entry.format == FORMAT_VERSION
                && (&*point.cluster, &*point.site.id) == (cluster, site)
                && own.entry(&point.id) == name
                && point.artifacts.keys().all(|it| layout::is_digest(it))
                && point.data().all(|(claim, _)| is_uid(&claim.uid.0))
        };
        let entries = entries(files, &own.path(POINTS), &mut self.unreadable, is_valid)?;
        let with_path = |Entry { point, .. }: Entry<Point>| Point {
            entries: [own.entry(&point.id)].into(),
            ..point
        };
        Ok(entries.into_iter().map(with_path).collect())
    }

    /// Writes the entry, which makes the point exist.
    pub(super) fn add(&mut self, files: &dyn Files, mut point: Point) -> Result<(), Problem> {
        let name = SiteFolder::new(&point.cluster, &point.site.id).entry(&point.id);
        let entry = Entry {
            format: FORMAT_VERSION,
            point: &point,
        };
        write_json(files, &name, &entry)?;
        point.entries.insert(name);
        self.edit(|points| points.push(point));
        Ok(())
    }

    pub(super) fn delete(&mut self, files: &dyn Files, name: &str) -> Result<(), Problem> {
        files.delete(name)?;
        self.sizes.remove(name);
        for contents in self.contents.values_mut() {
            contents.remove(name);
        }
        let needs_it = |point: &Point| point.entries.contains(name);
        if self.history.points().iter().any(needs_it) {
            self.edit(|points| points.retain(|point| !needs_it(point)));
        }
        Ok(())
    }

    fn edit(&mut self, change: impl FnOnce(&mut Vec<Point>)) {
        Arc::make_mut(&mut self.history).edit(change);
    }
}

fn sites_of(files: &dyn Files, cluster: &str) -> Result<Vec<String>, Problem> {
    let mut sites = files.list(&layout::sites(cluster))?;
    sites.retain(|site| layout::is_digest(site));
    Ok(sites)
}

/// The heartbeats of the sites of all clusters with this name.
pub fn heartbeats(files: &dyn Files, cluster: &str) -> Result<Heartbeats, Problem> {
    let mut beats = Heartbeats::new();
    for site in sites_of(files, cluster)? {
        let folder = SiteFolder::new(cluster, &site);
        if let Json::Read(beat) = read_json(files, &folder.0, HEARTBEAT)? {
            beats.insert(site, beat);
        }
    }
    Ok(beats)
}

/// This also keeps an entry from naming any other path, which anyone who can write to the location could choose.
fn keep_present(point: &mut Point, present: &BTreeMap<String, u64>) {
    point.archive.take_if(|path| !present.contains_key(path));
    point.artifacts.retain(|_, path| present.contains_key(path));
    for claim in &mut point.claims {
        let missing = claim.data.as_ref().and_then(|data| match &data.content {
            Content::Archive(path) => Some(path).filter(|it| !present.contains_key(*it)),
            Content::Tree(tree) => {
                let own = SiteFolder::new(&point.cluster, &data.site);
                let is_plain = layout::is_digest(&data.site) && layout::is_digest(&data.recipients);
                Some(&tree.prefix)
                    .filter(|it| !is_plain || **it != own.prefix(&claim.uid.0, &data.recipients))
            }
        });
        if let Some(path) = missing {
            claim.failure = Some(format!("{path} is missing at the location"));
            claim.data = None;
        }
    }
}

fn note_damage(point: &mut Point, packs: &BTreeMap<String, Packs>) {
    for data in point.claims.iter_mut().flat_map(|claim| &mut claim.data) {
        if let Content::Tree(tree) = &mut data.content {
            tree.is_damaged = !packs
                .get(&data.site)
                .is_some_and(|it| it.are_readable(tree));
        }
    }
}
