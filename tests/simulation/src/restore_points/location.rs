//! A location in memory, which fills, hangs, and notices who writes where. It also has the true time.

use super::{DAY, KEEP_MS};
use quorate_planner::history::Identity;
use quorate_proto::v1::{Code, Problem};
use quorate_setup::backup::files::Files;
use quorate_setup::backup::storage::Fill;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

/// The clocks can be set back far from here.
const START_MS: u64 = 20_000 * DAY;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Trouble {
    #[default]
    None,
    /// It holds so many bytes.
    Full(usize),
    Silent,
}

#[derive(Default)]
pub struct Location {
    elapsed_ms: Cell<u64>,
    files: RefCell<BTreeMap<String, Vec<u8>>>,
    trouble: Cell<Trouble>,
    /// The cluster of each site, and when the site last wrote.
    writers: RefCell<BTreeMap<String, (String, u64)>>,
    violations: RefCell<Vec<String>>,
}

impl Location {
    pub fn now(&self) -> u64 {
        START_MS + self.elapsed_ms.get()
    }

    pub fn pass(&self, ms: u64) {
        self.elapsed_ms.update(|it| it + ms);
    }

    pub fn trouble(&self) -> Trouble {
        self.trouble.get()
    }

    pub fn set(&self, trouble: Trouble) {
        self.trouble.set(trouble);
    }

    pub fn fill(&self, room: usize) {
        self.set(Trouble::Full(self.used() + room));
    }

    fn used(&self) -> usize {
        self.files.borrow().values().map(Vec::len).sum()
    }

    pub fn has(&self, name: &str) -> bool {
        self.files.borrow().contains_key(name)
    }

    pub fn names(&self) -> Vec<String> {
        self.files.borrow().keys().cloned().collect()
    }

    /// An archive here holds the true time of its content.
    pub fn time_in(&self, archive: &str) -> Option<u64> {
        let files = self.files.borrow();
        str::from_utf8(files.get(archive)?)
            .ok()?
            .trim()
            .parse()
            .ok()
    }

    pub fn violated(&self, what: String) {
        self.violations.borrow_mut().push(what);
    }

    pub fn violations(&self) -> Vec<String> {
        self.violations.borrow().clone()
    }

    /// A site may delete the files of an earlier site of its cluster that has been silent for `keepFor`.
    fn check_change(&self, by: &Identity, name: &str, is_deletion: bool) {
        let owner = name.split('/').nth(2).unwrap_or_default();
        let mut writers = self.writers.borrow_mut();
        let is_inherited = writers.get(owner).is_some_and(|(cluster, last_ms)| {
            *cluster == by.cluster_id && last_ms + KEEP_MS <= self.now()
        });
        if by.is_rehearsal || (owner != by.site && !(is_deletion && is_inherited)) {
            self.violated(format!("site {} changes {name}", by.site));
        }
        if !is_deletion {
            writers.insert(by.site.clone(), (by.cluster_id.clone(), self.now()));
        }
    }
}

/// The location as one program sees it.
pub struct Access<'a> {
    location: &'a Location,
    /// `None` is the checks, for which it never fails.
    user: Option<User<'a>>,
}

#[derive(Clone, Copy)]
enum User<'a> {
    Reader,
    /// With the number of changes after which its coordinator is dead.
    Site(&'a Identity, &'a Cell<Option<u64>>),
}

impl<'a> Access<'a> {
    pub fn of_checks(location: &'a Location) -> Self {
        let user = None;
        Access { location, user }
    }

    pub fn reader(location: &'a Location) -> Self {
        let user = Some(User::Reader);
        Access { location, user }
    }

    pub fn of_site(location: &'a Location, by: &'a Identity, life: &'a Cell<Option<u64>>) -> Self {
        let user = Some(User::Site(by, life));
        Access { location, user }
    }

    fn reach(&self) -> Result<(), Problem> {
        let is_dead = matches!(self.user, Some(User::Site(_, life)) if life.get() == Some(0));
        match is_dead || (self.user.is_some() && self.location.trouble() == Trouble::Silent) {
            true => Err(Problem::new(Code::BackupLocation, "it does not answer")),
            false => Ok(()),
        }
    }

    fn change(&self, name: &str, is_deletion: bool) {
        match self.user {
            Some(User::Site(by, life)) => {
                self.location.check_change(by, name, is_deletion);
                life.update(|changes| changes.map(|left| left - 1));
            }
            Some(User::Reader) | None => self.location.violated(format!("a reader changes {name}")),
        }
    }
}

impl Files for Access<'_> {
    fn url(&self, name: &str) -> String {
        name.to_owned()
    }

    fn list(&self, folder: &str) -> Result<Vec<String>, Problem> {
        self.reach()?;
        let files = self.location.files.borrow();
        let below = files.keys().filter_map(|name| name.strip_prefix(folder));
        let names = BTreeSet::from_iter(below.filter_map(|rest| rest.split('/').next()));
        Ok(names.into_iter().map(str::to_owned).collect())
    }

    fn read_small(&self, name: &str) -> Result<Vec<u8>, Problem> {
        self.reach()?;
        let content = self.location.files.borrow().get(name).cloned();
        content.ok_or_else(|| Problem::new(Code::BackupLocation, "there is no such file"))
    }

    fn write(&self, name: &str, fill: Fill<'_>) -> Result<(), Problem> {
        self.reach()?;
        let mut content = Vec::new();
        fill(&mut content).map_err(Problem::internal)?;
        let location = self.location;
        if let Trouble::Full(bytes) = location.trouble()
            && !location.has(name)
            && location.used() + content.len() > bytes
        {
            return Err(Problem::new(Code::BackupLocationFull, "it is full"));
        }
        self.change(name, false);
        location.files.borrow_mut().insert(name.to_owned(), content);
        Ok(())
    }

    fn delete(&self, name: &str) -> Result<(), Problem> {
        self.reach()?;
        self.change(name, true);
        self.location.files.borrow_mut().remove(name);
        Ok(())
    }
}
