//! Writes the encrypted files of a restore point below the directory of its site, and counts their bytes.

use super::files::Files;
use super::layout::SiteFolder;
use super::packs::Packs;
use super::shelf::{Shelf, Verdicts};
use super::storage::Fill;
use quorate_planner::history::Point;
use quorate_planner::model::ClaimUid;
use quorate_proto::v1::Problem;
use std::collections::BTreeSet;
use std::io::{self, Write};

pub struct Upload<'a> {
    pub(super) files: &'a dyn Files,
    pub(super) folder: SiteFolder,
    /// A digest of the public keys.
    pub(super) recipients: &'a str,
    /// The paths of the files that the site has there.
    pub(super) present: Option<&'a BTreeSet<String>>,
    pub(super) packs: Option<&'a Packs>,
    /// The site's points, oldest first.
    pub(super) points: &'a [Point],
    pub(super) verdicts: &'a Verdicts,
    pub(super) count: &'a dyn Fn(u64),
}

impl<'a> Upload<'a> {
    pub fn shelf(&self, claim: &ClaimUid) -> Shelf<'a> {
        let prefix = self.folder.prefix(&claim.0, self.recipients);
        let trees = (self.points.iter().rev())
            .filter_map(|point| point.claim(claim)?.data.as_ref()?.tree());
        Shelf {
            files: self.files,
            present: self.packs.and_then(|it| it.0.get(&prefix)),
            trees: trees.filter(|tree| tree.prefix == prefix).collect(),
            verdicts: self.verdicts,
            added: Default::default(),
            prefix,
        }
    }
}

/// Each of these methods returns the path of its file.
impl Upload<'_> {
    pub fn archive(&self, id: &str, fill: Fill<'_>) -> Result<String, Problem> {
        self.write(self.folder.archive(id), fill)
    }

    pub fn artifact(&self, sha256: &str, fill: Fill<'_>) -> Result<String, Problem> {
        let present = self.present_artifact(sha256);
        present.map_or_else(
            || self.write(self.folder.artifact(sha256, self.recipients), fill),
            Ok,
        )
    }

    pub fn present_artifact(&self, sha256: &str) -> Option<String> {
        let name = self.folder.artifact(sha256, self.recipients);
        self.present?.get(&name).cloned()
    }

    fn write(&self, name: String, fill: Fill<'_>) -> Result<String, Problem> {
        let count = self.count;
        let written = (self.files).write(&name, &mut |to| fill(&mut Counted { to, count }));
        written.map(|()| name)
    }
}

struct Counted<'a> {
    to: &'a mut dyn Write,
    count: &'a dyn Fn(u64),
}

impl Write for Counted<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.to.write(bytes)?;
        (self.count)(written as u64);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}
