//! Stores a cluster file as the desired state, unless the cluster has changed since the plan was made.

use super::{installer, resolve, restore};
use crate::operations::admission::{self, Admission};
use crate::operations::refusals::{combine_for_file, outdated_plan};
use quorate_planner::model::{ActiveOperation, Balancing, Outcome};
use quorate_planner::round;
use quorate_proto::v1::{ApplyRequest, ApplyResponse, Code, Problem};
use quorate_spec::APPLICATION;
use quorate_spec::storage::{Check, Storage};
use quorate_state::{OperationKind, store_error};
use quorate_store::{Key, Kind, Prefix, Transaction};

pub async fn begin(
    admission: &Admission<'_>,
    request: &ApplyRequest,
) -> Result<ApplyResponse, Problem> {
    let plan = installer::with_files(admission, request.plan.clone().unwrap_or_default())?;
    let has_application = plan.attachments.contains_key(APPLICATION);
    let shared = admission.shared;
    let proposal = resolve::evaluate(admission, &plan)?.map_err(combine_for_file)?;
    if !proposal.refusals.is_empty() {
        return Err(combine_for_file(proposal.refusals));
    }
    let name = &proposal.record.name;
    let entry = proposal.base.as_ref();
    let wanted = proposal.record.spec.storage.as_ref();
    let before = entry.and_then(|it| it.value.spec.storage.as_ref());
    if let Some(problem) = check_storage_command(admission.caller, before, wanted) {
        return Err(problem);
    }
    let files = &proposal.record.spec.files;
    let stored = entry.map_or(&[][..], |it| &it.value.spec.files);
    if files != stored && !admission.caller.starts_with("admin/") {
        return Err(only_admin(Code::DeniedFiles, "change the files", "files")
            .because("they are written as root on the nodes"));
    }
    let backups = proposal.record.spec.backups.as_ref();
    let of_volumes = proposal.record.spec.volume_backups.as_ref();
    if (backups != entry.and_then(|it| it.value.spec.backups.as_ref())
        || of_volumes != entry.and_then(|it| it.value.spec.volume_backups.as_ref()))
        && !admission.caller.starts_with("admin/")
    {
        return Err(
            only_admin(Code::DeniedBackups, "change the backups", "backups").because(
                "their recipients can read every key of the cluster and of the coordinator",
            ),
        );
    }
    let mut source = Transaction::new().put(Key::source(name), &proposal.text);
    // A change of only the version keeps a text that the caller has not seen.
    if plan.cluster.is_empty() {
        source = source.put(Key::source_author(name), admission.caller);
        if has_application {
            source = source.put(Key::application_cluster(), name);
        }
        source = match backups.is_some() || has_application {
            true => source.put(Key::source_attachments(name), &plan.attachments),
            false => source.delete(Key::source_attachments(name)),
        };
    }
    if let Some(it) = plan.restore.filter(|_| proposal.restores) {
        let detail = format!("{name}: backup {}", it.snapshot);
        source =
            shared
                .without_work(name, source)?
                .audit(admission.caller, "restore-cluster", detail);
        if let Some(settings) = restore::notifications(shared, &it) {
            source = source.put(Key::notifications(), &settings);
        }
    }
    let revision = entry.map_or(0, |e| e.value.revision);
    let repair = proposal
        .deleted(admission)
        .await?
        .before_apply(&proposal.observation);
    if proposal.unchanged && repair.is_none() {
        let running = entry.map(|e| shared.running_operation(&e.value));
        if let Some(operation) = running.transpose()?.flatten() {
            return Ok(admission::running(operation));
        }
        let seen = &proposal.observation;
        let outcome = round::next(&seen.facts, &seen.desired, seen.now).outcome;
        if outcome == Outcome::Settled && !proposal.record.awaits_apply() {
            let stored = |key| shared.store.read::<String>(&key).map_err(store_error);
            // The comments, the author or an application's version may be new, or an earlier release has applied the file.
            if has_application
                || stored(Key::source(name))?.as_ref() != Some(&proposal.text)
                || stored(Key::source_author(name))?.as_deref() != Some(admission.caller)
            {
                shared.commit(source).await?;
            }
            return Ok(admission::nothing_to_do());
        }
    }
    if request.expected_revision != revision {
        let problem = outdated_plan(name, revision, request.expected_revision);
        return Err(problem.next("review quorate plan -f FILE, then apply again"));
    }
    // Discard the findings of earlier attempts, so that the preflight checks run again.
    let transaction = source.delete_all(Prefix::under(Kind::Finding, &[name]));
    let kind = OperationKind::Apply;
    let expected = entry.map(|e| e.revision);
    let mut record = proposal.record;
    // An operation without a conflict is superseded.
    record.active.clear();
    record.may_replace_traefik = true;
    if let Some(repair) = repair {
        record.active.set(ActiveOperation::Repair(repair));
    }
    let desired = &proposal.observation.desired;
    record.endpoint.balancer_unverified =
        desired.balancing == Balancing::External || desired.virtual_ip.is_some();
    admission.begin(kind, record, expected, transaction).await
}

fn only_admin(code: Code, action: &str, field: &str) -> Problem {
    Problem::new(code, format!("only an admin may {action}"))
        .at(format!("cluster file, {field}"))
        .next("ask an admin to apply the file once")
}

/// The storage check command runs as root on a control plane, so only an admin may set or change it.
pub fn check_storage_command(
    caller: &str,
    before: Option<&Storage>,
    wanted: Option<&Storage>,
) -> Option<Problem> {
    let commands = |it: Option<&Storage>| match it.map(|it| &it.check) {
        Some(Check::Command(words)) => Some(words.clone()),
        Some(Check::RookCeph(_)) | None => None,
    };
    let before = commands(before);
    let wanted = commands(wanted);
    let admin = caller.starts_with("admin/");
    (wanted.is_some() && wanted != before && !admin).then(|| {
        let action = "set the storage check command";
        only_admin(Code::DeniedStorageCommand, action, "storage.check.command")
            .because("it runs as root on control planes")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_admin_sets_the_command() {
        let command = |word: &str| Storage {
            check: Check::Command(vec![word.to_owned()]),
            seconds: 30,
        };
        let rook = Storage {
            check: Check::RookCeph("rook-ceph".into()),
            seconds: 30,
        };
        let a = command("/a");
        let b = command("/b");
        for (caller, before, wanted, denies) in [
            ("admin/eve", None, Some(&a), false),
            ("operator/bob", None, Some(&a), true),
            ("operator/bob", Some(&a), Some(&a), false),
            ("operator/bob", Some(&a), Some(&b), true),
            ("operator/bob", Some(&rook), Some(&a), true),
            ("operator/bob", Some(&a), None, false),
            ("operator/bob", None, Some(&rook), false),
            ("operator/admin/", None, Some(&a), true),
        ] {
            let problem = check_storage_command(caller, before, wanted);
            assert_eq!(problem.is_some(), denies, "{caller} {before:?} {wanted:?}");
        }
    }
}
