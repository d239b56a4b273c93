//! An update from the previous installer, as the checks read it.

use super::installation::{Addon, Installation, Object};

/// What two renderings of the previous charts do not agree on changes with each revision anyway, and says nothing about the update.
pub struct Update<'a> {
    pub previous: &'a Installation,
    pub previous_again: &'a Installation,
    pub next: &'a Installation,
}

/// An object of the previous installer.
pub struct Change<'a> {
    /// The next version of its add-on.
    pub addon: &'a Addon,
    pub old: &'a Object,
    pub old_again: &'a Object,
    pub new: Option<&'a Object>,
}

impl<'a> Update<'a> {
    /// The changes to the objects of the add-ons that stay in their namespaces. An object that only one of the previous version's
    /// two renderings has is left out.
    pub fn changes(&self) -> Vec<Change<'a>> {
        let mut changes = Vec::new();
        for (previous, again) in self.previous.0.iter().zip(&self.previous_again.0) {
            let next = self.next.addon(&previous.manifest.name);
            let Some(addon) = next.filter(|next| namespace(next) == namespace(previous)) else {
                continue;
            };
            changes.extend(previous.objects.iter().filter_map(|old| {
                Some(Change {
                    addon,
                    old,
                    old_again: again.counterpart(old)?,
                    new: addon.counterpart(old),
                })
            }));
        }
        changes
    }
}

/// A manifest has none.
pub fn namespace(addon: &Addon) -> Option<&str> {
    addon
        .manifest
        .chart
        .as_ref()
        .map(|chart| chart.namespace.as_str())
}
