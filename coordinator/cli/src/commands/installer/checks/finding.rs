//! What a check has found, and how equal findings become one warning.

use super::installation::Object;
use quorate_proto::v1::Problem;

#[derive(Clone, Debug, PartialEq)]
pub struct Finding {
    pub what: String,
    pub next: String,
    /// Such as `chart wiki`.
    pub owner: String,
    /// The object or image, and what is wrong with this one. It is empty if the finding is about the whole chart.
    pub subject: String,
}

impl Finding {
    pub fn of(object: &Object, what: impl Into<String>, next: impl Into<String>) -> Self {
        Finding {
            subject: format!("{} {}", object.kind, object.metadata.name),
            ..Finding::of_whole(object.owner.clone(), what, next)
        }
    }

    pub fn of_whole(owner: String, what: impl Into<String>, next: impl Into<String>) -> Self {
        Finding {
            what: what.into(),
            next: next.into(),
            owner,
            subject: String::new(),
        }
    }

    pub fn with(mut self, detail: &str) -> Self {
        self.subject = format!("{}: {detail}", self.subject);
        self
    }

    fn place(&self) -> String {
        match self.subject.is_empty() {
            true => self.owner.clone(),
            false => format!("{}, {}", self.owner, self.subject),
        }
    }
}

/// Each warning has a line for each of its places.
pub fn warnings(findings: &[Finding]) -> Vec<Problem> {
    let mut warnings = Vec::<Problem>::new();
    for finding in findings {
        let place = finding.place();
        let is_same =
            |warning: &&mut Problem| warning.what == finding.what && warning.next == finding.next;
        match warnings.iter_mut().find(is_same) {
            Some(warning) if warning.r#where.lines().any(|line| line == place) => {}
            Some(warning) => warning.r#where += &format!("\n{place}"),
            None => warnings.push(Problem {
                what: finding.what.clone(),
                r#where: place,
                next: finding.next.clone(),
                ..Problem::default()
            }),
        }
    }
    warnings
}
