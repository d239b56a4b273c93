//! The groups of an inventory, with their hosts in the order of the file.

use super::draft::Draft;
use super::source;
use crate::spec::file::Role;
use serde::Deserialize;
use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::Value;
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
        let (mut pending, mut seen) = (vec![group], BTreeSet::new());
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

/// The keys of each map named `hosts`, with the key above it. A [`Value`] would sort them.
pub fn mentions(yaml: &str) -> Result<Vec<Mention>, serde_saphyr::Error> {
    let mut found = Vec::new();
    for document in serde_saphyr::from_multiple::<Tree>(yaml)? {
        document.collect("", &mut found);
    }
    Ok(found)
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Tree {
    #[serde(deserialize_with = "entries")]
    Map(Vec<(String, Tree)>),
    Other(IgnoredAny),
}

impl Tree {
    fn entries(&self) -> &[(String, Tree)] {
        match self {
            Tree::Map(entries) => entries,
            Tree::Other(_) => &[],
        }
    }

    fn collect(&self, group: &str, found: &mut Vec<Mention>) {
        for (key, below) in self.entries() {
            let hosts = below.entries().iter();
            match key.as_str() {
                "hosts" => found.extend(hosts.map(|it| (group.to_owned(), it.0.clone()))),
                "vars" => {}
                _ => below.collect(key, found),
            }
        }
    }
}

fn entries<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<(String, Tree)>, D::Error> {
    struct InOrder;
    impl<'de> Visitor<'de> for InOrder {
        type Value = Vec<(String, Tree)>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a map")
        }

        fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<Self::Value, M::Error> {
            let mut entries = Vec::new();
            while let Some((key, value)) = map.next_entry::<Value, Tree>()? {
                entries.push((source::scalar(&key).unwrap_or_default(), value));
            }
            Ok(entries)
        }
    }
    input.deserialize_map(InOrder)
}
