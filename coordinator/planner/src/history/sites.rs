//! The sites that have written to a location, and which of them have taken the place of others.

use super::{Point, Predecessor, Site};
use crate::model::{Reading, Time};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A running site renews its heartbeat this often.
pub const HEARTBEAT_MS: u64 = 30_000;
/// A heartbeat of this age is from a site that is gone, unless a clock is wrong.
const SILENT_MS: u64 = 10 * 60_000;

/// It tells a restore that the site still runs. No data depends on it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Heartbeat {
    pub cluster_id: String,
    pub endpoint: String,
    pub at: Reading,
}

impl Heartbeat {
    pub fn is_recent(&self, now: Time) -> bool {
        now.since(self.at.wall) < SILENT_MS
    }
}

/// By the ID of the site.
pub type Heartbeats = BTreeMap<String, Heartbeat>;

/// A site of the cluster that has renewed its heartbeat between two looks. Unlike its age, that does not depend on any clock.
pub fn renewed<'a>(
    cluster_id: &str,
    earlier: &Heartbeats,
    later: &'a Heartbeats,
) -> Option<&'a Heartbeat> {
    let is_renewed = |(site, beat): &(&String, &Heartbeat)| {
        beat.cluster_id == cluster_id && earlier.get(*site) != Some(beat)
    };
    later.iter().find(is_renewed).map(|(_, beat)| beat)
}

/// Who a running cluster is at the location.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    pub cluster: String,
    pub cluster_id: String,
    pub site: String,
    /// The ID of the point from which the cluster was restored.
    pub origin: Option<String>,
    /// It writes and deletes nothing.
    pub is_rehearsal: bool,
}

/// What a location has.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct History {
    /// The points of a site follow each other, oldest first.
    points: Vec<Point>,
    pub heartbeats: Heartbeats,
}

impl History {
    pub fn new(points: Vec<Point>, heartbeats: Heartbeats) -> Self {
        let mut history = History { points, heartbeats };
        history.edit(|_| {});
        history
    }

    pub fn edit(&mut self, change: impl FnOnce(&mut Vec<Point>)) {
        change(&mut self.points);
        (self.points)
            .sort_by(|a, b| (&a.site.id, a.number, &a.id).cmp(&(&b.site.id, b.number, &b.id)));
    }

    pub fn points(&self) -> &[Point] {
        &self.points
    }

    /// The points of each site, oldest first. None is empty.
    pub fn sites(&self) -> impl DoubleEndedIterator<Item = &[Point]> {
        self.points.chunk_by(|a, b| a.site.id == b.site.id)
    }

    /// Oldest first.
    pub fn of_site(&self, site: &str) -> &[Point] {
        let mut sites = self.sites();
        sites.find(|it| it[0].site.id == site).unwrap_or_default()
    }

    pub fn find(&self, id: &str) -> Option<&Point> {
        self.points.iter().find(|it| it.id.eq_ignore_ascii_case(id))
    }

    /// The newest point of each site.
    fn newest_of_each(&self) -> impl Iterator<Item = &Point> {
        self.sites().filter_map(<[Point]>::last)
    }

    /// Whether `successor` has found the point's site at the location, and that site has written no point since.
    pub fn succeeds(&self, successor: &Site, site: &str) -> bool {
        let newest = self.of_site(site).last().map_or(0, |point| point.number);
        let found = successor.predecessors.get(site);
        found.is_some_and(|then| newest <= then.number)
    }

    /// The newest point of each site that no other has succeeded.
    pub fn heads(&self) -> impl Iterator<Item = &Point> {
        self.newest_of_each().filter(|point| {
            let mut others = self.newest_of_each();
            !others.any(|other| self.succeeds(&other.site, &point.site.id))
        })
    }

    /// The site's newest point. Until it has one, that is the newest of the cluster, unless several sites have written those.
    pub fn newest(&self, of: &Identity) -> Option<&Point> {
        let of_cluster = || {
            let heads = self.heads().filter(|it| it.cluster_id == of.cluster_id);
            let [head] = <[&Point; 1]>::try_from(Vec::from_iter(heads)).ok()?;
            Some(head)
        };
        self.of_site(&of.site).last().or_else(of_cluster)
    }

    /// The point that the running cluster continues. For a restored one, that may be older than its predecessor's newest.
    pub fn current(&self, of: &Identity) -> Option<&Point> {
        match (self.of_site(&of.site).last(), &of.origin) {
            (Some(own), _) => Some(own),
            (None, Some(origin)) => self.find(origin),
            (None, None) => self.newest(of),
        }
    }

    /// The other sites of the cluster, as they are now.
    pub fn predecessors(&self, of: &Identity) -> BTreeMap<String, Predecessor> {
        let is_earlier = |it: &&Point| it.cluster_id == of.cluster_id && it.site.id != of.site;
        let describe = |newest: &Point| {
            let found = Predecessor {
                number: newest.number,
                heartbeat: self.heartbeat_of(&newest.site.id),
            };
            (newest.site.id.clone(), found)
        };
        let earlier = self.newest_of_each().filter(is_earlier);
        earlier.map(describe).collect()
    }

    /// Whether the site has shown no sign of life since `successor` began.
    pub fn is_inherited(&self, successor: &Site, site: &str) -> bool {
        let found = successor.predecessors.get(site);
        self.succeeds(successor, site)
            && found.is_some_and(|then| then.heartbeat == self.heartbeat_of(site))
    }

    fn heartbeat_of(&self, site: &str) -> Option<Reading> {
        self.heartbeats.get(site).map(|beat| beat.at)
    }

    /// All points, site by site and newest first. The sites that no other has succeeded come first.
    pub fn newest_first(&self) -> Vec<&Point> {
        let heads = Vec::from_iter(self.heads().map(|point| &point.site.id));
        let mut sites = Vec::from_iter(self.sites());
        sites.sort_by_key(|points| {
            let first = &points[0];
            let newest = points.last().map(|it| it.written.wall);
            let order = (heads.contains(&&first.site.id), newest);
            (&first.cluster, std::cmp::Reverse(order))
        });
        let points = sites.into_iter().map(|points| points.iter().rev());
        points.flatten().collect()
    }
}
