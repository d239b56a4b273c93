//! Detects new orders by reading the agents' journals from their disks, without involving quorate.

use crate::lab::Host;
use quorate_agent::paths::Paths;
use quorate_agent::state::journal;
use std::collections::BTreeSet;
use std::time::SystemTime;

pub struct Journals(Vec<Journal>);

struct Journal {
    host: Host,
    changed: Option<SystemTime>,
    seen: BTreeSet<String>,
}

impl Journals {
    pub fn from_now(hosts: &[Host]) -> Self {
        let of = |host: &Host| Journal {
            host: host.clone(),
            changed: None,
            seen: BTreeSet::new(),
        };
        let mut journals = Journals(hosts.iter().map(of).collect());
        journals.new_orders();
        journals
    }

    /// The host and kind of each order that arrived since the last call.
    pub fn new_orders(&mut self) -> Vec<(Host, &'static str)> {
        self.0.iter_mut().flat_map(Journal::new_orders).collect()
    }
}

impl Journal {
    fn new_orders(&mut self) -> Vec<(Host, &'static str)> {
        let paths = Paths::under(self.host.disk());
        let changed = paths.journal().metadata().and_then(|it| it.modified()).ok();
        if std::mem::replace(&mut self.changed, changed) == changed {
            return Vec::new();
        }
        let files = paths.journal().read_dir().into_iter().flatten().flatten();
        let names = files.filter_map(|file| file.file_name().into_string().ok());
        let new = names.filter(|name| self.seen.insert(name.clone()));
        let orders =
            new.filter_map(|name| journal::read(&paths, name.strip_suffix(".json")?).ok()?);
        let kinds = orders.filter_map(|entry| Some(entry.order.action?.kind()));
        kinds.map(|kind| (self.host.clone(), kind)).collect()
    }
}
