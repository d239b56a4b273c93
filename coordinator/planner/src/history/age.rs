//! How old the data is that a restore would bring.

use super::{Data, Point};
use crate::model::{Claim, ClaimPhase, Reading, Time, VolumeSource};

/// A site with its clock. It can correct its own readings for the jumps that it has seen, but not those of other sites.
#[derive(Clone, Copy, Debug)]
pub struct Observer<'a> {
    pub site: &'a str,
    pub now: Reading,
}

impl Observer<'_> {
    /// Someone who only reads the location, and takes each time as it was written.
    pub const OUTSIDER: Observer<'static> = Observer {
        site: "",
        now: Reading {
            wall: Time(u64::MAX),
            ..Reading::ZERO
        },
    };

    /// A time in the future says nothing about the age, and is `None`.
    fn time(&self, site: &str, reading: Reading) -> Option<Time> {
        let time = match site == self.site {
            true => self.now.time_of(reading),
            false => reading.wall,
        };
        (time <= self.now.wall).then_some(time)
    }

    pub fn time_of_point(&self, point: &Point) -> Option<Time> {
        self.time(&point.site.id, point.written)
    }

    pub fn time_of_snapshot(&self, point: &Point) -> Option<Time> {
        self.time(&point.site.id, point.taken)
    }

    pub fn time_of_data(&self, data: &Data) -> Option<Time> {
        self.time(&data.site, data.taken)
    }

    /// The time of the oldest data that a restore of the point brings. `None` if a claim would get none, or if a time is unknown.
    pub fn oldest(&self, point: &Point) -> Option<Time> {
        let mut claims = point.claims.iter();
        if claims.any(|claim| claim.is_incomplete() && claim.data.is_none()) {
            return None;
        }
        let of_data = point.data().map(|(_, data)| self.time_of_data(data));
        of_data.chain([self.time_of_snapshot(point)]).min()?
    }
}

/// Whether the cluster has data on a node's disk of which the point knows nothing.
pub fn lacks_a_claim(point: &Point, claims: &[Claim]) -> bool {
    let has_data = |claim: &&Claim| {
        claim.phase == ClaimPhase::Bound && claim.source != VolumeSource::Elsewhere
    };
    let mut claims = claims.iter().filter(has_data);
    claims.any(|claim| point.claim(&claim.uid).is_none())
}
