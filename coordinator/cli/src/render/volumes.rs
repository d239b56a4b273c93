//! The output of `quorate volume`.

use super::Show;
use super::plan::Outline;
use quorate_planner::history::age::Observer;
use quorate_planner::history::{History, Point};
use quorate_proto::v1::{
    BackUpVolumesResponse, ListVolumesResponse, PlanSwitchResponse, Problem, SharedClaim,
    VolumeBackup, VolumeLine,
};
use quorate_state::backups::volume_backup;
use quorate_text::units::{bytes, rfc3339};
use quorate_text::{Cell, Style, Table, clean, one_line};
use serde::Serialize;
use std::collections::BTreeSet;

/// The backups of volumes at a location, newest first.
#[derive(Serialize)]
pub struct StoredBackups {
    pub backups: Vec<VolumeBackup>,
}

impl StoredBackups {
    /// Each copy is listed once, however many points share it.
    pub fn of(history: &History) -> Self {
        let mut seen = BTreeSet::new();
        let all = history.newest_first().into_iter().flat_map(Point::data);
        let copies = all.filter(|(claim, data)| seen.insert((&claim.uid, &data.id)));
        let backups = copies.map(|(claim, data)| volume_backup(claim, data, Observer::OUTSIDER));
        StoredBackups {
            backups: backups.collect(),
        }
    }
}

impl Show for ListVolumesResponse {
    fn table(&self, style: &Style) -> String {
        if self.volumes.is_empty() && !self.unknown.is_empty() {
            return String::new();
        }
        let has_several = self
            .volumes
            .windows(2)
            .any(|pair| pair[0].cluster != pair[1].cluster);
        // A claim's replaced data would look like its deletion here.
        let is_replaced = |line: &VolumeLine| {
            let mut kept = self.kept.iter();
            kept.any(|it| it.has_claim() && it.node == line.node && it.path == line.path)
        };
        let lines = Vec::from_iter(self.volumes.iter().filter(|line| !is_replaced(line)));
        let has_kept = lines.iter().any(|it| it.kept_until_unix_ms != 0);
        let unless_zero = |value: i64, show: &dyn Fn(i64) -> String| {
            if value == 0 {
                String::new()
            } else {
                show(value)
            }
        };
        let mut table = Table::of(lines);
        if has_several {
            table = table.column("CLUSTER", |line| &line.cluster);
        }
        table = table
            .column("CLAIM", |line| &line.claim)
            .column("STATE", |line| Cell::state(&line.state))
            .column("NODE", |line| &line.node)
            .column("USED", |line| {
                line.used_bytes.map(bytes).unwrap_or_default()
            })
            .column("REQUESTED", |line| {
                Some(line.requested_bytes)
                    .filter(|it| *it > 0)
                    .map(bytes)
                    .unwrap_or_default()
            })
            .column("BACKUP", |line| {
                line.newest_backup
                    .as_ref()
                    .filter(|it| it.taken_unix_ms != 0)
                    .map(|it| style.when(it.taken_unix_ms))
                    .unwrap_or_default()
            });
        if has_kept {
            table = table.column("KEPT UNTIL", |line| {
                unless_zero(line.kept_until_unix_ms, &rfc3339)
            });
        }
        let table = table
            .wide("CLASS", |line| &line.storage_class)
            .wide("WORKLOADS", |line| line.workloads.join(", "))
            .wide("LOCAL COPIES", |line| {
                Vec::from_iter(line.copies.iter().map(|copy| copy.id.as_str())).join(" ")
            })
            .wide("PATH", |line| &line.path)
            .render_or("No volume claims.", style);
        let problems = Vec::from_iter(
            self.volumes
                .iter()
                .flat_map(|line: &VolumeLine| line.problems.clone()),
        );
        table + &super::kept::section(&self.kept, style) + &below(&problems)
    }

    fn names(&self) -> Vec<String> {
        self.volumes.iter().map(|line| line.claim.clone()).collect()
    }
}

/// Each problem with its cause and its next steps.
pub fn explained(problems: &[Problem]) -> String {
    let text = |problem: &Problem| {
        let details = problem.cause.lines().chain(problem.next.lines());
        let details = details.map(|line| format!("  {}\n", one_line(line)));
        format!(
            "{}\n{}",
            one_line(&problem.what),
            String::from_iter(details)
        )
    };
    problems.iter().map(text).collect()
}

/// One line for each claim.
pub fn shared(claims: &[SharedClaim]) -> String {
    let line = |it: &SharedClaim| {
        let (claim, node) = (one_line(&it.claim), one_line(&it.node));
        format!("All pods that share {claim} run on {node}, which has its data.\n")
    };
    claims.iter().map(line).collect()
}

fn below(problems: &[Problem]) -> String {
    match problems.is_empty() {
        true => String::new(),
        false => format!("\n{}", explained(problems)),
    }
}

fn consistency(backup: &VolumeBackup) -> String {
    let pause = match backup.paused_ms {
        0 => String::new(),
        ms => format!(" for {:.1} s", ms as f64 / 1_000.0),
    };
    let apart = if backup.apart { ", apart" } else { "" };
    format!("{}{pause}{apart}", backup.consistency)
}

pub(super) fn backups(backups: &[VolumeBackup], if_none: &str, style: &Style) -> String {
    let legend = match backups.iter().any(|it| it.apart) {
        true => "A backup that is apart is of another instant than the rest of its application.\n",
        false => "",
    };
    Table::of(backups)
        .column("CLAIM", |it| &it.claim)
        .column("ID", |it| &it.id)
        .column("CREATED", |it| style.when(it.taken_unix_ms))
        .column("SIZE", |it| bytes(it.bytes))
        .column("SENT", |it| bytes(it.sent_bytes))
        .column("CONSISTENCY", consistency)
        .wide("CREATED AT", |it| rfc3339(it.taken_unix_ms))
        .render_or(if_none, style)
        + legend
}

impl Show for BackUpVolumesResponse {
    fn table(&self, style: &Style) -> String {
        backups(&self.backups, "No volume was backed up.", style) + &below(&self.left_out)
    }

    fn names(&self) -> Vec<String> {
        self.backups.iter().map(|it| it.id.clone()).collect()
    }
}

impl Show for StoredBackups {
    fn table(&self, style: &Style) -> String {
        backups(
            &self.backups,
            "No backups of volumes at this location.",
            style,
        )
    }

    fn names(&self) -> Vec<String> {
        self.backups.iter().map(|it| it.id.clone()).collect()
    }
}

impl Show for PlanSwitchResponse {
    fn table(&self, style: &Style) -> String {
        let volumes = Table::of(&self.volumes)
            .column("CLAIM", |it| &it.claim)
            .column("NODE", |it| &it.node)
            .optional("LOCAL COPY", |it| &it.copy);
        let heading = match self.volumes.is_empty() {
            true => String::new(),
            false => format!(
                "Plan to give volumes of {} other data\n\n{}",
                clean(&self.cluster),
                volumes.render(style)
            ),
        };
        Outline {
            heading,
            ..Outline::of(&[], &self.warnings, &self.refusals)
        }
        .text(style)
    }

    fn names(&self) -> Vec<String> {
        self.volumes.iter().map(|it| it.claim.clone()).collect()
    }
}
