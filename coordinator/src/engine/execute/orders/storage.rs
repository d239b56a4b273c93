//! Builds the order that asks the storage system whether it can do without a node.

use crate::spec::storage::{Check, Storage};
use quorate_proto::v1::check_storage::By;
use quorate_proto::v1::{CheckStorage, StorageCommand};

pub fn action(storage: &Storage, node: &str) -> CheckStorage {
    CheckStorage {
        node: node.to_owned(),
        within_seconds: storage.seconds,
        by: Some(match &storage.check {
            Check::Command(words) => By::Command(StorageCommand {
                words: words.clone(),
            }),
            Check::RookCeph(namespace) => By::RookNamespace(namespace.clone()),
        }),
    }
}
