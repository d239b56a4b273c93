//! A finding, and its form on the wire.

use crate::model::NodeName;
use quorate_proto::part::Part;
use quorate_proto::v1::{
    self, Category, CheckLine, CheckName, Code, Problem, Reason, RepairKind, Severity,
};

/// The kind and the subject of a finding. They stay the same while its fault lasts, whereas its text may change.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Id {
    pub kind: CheckName,
    /// It is `None` for the cluster.
    pub node: Option<NodeName>,
    /// The port, file, volume or other object, if the kind has several.
    pub object: String,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Finding {
    pub id: Id,
    pub severity: Severity,
    /// Whether the condition is true, or `None` if that is unknown. A warning may be any of the three.
    pub truth: Option<bool>,
    /// What was seen, its likely cause, and the next step for a person.
    pub problem: Option<Problem>,
    pub reason: Option<Reason>,
    /// The next step that quorate can take. The command line names its command, and the console has a button.
    pub repair: Option<RepairKind>,
    /// The finding of which this one is a consequence.
    pub caused_by: Option<Id>,
}

impl Id {
    fn name(&self) -> String {
        match self.object.is_empty() || self.kind.is_told_apart_by_place() {
            true => self.kind.to_string(),
            false => format!("{}-{}", self.kind, self.object),
        }
    }

    fn place<'a>(&'a self, cluster: &'a str) -> &'a str {
        self.node.as_ref().map_or(cluster, |node| &node.0)
    }
}

impl Finding {
    /// A name that this release lacks becomes the object of the kind `Check`, so that its finding still counts.
    pub fn new(node: Option<NodeName>, found: v1::Finding) -> Self {
        let (kind, object) = found.name.split_once('-').unwrap_or((&found.name, ""));
        let (kind, object) = match (kind.parse::<CheckName>(), &found.problem) {
            (Err(_), _) => (CheckName::Check, found.name.clone()),
            (Ok(kind), Some(problem)) if node.is_none() && kind.is_told_apart_by_place() => {
                (kind, problem.r#where.clone())
            }
            (Ok(kind), _) => (kind, object.to_owned()),
        };
        Finding {
            id: Id { kind, node, object },
            severity: found.severity(),
            truth: found.truth(),
            reason: found.reason(),
            repair: found.repair(),
            problem: found.problem,
            caused_by: None,
        }
    }

    pub fn holds(&self) -> bool {
        self.truth == Some(true)
    }

    /// Whether it holds without a warning.
    pub fn passes(&self) -> bool {
        matches!(self.severity, Severity::Ok | Severity::Ignored)
    }

    pub fn is_notice(&self) -> bool {
        self.id.kind.part() == Part::Notice
    }

    pub fn has_code(&self, codes: &[Code]) -> bool {
        self.problem.as_ref().is_some_and(|it| it.is_one_of(codes))
    }

    pub fn to_wire(&self) -> v1::Finding {
        let found = v1::Finding {
            name: self.id.name(),
            severity: self.severity.into(),
            problem: self.problem.clone(),
            repair: String::from_iter(self.repair.map(<&str>::from)),
            reason: String::new(),
        };
        found.with_reason(self.reason)
    }

    pub fn to_line(&self, cluster: &str) -> CheckLine {
        let category = match self.id.node {
            Some(_) => Category::Node,
            None => Category::Cluster,
        };
        let key = |id: &Id| format!("{}/{}", id.place(cluster), id.name());
        CheckLine {
            caused_by: self.caused_by.as_ref().map(key).unwrap_or_default(),
            ..CheckLine::new(category, self.id.place(cluster), self.to_wire())
        }
    }
}

impl From<&CheckLine> for Finding {
    fn from(line: &CheckLine) -> Self {
        let node = line.is_of_node().then(|| NodeName(line.node.clone()));
        Finding::new(node, line.finding.clone().unwrap_or_default())
    }
}
