//! Builds the order for the storage check, which asks whether a node may be taken down.

use quorate_planner::model::StoragePurpose;
use quorate_proto::v1::check_storage::By;
use quorate_proto::v1::{self, CheckStorage, StorageCommand};
use quorate_spec::storage::{Check, Storage};

pub fn action(storage: &Storage, node: &str, purpose: StoragePurpose) -> CheckStorage {
    CheckStorage {
        purpose: on_wire(purpose).into(),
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

fn on_wire(purpose: StoragePurpose) -> v1::StoragePurpose {
    match purpose {
        StoragePurpose::Ask => v1::StoragePurpose::Unspecified,
        StoragePurpose::Stop => v1::StoragePurpose::Stop,
        StoragePurpose::Evacuate => v1::StoragePurpose::Evacuate,
        StoragePurpose::Remove => v1::StoragePurpose::Remove,
    }
}

pub fn purpose_of(order: &CheckStorage) -> StoragePurpose {
    match order.purpose() {
        v1::StoragePurpose::Unspecified => StoragePurpose::Ask,
        v1::StoragePurpose::Stop => StoragePurpose::Stop,
        v1::StoragePurpose::Evacuate => StoragePurpose::Evacuate,
        v1::StoragePurpose::Remove => StoragePurpose::Remove,
    }
}
