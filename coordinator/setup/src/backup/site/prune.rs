//! Deletes the points whose time is up, and the files that no point needs.

use crate::backup::catalog::Catalog;
use crate::backup::files::Files;
use crate::backup::layout::{ARTIFACTS, SiteFolder};
use quorate_planner::history::schedule::Facts;
use quorate_planner::history::{Data, History, Point, Site, retention};
use quorate_planner::model::Reading;
use quorate_proto::packs::{PackId, PackIds};
use quorate_proto::v1::Problem;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What becomes of the artifacts that no point has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Loose {
    /// The next point would have to upload them again.
    KeepArtifacts,
    Delete,
}

pub struct Pruning<'a> {
    pub site: &'a Site,
    pub folder: SiteFolder,
    pub facts: &'a Facts,
    /// The data that waits for its point.
    pub unlisted: Vec<&'a Data>,
    pub verdicts: &'a BTreeMap<String, PackIds>,
    pub now: Reading,
    pub loose: Loose,
}

/// The packs that some copies need, by their prefixes.
struct Needs<'a>(BTreeMap<&'a String, Vec<&'a PackIds>>);

impl<'a> Needs<'a> {
    fn of(history: &'a History, unlisted: &[&'a Data]) -> Self {
        let listed = history
            .points()
            .iter()
            .flat_map(Point::data)
            .map(|(_, data)| data);
        let mut needs = BTreeMap::<_, Vec<_>>::new();
        for tree in listed
            .chain(unlisted.iter().copied())
            .filter_map(Data::tree)
        {
            needs.entry(&tree.prefix).or_default().push(&tree.packs);
        }
        Needs(needs)
    }

    fn include(&self, prefix: &String, id: PackId) -> bool {
        self.0
            .get(prefix)
            .is_some_and(|all| all.iter().any(|it| it.contains(id)))
    }
}

impl Pruning<'_> {
    pub fn run(&self, files: &dyn Files, catalog: &mut Catalog) -> Result<(), Problem> {
        let before = Arc::clone(&catalog.history);
        for file in self.doomed_files(catalog) {
            catalog.delete(files, &file)?;
        }
        for (writer, prefix, id) in self.doomed_packs(catalog, &before) {
            catalog.delete_pack(files, &writer, &prefix, id)?;
        }
        Ok(())
    }

    fn is_sure(&self, catalog: &Catalog, writer: &str) -> bool {
        catalog
            .doubt(writer, self.facts.keep_ms, self.now)
            .is_none()
    }

    fn tidies(&self, catalog: &Catalog, history: &History, writer: &str) -> bool {
        self.is_sure(catalog, writer)
            && retention::tidies(history, self.site, writer, self.facts.keep_ms, self.now)
    }

    fn doomed_files(&self, catalog: &Catalog) -> Vec<String> {
        let history = &catalog.history;
        let listed = history.points().iter().flat_map(Point::files);
        let used = BTreeSet::from_iter(listed.map(|(file, _)| file));
        let tidied = catalog
            .contents
            .iter()
            .filter(|(writer, _)| self.tidies(catalog, history, writer));
        let unused = tidied.flat_map(|(_, contents)| contents).filter(|file| {
            !used.contains(file) && (self.loose == Loose::Delete || !file.contains(ARTIFACTS))
        });
        let expired = retention::expired(history, self.site, self.facts, self.now);
        let mut doomed = Vec::from_iter(expired.into_iter().chain(unused).cloned());
        // A point that is listed has all of its files.
        doomed.sort_by_key(|file| !file.ends_with(".json"));
        doomed
    }

    /// Each with its site and its prefix. `before` still has the points that have just been deleted.
    fn doomed_packs(&self, catalog: &Catalog, before: &History) -> Vec<(String, String, PackId)> {
        let needed = Needs::of(&catalog.history, &self.unlisted);
        let was_needed = Needs::of(before, &[]);
        let current = self.current_prefixes();
        let mut doomed = Vec::new();
        for (writer, packs) in &catalog.packs {
            let is_own = *writer == self.site.id;
            let may_delete =
                (is_own || before.is_inherited(self.site, writer)) && self.is_sure(catalog, writer);
            let tidies = self.tidies(catalog, before, writer);
            // An interrupted backup continues with the packs that it has sent.
            let is_awaited = |prefix: &String, id| match self.verdicts.get(prefix) {
                Some(kept) => kept.contains(id),
                None => is_own && current.as_ref().is_none_or(|it| it.contains(prefix)),
            };
            for (prefix, id, _) in packs
                .all()
                .filter(|(prefix, id, _)| !needed.include(prefix, *id))
            {
                let is_doomed = match was_needed.include(prefix, id) {
                    true => may_delete,
                    false => tidies && !is_awaited(prefix, id),
                };
                doomed.extend(is_doomed.then(|| (writer.clone(), prefix.clone(), id)));
            }
        }
        doomed
    }

    /// Those of the claims that get backups. `None` if the claims are unknown.
    fn current_prefixes(&self) -> Option<BTreeSet<String>> {
        let claims = self.facts.coverage.as_ref()?.claims();
        let covered = claims.filter(|(_, why)| {
            self.facts.data_every_ms.is_some() && why.is_none_or(|it| it.may_pass())
        });
        Some(
            covered
                .map(|(claim, _)| self.folder.prefix(&claim.uid.0, &self.facts.recipients))
                .collect(),
        )
    }
}
