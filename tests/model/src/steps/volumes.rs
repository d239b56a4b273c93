//! The steps of the orders on claims and directories.

use super::Condition::ClaimIsUnused;
use super::Step::{self, Apply, Await, Work};
use crate::effects::Effect::{Claims, Disk, EndPods};
use crate::volumes::ClaimEffect::{self, *};
use crate::volumes::DiskEffect::{self, *};
use quorate_proto::v1::{
    ChangeClaims, ChangeDirectories, Claim, CopyVolumes, LocalClass, ReceiveVolume,
};

/// One synced write for each item.
fn on_disk<'a, T: 'a>(
    items: impl IntoIterator<Item = &'a T>,
    effect: fn(&'a T) -> DiskEffect<'a>,
) -> Vec<Step<'a>> {
    let steps = |item| [Work(1, 50), Apply(Disk(effect(item)))];
    items.into_iter().flat_map(steps).collect()
}

/// One call of the API for each item.
fn in_api<'a>(
    items: impl IntoIterator<Item = &'a Claim>,
    effect: fn(&'a Claim) -> ClaimEffect<'a>,
) -> Vec<Step<'a>> {
    let steps = |item| [Work(5, 200), Apply(Claims(effect(item)))];
    items.into_iter().flat_map(steps).collect()
}

pub fn change_directories(order: &ChangeDirectories) -> Vec<Step<'_>> {
    steps![
        on_disk(&order.make, Begin),
        on_disk(&order.make, Publish),
        on_disk(&order.mark, Mark),
        on_disk(&order.delete, |path| BeginDeletion(path)),
        on_disk(&order.delete, |path| EndDeletion(path)),
        Disk(ReportProblem),
    ]
}

pub fn change_claims(order: &ChangeClaims) -> Vec<Step<'_>> {
    let class = order.local_class();
    let (unmoved, moved): (Vec<_>, Vec<_>) =
        order.release.iter().partition(|it| it.path.is_empty());
    steps![
        super::when(class != LocalClass::Absent, steps![Claims(SetClass(class))]),
        in_api(&order.provision, Provision),
        in_api(&order.reschedule, Reschedule),
        in_api(&order.forget, Forget),
        in_api(unmoved, Release),
        finish_holds(moved.clone()),
        in_api(moved, Release),
        in_api(&order.hold, BeginHold),
        finish_holds(order.hold.iter().collect()),
    ]
}

fn finish_holds(items: Vec<&Claim>) -> Vec<Step<'_>> {
    let mut steps = steps![
        in_api(items.clone(), RemoveVolume),
        in_api(items.clone(), DeletePods),
    ];
    for item in items {
        steps.extend(steps![
            Work(10, 1_000),
            EndPods,
            Await(ClaimIsUnused(item)),
            Claims(MarkStopped(item)),
        ]);
    }
    steps
}

pub fn copy(order: &CopyVolumes) -> Vec<Step<'_>> {
    let copies = || order.volumes.iter().flat_map(|it| &it.to);
    steps![
        Disk(DiscardSomeCopies(order)),
        on_disk(copies(), Begin),
        Disk(ReportProblem),
        Work(100, 3_000),
        Disk(DiskEffect::Copy(order)),
        on_disk(copies(), Publish),
    ]
}

pub fn receive(order: &ReceiveVolume) -> Vec<Step<'_>> {
    steps![
        on_disk(&order.directory, Begin),
        Disk(ReportProblem),
        Work(10, 200),
        Disk(BeginDownload(order)),
        Work(100, 5_000),
        Disk(EndDownload(order)),
        on_disk(&order.directory, Publish),
    ]
}
