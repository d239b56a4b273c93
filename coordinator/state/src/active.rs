//! The operation in progress, as the cluster record holds it.

#[cfg(test)]
mod tests;

use std::mem::discriminant;

use quorate_planner::model::{
    ActiveOperation, Adoption, Drill, EndpointRotation, KeyRotation, NodeMaintenance,
    OrphanRemoval, Recovery, Removal, Renewal, Repair, Shutdown, VolumeCopy, VolumeSwitch,
};
use serde::{Deserialize, Serialize};

/// The operation in progress, followed by the one that it has suspended, if any.
///
/// Only `cluster forget` suspends an operation, because it is admitted at any time. A suspended operation does not advance. It stays in
/// the record because a backup can be restored before the cluster is gone, and a rotation then continues.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct ActiveOperations(Vec<ActiveOperation>);

impl ActiveOperations {
    pub fn current(&self) -> Option<&ActiveOperation> {
        self.0.first()
    }

    pub fn suspended_endpoint_rotation(&self) -> Option<&EndpointRotation> {
        let is_current = matches!(self.current(), Some(ActiveOperation::EndpointRotation(_)));
        self.endpoint_rotation().filter(|_| !is_current)
    }

    /// Updates the operation of the same variant, or else replaces whatever is in progress.
    pub fn set(&mut self, operation: ActiveOperation) {
        let same = |it: &&mut ActiveOperation| discriminant(&**it) == discriminant(&operation);
        match self.0.iter_mut().find(same) {
            Some(known) => *known = operation,
            None => self.0 = vec![operation],
        }
    }

    /// Makes `operation` the current one and suspends the others.
    pub fn suspend_for(&mut self, operation: ActiveOperation) {
        self.0.insert(0, operation);
    }

    pub fn retain(&mut self, keep: impl FnMut(&ActiveOperation) -> bool) {
        self.0.retain(keep);
    }

    pub fn clear(&mut self) {
        self.0.clear();
    }

    /// Applies `update` to each operation. Returns `None` if that changes nothing.
    pub fn updated(
        &self,
        update: impl Fn(&ActiveOperation) -> Option<ActiveOperation>,
    ) -> Option<Self> {
        let all = self
            .0
            .iter()
            .map(|it| update(it).unwrap_or_else(|| it.clone()));
        Some(ActiveOperations(all.collect())).filter(|it| it != self)
    }
}

/// Generates the stored form, which has one nullable JSON field for each operation, and an accessor for each operation's state.
macro_rules! stored_operations {
    ($($key:literal => $name:ident: $variant:ident($state:ty),)*) => {
        #[derive(Default, Serialize, Deserialize)]
        struct Stored {
            $(#[serde(default, rename = $key)] $name: Option<$state>,)*
        }

        impl From<Stored> for ActiveOperations {
            fn from(stored: Stored) -> Self {
                let all = [$(stored.$name.map(ActiveOperation::$variant)),*];
                ActiveOperations(all.into_iter().flatten().collect())
            }
        }

        impl From<ActiveOperations> for Stored {
            fn from(operations: ActiveOperations) -> Self {
                let mut stored = Stored::default();
                for operation in operations.0 {
                    match operation {
                        $(ActiveOperation::$variant(state) => stored.$name = Some(state),)*
                    }
                }
                stored
            }
        }

        impl ActiveOperations {
            $(pub fn $name(&self) -> Option<&$state> {
                self.0.iter().find_map(|operation| match operation {
                    ActiveOperation::$variant(state) => Some(state),
                    _ => None,
                })
            })*
        }
    };
}

// If a stored record has several of these, the first one is the current operation.
stored_operations! {
    "recovery" => recovery: Recovery(Recovery),
    "shutdown" => shutdown: Shutdown(Shutdown),
    "drill" => drill: Drill(Drill),
    "rotation" => endpoint_rotation: EndpointRotation(EndpointRotation),
    "renewal" => renewal: Renewal(Renewal),
    "leaving" => removal: Removal(Removal),
    "adopting" => adoption: Adoption(Adoption),
    "stray" => orphan_removal: OrphanRemoval(OrphanRemoval),
    "maintenance" => maintenance: Maintenance(NodeMaintenance),
    "repair" => repair: Repair(Repair),
    "key_rotation" => key_rotation: KeyRotation(KeyRotation),
    "volume_copy" => volume_copy: VolumeCopy(VolumeCopy),
    "volume_switch" => volume_switch: VolumeSwitch(VolumeSwitch),
}
