//! Records the configuration files that orders have written, so that a later change by anyone else can be reported and undone.
//!
//! A file counts as quorate's with the content that it has after an order has changed it. The digests from before the order are stored
//! first, so an order that is killed and repeated records the same.

use super::install::{kubelet_unit, machine_proxy};
use crate::containerd::{self, access, config::is_generated};
use crate::context::Context;
use crate::etcd::standalone::{environment_file, unit};
use crate::haproxy::{self, Instance};
use crate::host::{files, kernel, service, swap};
use crate::keepalived;
use crate::kubernetes::local_api_server::is_in_cluster;
use crate::paths::Paths;
use crate::state::{markers, written_files};
use quorate_proto::v1::Problem;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

/// These are the same in every cluster, and so hold no password.
const KERNEL_SETTINGS: [&str; 2] = [kernel::MODULES_FILE, kernel::SYSCTL_FILE];

/// By path on the host.
type Versions = BTreeMap<String, Version>;

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Version {
    text: String,
    mode: u32,
}

/// Secret, because the files may hold passwords.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Record {
    files: Versions,
    /// The digests of the files before the order that is running, or that was killed.
    before: Option<BTreeMap<String, String>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Drift {
    Changed,
    Deleted,
}

/// Call this before an order that may write files.
pub fn begin(paths: &Paths) -> Result<(), Problem> {
    let is_free = is_free(paths);
    notice_lost_unit(paths)?;
    update(paths, |record| {
        let present = read_all(paths, record);
        if is_free {
            leave_edits_to_the_administrator(&mut record.files, &present);
        }
        let digests = present.iter().map(|(path, it)| (path.clone(), digest(it)));
        record.before.get_or_insert(digests.collect());
    })
}

fn is_free(paths: &Paths) -> bool {
    markers::load(paths).is_ok_and(|it| !is_in_cluster(paths, &it))
}

/// Call this before the checks of a join. On a node that is in a cluster, a repair restores the unit instead.
pub fn notice_lost_unit(paths: &Paths) -> Result<(), Problem> {
    match is_free(paths) {
        true => require_install_if_unit_is_lost(paths),
        false => Ok(()),
    }
}

/// Only an installation writes the kubelet's unit again, and it respects one that the administrator wrote.
fn require_install_if_unit_is_lost(paths: &Paths) -> Result<(), Problem> {
    let record: Record = files::read_valid_json(&record_file(paths))?.unwrap_or_default();
    let is_lost = |path: &str| record.files.contains_key(path) && read(paths, path).is_none();
    if kubelet_unit::UNIT_FILES.into_iter().any(is_lost) {
        markers::update(paths, |it| it.install.clear())?;
    }
    Ok(())
}

/// Between two clusters, the administrator may set the kubelet up in another way. Restoring the earlier files would then stop it.
fn leave_edits_to_the_administrator(recorded: &mut Versions, present: &Versions) {
    for path in kubelet_setup() {
        if recorded.get(path) != present.get(path) {
            recorded.remove(path);
        }
    }
}

/// Records what the order has written and removed, whether or not it has succeeded.
pub fn end(paths: &Paths) -> Result<(), Problem> {
    update(paths, |record| {
        let Some(before) = record.before.take() else {
            return;
        };
        let present = read_all(paths, record);
        let managed = written_files::load(paths).unwrap_or_default();
        let fixed = fixed_paths(paths);
        // A file that has left the cluster file is the administrator's again.
        let is_ours = |path: &String| fixed.contains(path) || managed.contains_key(path);
        let was_removed = |path: &String| before.contains_key(path) && !present.contains_key(path);
        // The files of a registry are listed only while they exist, so a deleted one stays recorded.
        record
            .files
            .retain(|path, _| !was_removed(path) && (is_ours(path) || access::manages(path)));
        let written = present
            .iter()
            .filter(|(path, it)| is_ours(path) && before.get(*path) != Some(&digest(it)));
        record
            .files
            .extend(written.map(|(path, it)| (path.clone(), it.clone())));
    })
}

/// Records a file that an order has written beside the queue, and so without [`begin`] and [`end`].
pub fn record(paths: &Paths, path: &str) -> Result<(), Problem> {
    update(paths, |record| {
        let present = read(paths, path).map(|version| (path.to_owned(), version));
        record.files.extend(present);
    })
}

/// The state of each recorded file. It is empty while an order may be changing them.
pub fn drift(paths: &Paths) -> Result<BTreeMap<String, Option<Drift>>, Problem> {
    update(paths, |record| {
        if record.before.is_some() {
            return BTreeMap::new();
        }
        let present = read_all(paths, record);
        // An earlier release kept no record, but containerd's file shows whether it is unchanged.
        if let Some(it) = present
            .get(containerd::CONFIG)
            .filter(|it| is_generated(it.text.as_bytes()))
        {
            record
                .files
                .entry(containerd::CONFIG.to_owned())
                .or_insert_with(|| it.clone());
        }
        let state = |(path, written): (&String, &Version)| {
            let drift = match present.get(path) {
                Some(it) => (it != written).then_some(Drift::Changed),
                None if paths.at(path).exists() => Some(Drift::Changed),
                None => Some(Drift::Deleted),
            };
            (path.clone(), drift)
        };
        record.files.iter().map(state).collect()
    })
}

/// The recorded files that are still as an order has written them.
pub fn unchanged(paths: &Paths) -> Result<BTreeSet<String>, Problem> {
    let mut recorded = update(paths, |record| record.files.clone())?;
    recorded.retain(|path, written| read(paths, path).as_ref() == Some(written));
    Ok(recorded.into_keys().collect())
}

/// Restores the recorded files that are `wanted`, and returns their paths, also those that need no change any more.
pub fn restore(context: &Context, wanted: impl Fn(&str) -> bool) -> Result<Vec<String>, Problem> {
    let mut recorded = update(&context.paths, |record| record.files.clone())?;
    recorded.retain(|path, _| wanted(path));
    for (path, written) in &recorded {
        if read(&context.paths, path).as_ref() != Some(written) {
            keep_copy(context, path)?;
            files::write_atomic(
                &context.paths.at(path),
                written.text.as_bytes(),
                written.mode,
            )?;
            context.say(format!("restored {path}"));
        }
    }
    Ok(recorded.into_keys().collect())
}

/// Keeps a copy of a file that a repair replaces or removes. Each different content gets its own copy.
pub fn keep_copy(context: &Context, path: &str) -> Result<(), Problem> {
    let Some(content) = files::read_optional(&context.paths.at(path))? else {
        return Ok(());
    };
    let digest = files::sha256(content.as_slice()).unwrap_or_default();
    let name = format!("{}.{digest:.8}", path.trim_start_matches('/'));
    let copy = copies(&context.paths).join(name);
    files::write_atomic(&copy, &content, 0o600)?;
    context.say(format!("kept {path} as {}", context.paths.on_host(&copy)));
    Ok(())
}

/// Forgets every content that is no longer in place and may hold a password of the cluster that the node leaves. The rest stays recorded,
/// because the next join does not write it again.
pub fn forget_earlier_versions(paths: &Paths) -> Result<(), Problem> {
    files::remove_tree(&copies(paths))?;
    let stays = |path: &String, it: &mut Version| {
        KERNEL_SETTINGS.contains(&path.as_str()) || read(paths, path).as_ref() == Some(it)
    };
    // A full disk must not stop a reset.
    require_install_if_unit_is_lost(paths)
        .and_then(|()| update(paths, |record| record.files.retain(stays)))
        .or_else(|_| files::remove(&record_file(paths)))
}

/// The files that depend on how the kubelet is installed and configured.
fn kubelet_setup() -> impl Iterator<Item = &'static str> {
    kubelet_unit::UNIT_FILES
        .into_iter()
        .chain([swap::UNITS_DROPIN])
}

/// The files that orders write, apart from the cluster file's `files`. HAProxy's configuration is left out: each report has its digest,
/// so it is restored at once. So are kubeadm's files, whose edits are kept.
fn fixed_paths(paths: &Paths) -> BTreeSet<String> {
    let named = [
        containerd::CONFIG,
        machine_proxy::DROP_IN,
        keepalived::CONFIG_FILE,
        keepalived::HEALTH_SCRIPT_FILE,
        haproxy::DROP_IN_FILE,
        unit::DROP_IN_FILE,
    ];
    let units =
        [keepalived::UNIT, Instance::LocalProxy.unit()].map(|it| service::unit_file(paths, it));
    let located = access::existing_files(paths)
        .into_iter()
        .chain(units)
        .chain([environment_file(paths)]);
    let named = named.into_iter().chain(KERNEL_SETTINGS);
    let named = named.chain(kubelet_setup()).map(str::to_owned);
    named.chain(located.map(|it| paths.on_host(&it))).collect()
}

fn read_all(paths: &Paths, record: &Record) -> Versions {
    let mut all = fixed_paths(paths);
    all.extend(written_files::load(paths).unwrap_or_default().into_keys());
    all.extend(record.files.keys().cloned());
    all.into_iter()
        .filter_map(|path| Some((path.clone(), read(paths, &path)?)))
        .collect()
}

fn read(paths: &Paths, path: &str) -> Option<Version> {
    let file = paths.at(path);
    Some(Version {
        text: files::read_text(&file).ok()?,
        mode: file.metadata().ok()?.mode() & 0o7777,
    })
}

fn digest(version: &Version) -> String {
    format!(
        "{:o} {}",
        version.mode,
        files::sha256(version.text.as_bytes()).unwrap_or_default()
    )
}

/// A check runs beside other orders, so the record is locked. One that cannot be parsed starts over.
fn update<T>(paths: &Paths, change: impl FnOnce(&mut Record) -> T) -> Result<T, Problem> {
    let _lock = files::lock(&paths.runtime().join("owned-files.lock"))?;
    let stored: Record = files::read_valid_json(&record_file(paths))?.unwrap_or_default();
    let mut record = stored.clone();
    let result = change(&mut record);
    if record == Record::default() {
        files::remove(&record_file(paths))?;
    } else if record != stored {
        files::write_json(&record_file(paths), &record)?;
    }
    Ok(result)
}

fn record_file(paths: &Paths) -> PathBuf {
    paths.state().join("owned-files.json")
}

fn copies(paths: &Paths) -> PathBuf {
    paths.state().join("set-aside")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::local_api_server::KEPT_MANIFEST;
    use crate::orders::testing::{context_at, write_at};
    use crate::testing::temp_root::temp_paths;

    const FILE: &str = containerd::CONFIG;

    fn order(paths: &Paths, work: impl FnOnce()) {
        begin(paths).unwrap();
        work();
        end(paths).unwrap();
    }

    #[test]
    fn a_change_by_anyone_else_is_found_and_undone_without_being_lost() {
        let (_root, paths) = &temp_paths();
        write_at(paths, kernel::SYSCTL_FILE, "not written by an order");
        order(paths, || write_at(paths, FILE, "ours"));
        assert_eq!(drift(paths).unwrap(), [(FILE.to_owned(), None)].into());

        write_at(paths, FILE, "disabled_plugins = [\"cri\"]");
        order(paths, || {});
        assert_eq!(drift(paths).unwrap()[FILE], Some(Drift::Changed));

        order(paths, || {
            drop(restore(&context_at(paths), |_| true).unwrap())
        });
        assert_eq!(files::read_text(&paths.at(FILE)).unwrap(), "ours");
        let folder = copies(paths).join("etc/containerd");
        let kept = folder.join(&files::entries(&folder).unwrap()[0]);
        assert!(files::read_text(&kept).unwrap().contains("cri"));

        files::remove(&paths.at(FILE)).unwrap();
        assert_eq!(drift(paths).unwrap()[FILE], Some(Drift::Deleted));
    }

    #[test]
    fn a_reset_forgets_the_passwords_and_not_the_files_that_stay() {
        let (_root, paths) = &temp_paths();
        order(paths, || {
            write_at(paths, kernel::SYSCTL_FILE, "settings");
            write_at(paths, haproxy::DROP_IN_FILE, "a weight");
            write_at(paths, FILE, "with hunter2");
            write_at(paths, machine_proxy::DROP_IN, "with hunter2");
        });
        write_at(paths, machine_proxy::DROP_IN, "the administrator's");
        write_at(paths, kernel::SYSCTL_FILE, "other settings");
        keep_copy(&context_at(paths), FILE).unwrap();

        order(paths, || {
            write_at(paths, FILE, "without a password");
            forget_earlier_versions(paths).unwrap();
            let record = files::read_text(&record_file(paths)).unwrap();
            assert!(!record.contains("hunter2") && !copies(paths).exists());
        });
        let expected = [
            (FILE.to_owned(), None),
            (haproxy::DROP_IN_FILE.to_owned(), None),
            (kernel::SYSCTL_FILE.to_owned(), Some(Drift::Changed)),
        ];
        assert_eq!(drift(paths).unwrap(), expected.into());
    }

    #[test]
    fn a_kubelet_that_is_set_up_anew_between_two_clusters_is_not_restored() {
        let (_root, paths) = &temp_paths();
        let [deleted, replaced, untouched] = kubelet_unit::UNIT_FILES;
        order(paths, || {
            for path in kubelet_unit::UNIT_FILES {
                write_at(paths, path, "ours");
            }
            markers::update(paths, |it| it.worker = "joined".into()).unwrap();
            markers::update(paths, |it| it.install = "done".into()).unwrap();
        });
        write_at(paths, replaced, "edited");
        order(paths, || {});
        assert_eq!(drift(paths).unwrap()[replaced], Some(Drift::Changed));

        write_at(paths, replaced, "ours");
        order(paths, || {
            forget_earlier_versions(paths).unwrap();
            markers::update(paths, markers::forget_cluster).unwrap();
        });
        write_at(paths, replaced, "the administrator's");
        order(paths, || {});
        assert_eq!(markers::load(paths).unwrap().install, "done");
        files::remove(&paths.at(deleted)).unwrap();
        notice_lost_unit(paths).unwrap();
        assert_eq!(markers::load(paths).unwrap().install, "");
        order(paths, || {});
        let restored = restore(&context_at(paths), |_| true).unwrap();
        assert_eq!(restored, [untouched]);
    }

    #[test]
    fn a_control_plane_that_rejoins_keeps_its_installation_until_it_is_reset() {
        let (_root, paths) = &temp_paths();
        let [unit, ..] = kubelet_unit::UNIT_FILES;
        order(paths, || write_at(paths, unit, "with hunter2"));
        markers::update(paths, |it| it.install = "done".into()).unwrap();
        files::testing::touch(&paths.kubernetes("tmp").join(KEPT_MANIFEST));
        files::remove(&paths.at(unit)).unwrap();
        order(paths, || {});
        assert_eq!(markers::load(paths).unwrap().install, "done");
        assert_eq!(drift(paths).unwrap()[unit], Some(Drift::Deleted));

        forget_earlier_versions(paths).unwrap();
        assert_eq!(markers::load(paths).unwrap().install, "");
        assert!(!record_file(paths).exists());
    }

    #[test]
    fn what_a_killed_order_wrote_or_removed_is_no_drift() {
        let (_root, paths) = &temp_paths();
        order(paths, || {
            [FILE, swap::UNITS_DROPIN]
                .iter()
                .for_each(|it| write_at(paths, it, "first"))
        });
        begin(paths).unwrap();
        write_at(paths, FILE, "second");
        files::remove(&paths.at(swap::UNITS_DROPIN)).unwrap();
        assert!(drift(paths).unwrap().is_empty());
        order(paths, || {});
        assert_eq!(drift(paths).unwrap(), [(FILE.to_owned(), None)].into());
    }
}
