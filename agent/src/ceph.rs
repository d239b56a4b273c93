//! Ceph, as Rook's toolbox shows it.

pub mod chores;
pub mod ledger;
pub mod state;
#[cfg(test)]
pub mod testing;
pub mod toolbox;
pub mod view;
