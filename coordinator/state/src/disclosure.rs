//! Keeps an application's own words from everyone but an admin.
//!
//! When its add-ons fail, the cause quotes a pod's log or Helm, which may print anything that the application was given. That cause is
//! stored only in the operation's history. Records and events, which every role reads, say where it is.

use super::kind::OperationKind;
use super::records::OperationRecord;
use quorate_planner::model::{StepFailure, StepKind};
use quorate_proto::mask::Secrets;
use quorate_proto::problem::LOG_WITHHELD;
use quorate_proto::v1::{Code, Finding, Problem};
use quorate_store::{Key, Store};

const FOR_ADMINS: &str =
    "only an admin sees it, in the application's status or in the operation's steps";

/// If the store cannot tell, it has one.
pub fn has_application(store: &Store, cluster: &str) -> bool {
    match store.read::<String>(&Key::application_cluster()) {
        Ok(name) => name.as_deref() == Some(cluster),
        Err(_) => true,
    }
}

pub fn withheld(problem: Problem) -> Problem {
    match problem.cause.is_empty() {
        true => problem,
        false => problem.because(FOR_ADMINS),
    }
}

/// The record as every role may see it. Up to 0.4.0, it was stored with the causes of the add-ons' failures.
pub fn public(store: &Store, mut operation: OperationRecord) -> OperationRecord {
    if operation.failures.is_empty() || !has_application(store, &operation.cluster) {
        return operation;
    }
    let is_repair = operation.kind == OperationKind::Repair;
    let is_of_addons = |failure: &&mut StepFailure| {
        failure.kind == StepKind::ApplyManifests
            || (is_repair && failure.last_error.contains("crash loop"))
    };
    for failure in operation.failures.iter_mut().filter(is_of_addons) {
        let Some(withheld) = without_cause(&failure.last_error) else {
            continue;
        };
        if let Some(problem) = &mut operation.problem {
            problem.cause = problem.cause.replace(&failure.last_error, &withheld);
        }
        failure.last_error = withheld;
    }
    operation
}

/// `None` if the printed problem has no cause.
fn without_cause(printed: &str) -> Option<String> {
    const CAUSE: &str = "\n  cause: ";
    const NEXT: &str = "\n  next:  ";
    let (what, rest) = printed.split_once(CAUSE)?;
    let next = rest.rfind(NEXT).map_or("", |at| &rest[at..]);
    Some(format!("{what}{CAUSE}{FOR_ADMINS}{next}"))
}

/// Replaces the advice for an add-on or the link, because an application's customer has neither kubectl nor a cluster file.
pub fn advise_customer(problem: &mut Problem) {
    const CORRECT: &str =
        "if a setting is the cause, correct it; otherwise send the vendor a support bundle";
    let is = |codes: &[Code]| codes.iter().any(|code| problem.code == *code);
    let next = if is(&[Code::CrashLoop]) {
        format!("an admin sees its exit code and last lines on the application's page; {CORRECT}")
    } else if is(&[
        Code::PodCannotStart,
        Code::PodRefused,
        Code::RolloutIncomplete,
        Code::EntranceNoPods,
    ]) {
        format!("the application's page shows its workloads; {CORRECT}")
    } else if is(&[Code::EntranceNoRoute]) {
        "set the application's host name to this one".to_owned()
    } else if problem.next.contains("cluster file again") {
        CORRECT.to_owned()
    } else if is(&[Code::AddonMissing, Code::ObjectMissing]) {
        "quorate repair Addons".to_owned()
    } else if is(&[Code::AddonPending]) {
        "wait for the change of the application, or try it again if it has failed".to_owned()
    } else {
        return;
    };
    problem.next = next;
}

/// Masks the secrets in what a control plane reports about an add-on. The control plane has the secrets only while it applies them.
pub fn mask_finding(secrets: &Secrets, finding: &mut Finding) {
    let Some(problem) = finding.problem.as_mut().filter(|_| !secrets.is_empty()) else {
        return;
    };
    secrets.mask_problem(problem);
    problem.cause = match problem.code == Code::CrashLoop {
        true => LOG_WITHHELD.to_owned(),
        false => secrets.mask_output(&problem.cause),
    };
}
