//! Picks the findings that are worth a message, and says whether the absence of one proves anything.

use crate::diagnosis::{Diagnosis, Finding, Id};
use quorate_proto::entrances::LINK;
use quorate_proto::v1::{CheckName, Code, Health, Problem, Severity};
use serde::{Deserialize, Serialize};

/// The warnings that announce a failure. Any other warning that holds is advice, which may stay for good.
const ANNOUNCING: [Code; 7] = [
    Code::AptKeyExpiry,
    Code::Certificate,
    Code::DiskFilling,
    Code::HttpsExpiring,
    Code::LicenceExpiring,
    Code::SnapshotOverdue,
    Code::VolumeDiskLow,
];
/// The warnings that stay warnings, with the same code, once their date has passed.
const DATED: [Code; 3] = [Code::AptKeyExpiry, Code::Certificate, Code::LicenceExpiring];
const LOG_LEFT_OUT: &str = "its log says why; an admin can read it in the console";

/// What an incident is about. Findings with one topic are one incident, whatever their text.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Topic {
    /// It is `None` for the cluster.
    pub node: Option<String>,
    pub check: String,
    pub object: String,
    /// A warning that turns fatal is told again.
    pub is_fatal: bool,
}

impl Topic {
    pub fn of(finding: &Finding) -> Self {
        let Id { kind, node, object } = &finding.id;
        let object = match &finding.problem {
            // The subject of a volume's finding also has its code, which changes as the disk fills.
            Some(problem) if *kind == CheckName::Volumes => problem.r#where.clone(),
            // A node's certificates end together.
            _ if *kind == CheckName::Certificate => String::new(),
            _ => object.clone(),
        };
        Topic {
            node: node.as_ref().map(|it| it.0.clone()),
            check: kind.to_string(),
            object,
            is_fatal: finding.severity == Severity::Fatal,
        }
    }

    /// `NODE/NAME`, as in the lines of `check`.
    pub fn name(&self, cluster: &str) -> String {
        let place = self.node.as_deref().unwrap_or(cluster);
        match self.object.is_empty() {
            true => format!("{place}/{}", self.check),
            false => format!("{place}/{}-{}", self.check, self.object),
        }
    }

    pub(super) fn with_fatality(&self, is_fatal: bool) -> Topic {
        Topic {
            is_fatal,
            ..self.clone()
        }
    }
}

/// Whether the finding is about the application or an add-on, or about the link.
pub fn is_outage(finding: &Finding) -> bool {
    let Id { kind, object, .. } = &finding.id;
    *kind == CheckName::Addons || (*kind == CheckName::Entrance && object == LINK)
}

pub fn is_symptom(finding: &Finding) -> bool {
    // These fail with the code of whatever is in their way. `Backups` also stands for the backups of each volume.
    let is_vital = is_outage(finding) || finding.id.kind == CheckName::Backups;
    // A link that was not tried is not known to be down.
    let is_vital = is_vital && !finding.has_code(&[Code::Untried]);
    !finding.passes() && (!finding.holds() || is_vital || finding.has_code(&ANNOUNCING))
}

/// Only the words tell this, because scripts rely on one code for the time before and after the date.
pub fn has_expired(problem: &Problem) -> bool {
    DATED.iter().any(|code| problem.code == *code) && problem.what.contains(" expired")
}

/// The finding's problem as it may leave the site. The cause of a crash may quote the container's log.
pub fn outward(finding: &Finding) -> Problem {
    let problem = finding.problem.clone().unwrap_or_default();
    match problem.code == Code::CrashLoop {
        true => problem.because(LOG_LEFT_OUT),
        false => problem,
    }
}

/// Whether the diagnosis would have a symptom of this topic if the fault were still there.
pub fn is_in_sight(topic: &Topic, diagnosis: &Diagnosis) -> bool {
    let checks = || diagnosis.checks.iter();
    let mut own = checks().filter(|it| Topic::of(it).with_fatality(topic.is_fatal) == *topic);
    if let Some(finding) = own.next() {
        return finding.truth.is_some() && !finding.has_code(&[Code::Untried]);
    }
    let blinds = |it: &Finding| {
        let node = it.id.node.as_ref().map(|it| &it.0);
        let is_silent = it.id.kind == CheckName::Agent && it.severity != Severity::Ok;
        let is_concerned = topic.node.is_none() || topic.node.as_ref() == node;
        is_concerned && (is_silent || it.truth.is_none())
    };
    let has_quorum = ![Health::Unknown, Health::Unavailable].contains(&diagnosis.health);
    has_quorum && !checks().any(blinds)
}
