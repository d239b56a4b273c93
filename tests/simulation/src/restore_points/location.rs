//! A location in memory, which fills, hangs, and notices who writes where. It also has the true time.

use super::{DAY, Policy};
use quorate_planner::history::Identity;
use quorate_proto::sync::lock;
use quorate_proto::v1::{Code, Problem};
use quorate_setup::backup::files::Files;
use quorate_setup::backup::storage::{Fill, Object};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Range};
use std::sync::Mutex;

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

struct File {
    content: Vec<u8>,
    modified_ms: u64,
}

pub struct Location {
    pub(super) policy: Policy,
    now_ms: Mutex<u64>,
    files: Mutex<BTreeMap<String, File>>,
    trouble: Mutex<Trouble>,
    /// The cluster of each site, and when the site last wrote.
    writers: Mutex<BTreeMap<String, (String, u64)>>,
    violations: Mutex<Vec<String>>,
}

impl Location {
    pub(super) fn new(policy: Policy) -> Self {
        Location {
            policy,
            now_ms: Mutex::new(START_MS),
            files: Mutex::default(),
            trouble: Mutex::default(),
            writers: Mutex::default(),
            violations: Mutex::default(),
        }
    }

    pub fn now(&self) -> u64 {
        *lock(&self.now_ms)
    }

    pub fn pass(&self, ms: u64) {
        *lock(&self.now_ms) += ms;
    }

    pub fn trouble(&self) -> Trouble {
        *lock(&self.trouble)
    }

    pub fn set(&self, trouble: Trouble) {
        *lock(&self.trouble) = trouble;
    }

    pub fn fill(&self, room: usize) {
        self.set(Trouble::Full(self.used() + room));
    }

    fn used(&self) -> usize {
        lock(&self.files).values().map(|it| it.content.len()).sum()
    }

    pub fn has(&self, name: &str) -> bool {
        lock(&self.files).contains_key(name)
    }

    /// The files at any depth, with their paths below the folder.
    pub fn below(&self, folder: &str) -> Vec<Object> {
        let files = lock(&self.files);
        let later = files.range::<str, _>((Bound::Included(folder), Bound::Unbounded));
        Vec::from_iter(later.map_while(|(path, file)| {
            Some(Object {
                name: path.strip_prefix(folder)?.to_owned(),
                bytes: file.content.len() as u64,
                modified_ms: file.modified_ms.cast_signed(),
            })
        }))
    }

    fn content(&self, name: &str) -> Option<Vec<u8>> {
        lock(&self.files).get(name).map(|it| it.content.clone())
    }

    /// An archive here holds the true time of its content.
    pub fn time_in(&self, archive: &str) -> Option<u64> {
        let text = String::from_utf8(self.content(archive)?).ok()?;
        text.trim().parse().ok()
    }

    pub fn violated(&self, what: String) {
        lock(&self.violations).push(what);
    }

    pub fn violations(&self) -> Vec<String> {
        lock(&self.violations).clone()
    }

    /// A site may delete the files of an earlier site of its cluster that has been silent for `keepFor`.
    fn check_change(&self, by: &Identity, name: &str, is_deletion: bool) {
        let owner = name.split('/').nth(2).unwrap_or_default();
        let mut writers = lock(&self.writers);
        let is_inherited = writers.get(owner).is_some_and(|(cluster, last_ms)| {
            *cluster == by.cluster_id && last_ms + self.policy.keep_ms <= self.now()
        });
        if by.is_rehearsal || (owner != by.site && !(is_deletion && is_inherited)) {
            self.violated(format!("site {} changes {name}", by.site));
        }
        if !is_deletion {
            writers.insert(by.site.clone(), (by.cluster_id.clone(), self.now()));
        }
    }
}

/// The number of changes at the location after which a coordinator is dead. With `None`, it lives on.
#[derive(Default)]
pub struct Life(Mutex<Option<u64>>);

impl Life {
    pub fn set(&self, changes: Option<u64>) {
        *lock(&self.0) = changes;
    }

    pub fn is_over(&self) -> bool {
        *lock(&self.0) == Some(0)
    }

    fn spend(&self) {
        if let Some(left) = lock(&self.0).as_mut() {
            *left -= 1;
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
    Site(&'a Identity, &'a Life),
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

    pub fn of_site(location: &'a Location, by: &'a Identity, life: &'a Life) -> Self {
        let user = Some(User::Site(by, life));
        Access { location, user }
    }

    fn reach(&self) -> Result<(), Problem> {
        let is_dead = matches!(self.user, Some(User::Site(_, life)) if life.is_over());
        match is_dead || (self.user.is_some() && self.location.trouble() == Trouble::Silent) {
            true => Err(Problem::new(Code::BackupLocation, "it does not answer")),
            false => Ok(()),
        }
    }

    fn change(&self, name: &str, is_deletion: bool) {
        match self.user {
            Some(User::Site(by, life)) => {
                self.location.check_change(by, name, is_deletion);
                life.spend();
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
        let below = self.location.below(folder);
        let names = BTreeSet::from_iter(below.iter().filter_map(|it| it.name.split('/').next()));
        Ok(names.into_iter().map(str::to_owned).collect())
    }

    fn objects(&self, folder: &str) -> Result<Vec<Object>, Problem> {
        self.reach()?;
        let mut objects = self.location.below(folder);
        objects.retain(|it| !it.name.contains('/'));
        Ok(objects)
    }

    fn read_range(&self, name: &str, range: Range<u64>) -> Result<Option<Vec<u8>>, Problem> {
        self.reach()?;
        Ok(self.location.content(name).map(|mut content| {
            content.truncate(range.end as usize);
            content.split_off(content.len().min(range.start as usize))
        }))
    }

    fn read_small(&self, name: &str) -> Result<Vec<u8>, Problem> {
        self.reach()?;
        let content = self.location.content(name);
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
        let file = File {
            content,
            modified_ms: location.now(),
        };
        lock(&location.files).insert(name.to_owned(), file);
        Ok(())
    }

    fn delete(&self, name: &str) -> Result<(), Problem> {
        self.reach()?;
        self.change(name, true);
        lock(&self.location.files).remove(name);
        Ok(())
    }
}
