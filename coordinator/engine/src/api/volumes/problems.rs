//! What is wrong with a cluster's volumes and their backups (pure).

use super::lines::Volumes;
use super::room;
use quorate_planner::backups::{self, LeftOut};
use quorate_planner::health::volumes::has_left;
use quorate_planner::model::{Claim, ClaimPhase, VolumeSource};
use quorate_proto::v1::{CheckName, Code, Finding, Problem, VolumeLine, VolumeState};
use quorate_proto::volumes::is_fatal;
use quorate_text::names::named;
use quorate_text::units::duration;
use std::time::Duration;

pub fn lines_with_problems(volumes: &Volumes<'_>) -> Vec<VolumeLine> {
    let mut lines = volumes.lines();
    for (line, claim) in lines.iter_mut().zip(volumes.cx.facts.volumes.claims()) {
        line.problems = of_claim(volumes, claim);
    }
    lines
}

/// The problems of all claims, with the fatal ones first.
pub fn all(volumes: &Volumes<'_>, has_application: bool) -> Vec<Problem> {
    let claims = volumes.cx.facts.volumes.claims().iter();
    let mut problems = Vec::from_iter(claims.flat_map(|claim| of_claim(volumes, claim)));
    problems.extend(without_backups(volumes, has_application));
    problems.sort_by_key(|problem| !is_fatal(problem));
    problems
}

/// Missing data and a full volume degrade the cluster. The rest are warnings.
pub fn finding(problem: Problem) -> Finding {
    let name = CheckName::Volumes.of(format!("{}-{}", problem.r#where, problem.code));
    let is_fatal = is_fatal(&problem);
    problem.fatal_if(is_fatal, name)
}

pub fn left_out(claim: &Claim, why: &LeftOut) -> Problem {
    let next = match why {
        LeftOut::Missing => "quorate volume list".to_owned(),
        LeftOut::Elsewhere
        | LeftOut::Block
        | LeftOut::Excluded
        | LeftOut::Unmounted
        | LeftOut::OnSeveralNodes
        | LeftOut::ContainsRoot => {
            "if you need its data after a loss, back it up by other means".to_owned()
        }
    };
    let what = format!("{} is left out of the backups: {why}", claim.name);
    Problem::new(Code::VolumeBackupLeftOut, what)
        .at(&claim.name)
        .next(next)
}

fn of_claim(volumes: &Volumes<'_>, claim: &Claim) -> Vec<Problem> {
    let problems = match volumes.state(claim) {
        VolumeState::Missing => vec![Some(missing(volumes, claim))],
        VolumeState::Pending => vec![unserved(volumes, claim)],
        VolumeState::Bound => vec![
            room::of_disk(volumes, claim),
            room::outgrown(volumes, claim),
            of_backups(volumes, claim),
        ],
        VolumeState::Deleted | VolumeState::Retained => vec![room::of_disk(volumes, claim)],
        VolumeState::Held | VolumeState::Unclaimed => Vec::new(),
    };
    problems
        .into_iter()
        .flatten()
        .map(|problem| problem.at(&claim.name))
        .collect()
}

fn missing(volumes: &Volumes<'_>, claim: &Claim) -> Problem {
    let cause = match &claim.node {
        _ if claim.awaits_restore() => {
            "the cluster was restored from a backup that does not have it".to_owned()
        }
        Some(node) if has_left(volumes.cx, node) => {
            format!("it is on {node}, which has left the cluster")
        }
        Some(node) => {
            format!("{node} does not have its directory; if a disk is not mounted there, mount it")
        }
        None => String::new(),
    };
    let name = &claim.name;
    let cluster = &volumes.record.name;
    let location = volumes
        .record
        .spec
        .backups
        .as_ref()
        .map(|it| it.location.to_string());
    let location = location.as_deref().unwrap_or("LOCATION");
    let effect = match claim.hold.as_ref().is_some_and(|hold| !hold.stopped) {
        true => "and its pods may run without it, because something has created its volume again",
        false => "so its pods wait",
    };
    Problem::new(Code::VolumeMissing, format!("the data of {name} is missing, {effect}"))
        .because(cause)
        .next(format!(
            "from a backup: quorate volume restore {name} --cluster {cluster} --from {location} --identity KEY\n\
             to start without the data: quorate volume accept-empty {name} --cluster {cluster}"
        ))
}

fn unserved(volumes: &Volumes<'_>, claim: &Claim) -> Option<Problem> {
    let cx = volumes.cx;
    let name = &claim.name;
    let unserved = |why: &str| {
        Problem::new(
            Code::VolumeUnserved,
            format!("{name} gets no volume: {why}"),
        )
    };
    if let Some(why) = &claim.refusal {
        Some(unserved(why).next("change the claim, or give it another storage class"))
    } else {
        let has_no_class =
            claim.storage_class.is_empty() && !cx.facts.volumes.listing.known()?.has_other_default;
        (!cx.desired.volumes.has_class && (has_no_class || claim.phase == ClaimPhase::Scheduled))
            .then(|| {
                unserved("the cluster has no storage class that serves it")
                    .next("set `storage: {local: {}}` in the cluster file, and apply it")
            })
    }
}

/// One problem for all claims of a cluster that has no `backups`.
fn without_backups(volumes: &Volumes<'_>, has_application: bool) -> Option<Problem> {
    let record = volumes.record;
    let on_disks = backups::bound(volumes.cx).filter(|it| it.source != VolumeSource::Elsewhere);
    let names = Vec::from_iter(on_disks.map(|claim| &claim.name));
    let applies = record.spec.backups.is_none() && !record.is_rehearsal() && !names.is_empty();
    applies.then(|| {
        let what = format!("the data of {} has no backup", named(&names));
        Problem::new(Code::VolumeBackupsOff, what)
            .at(&record.name)
            .because("it is on the nodes' disks, and is lost with them")
            .next(match has_application {
                true => "set up backups in the console, or see: quorate application backups --help",
                false => "add the section `backups` to the cluster file: man quorate-backups",
            })
    })
}

fn of_backups(volumes: &Volumes<'_>, claim: &Claim) -> Option<Problem> {
    let spec = &volumes.record.spec;
    let known = volumes.backups;
    let name = &claim.name;
    if spec.backups.is_none() || volumes.record.is_rehearsal() {
        return None;
    }
    if let Err(why) = backups::source(volumes.cx, claim, volumes.mounts.as_ref()?) {
        return Some(left_out(claim, &why));
    }
    let Some(schedule) = spec.volume_schedule() else {
        let what =
            format!("{name} is left out of the backups: the cluster file has `volumes: false`");
        return Some(
            Problem::new(Code::VolumeBackupLeftOut, what)
                .next("remove that field from the section `backups`, and apply the file"),
        );
    };
    if let Some(failure) = known.report.failures.claims.get(&claim.uid) {
        return Some(failure.clone());
    }
    let what = match known.newest_of(&claim.uid).map(|it| it.taken_unix_ms) {
        None if known.report.history.is_none() => {
            format!("the backups of {name} are unknown, because their location has not been read")
        }
        None => format!("{name} has no backup yet"),
        Some(0) => format!("the age of the backup of {name} is unknown, because a clock was wrong"),
        Some(taken_ms) => {
            let age_ms = volumes.cx.now.0.saturating_sub(taken_ms.unsigned_abs());
            let is_stale = age_ms > schedule.stale_after_ms();
            let age = duration(Duration::from_millis(age_ms));
            is_stale.then(|| format!("the newest backup of {name} is {age} old"))?
        }
    };
    let next = format!(
        "quorate volume backup {name} --cluster {}",
        volumes.record.name
    );
    Some(Problem::new(Code::VolumeBackupStale, what).next(next))
}
