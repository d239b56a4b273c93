//! The groups of an inventory, with their hosts in the order of the file.

use super::draft::Draft;
use crate::file::Role;
use serde::Deserialize;
use serde::de::{Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// A group, and a host or a range of hosts that it lists.
pub type Mention = (String, String);

#[derive(Default)]
pub struct Groups {
    pub mentions: Vec<Mention>,
    pub children: BTreeMap<String, Vec<String>>,
}

impl Groups {
    /// Gives the nodes their roles, and puts them in the order of the file.
    pub fn assign(&self, draft: &mut Draft, roles: &[(&str, Role)]) {
        draft.arrange(&Vec::from_iter(self.mentions.iter().map(|it| &it.1)));
        for (group, role) in roles {
            let members = self.members(group);
            for name in &members {
                draft.add_role(name, *role);
            }
            // The first control plane is the default endpoint.
            if *role == Role::ControlPlane {
                draft.arrange(&members);
            }
        }
    }

    /// The hosts of a group and of all groups below it.
    fn members(&self, group: &str) -> Vec<&String> {
        let mut pending = vec![group];
        let mut seen = BTreeSet::new();
        while let Some(name) = pending.pop() {
            let children = self.children.get(name).filter(|_| !seen.contains(name));
            pending.extend(children.into_iter().flatten().map(String::as_str));
            seen.insert(name);
        }
        let mentions = self.mentions.iter();
        let own = mentions.filter(|(group, _)| seen.contains(group.as_str()));
        own.map(|(_, host)| host).collect()
    }
}

/// The keys of each map named `hosts`, with the key above it. A JSON value would sort them.
pub fn mentions(yaml: &str) -> Result<Vec<Mention>, serde_saphyr::Error> {
    let mut found = Vec::new();
    for document in quorate_proto::yaml::from_multiple::<Tree>(yaml)? {
        document.collect("", &mut found);
    }
    Ok(found)
}

/// The entries of a map. Any other value has none.
#[derive(Default)]
struct Tree(Vec<(String, Tree)>);

impl Tree {
    fn collect(&self, group: &str, found: &mut Vec<Mention>) {
        for (key, below) in &self.0 {
            match key.as_str() {
                "hosts" => found.extend(below.0.iter().map(|it| (group.to_owned(), it.0.clone()))),
                "vars" => {}
                _ => below.collect(key, found),
            }
        }
    }
}

impl<'de> Deserialize<'de> for Tree {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        input.deserialize_any(Tree::default())
    }
}

macro_rules! ignore {
    ($($method:ident($($value:ty)?)),*) => {
        $(fn $method<E: Error>(self $(, _: $value)?) -> Result<Tree, E> {
            Ok(self)
        })*
    };
}

impl<'de> Visitor<'de> for Tree {
    type Value = Tree;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_map<M: MapAccess<'de>>(mut self, mut map: M) -> Result<Tree, M::Error> {
        while let Some(entry) = map.next_entry()? {
            self.0.push(entry);
        }
        Ok(self)
    }

    fn visit_seq<S: SeqAccess<'de>>(self, items: S) -> Result<Tree, S::Error> {
        IgnoredAny.visit_seq(items).map(|_| self)
    }

    ignore! { visit_none(), visit_unit(), visit_bool(bool), visit_i64(i64), visit_u64(u64), visit_f64(f64), visit_str(&str) }
}
