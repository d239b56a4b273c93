//! Reads the restore points at a location. A point has only what is really there: a file that is missing is not offered.

use super::earlier;
use super::files::{Files, Json, entries, read_json, write_json};
use super::layout::{self, ARTIFACTS, HEARTBEAT, POINTS, SiteFolder, VOLUMES};
use quorate_planner::history::{Heartbeats, History, Point};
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
    /// The sites with an unreadable entry, which may need any of their files.
    pub(super) unsure: BTreeSet<String>,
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
            (self.unsure).extend((self.unreadable.len() > unreadable).then(|| site.clone()));
        }
        let mut present = contents(files, &format!("{cluster}/"), "")?;
        for site in sites {
            let own = contents(files, &SiteFolder::new(cluster, &site).0, POINTS)?;
            present.extend(own.iter().cloned());
            self.contents.insert(site, own);
        }
        for point in &mut points {
            keep_present(point, &present);
        }
        Ok(points)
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

/// The paths of the encrypted files below a directory, whose points have their archives in `archives`.
fn contents(files: &dyn Files, root: &str, archives: &str) -> Result<BTreeSet<String>, Problem> {
    let mut paths = BTreeSet::new();
    for below in [archives, VOLUMES, ARTIFACTS] {
        let folder = format!("{root}{below}");
        let names = files.list(&folder)?.into_iter();
        let own = names.filter(|name| layout::is_content(name));
        paths.extend(own.map(|name| format!("{folder}{name}")));
    }
    Ok(paths)
}

/// This also keeps an entry from naming any other path, which anyone who can write to the location could choose.
fn keep_present(point: &mut Point, present: &BTreeSet<String>) {
    point.archive.take_if(|path| !present.contains(path));
    point.artifacts.retain(|_, path| present.contains(path));
    for claim in &mut point.claims {
        if let Some(data) = claim.data.take_if(|data| !present.contains(&data.archive)) {
            claim.failure = Some(format!("{} is missing at the location", data.archive));
        }
    }
}
