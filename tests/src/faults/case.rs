//! The cases of the fault matrix: which fault hits which operation, and when.

use super::crash_loop;
use super::distribution::Distribution;
use super::inject::{Fault, Span};
pub use super::operation::Moment;
use super::operation::Operation;
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Case {
    pub fault: Fault,
    pub operation: Operation,
    pub moment: Moment,
}

impl Case {
    pub fn new(fault: Fault, operation: Operation, moment: Moment) -> Self {
        Case {
            fault,
            operation,
            moment,
        }
    }

    /// Whether the case's name contains `words`, or one of its alternatives separated by `|`.
    pub fn is_named(&self, words: &str) -> bool {
        let name = self.to_string();
        words.split('|').any(|it| name.contains(it))
    }

    /// All cases. Every fault and operation appears once before any appears twice, so that a shortened run still covers
    /// all.
    pub fn all(distribution: Distribution) -> Vec<Case> {
        let mut all = Vec::new();
        for fault in Fault::ALL {
            for operation in Operation::ALL {
                let moments = moments(fault, &operation.steps(distribution)).into_iter();
                all.extend(
                    moments
                        .map(|it| Case::new(fault, operation, it))
                        .enumerate(),
                );
            }
        }
        all.sort_by_key(|(turn, _)| *turn);
        all.into_iter().map(|(_, case)| case).collect()
    }
}

fn moments(fault: Fault, steps: &[Moment]) -> Vec<Moment> {
    if steps.is_empty() {
        return Vec::new();
    }
    match fault.span() {
        Span::EachStep => steps.to_vec(),
        Span::OneStep => steps[..1].to_vec(),
        Span::EachWrite => (1..=crash_loop::KILL_INTERVAL).map(Moment::Write).collect(),
        Span::SomeWrites => vec![Moment::Write(crash_loop::KILL_INTERVAL / 2)],
        Span::Throughout => vec![Moment::Throughout],
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (fault, operation) = (self.fault.name(), self.operation.name());
        write!(f, "{fault}: {operation}: {}", self.moment)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// `--resume` identifies rows by their names.
    #[test]
    fn case_names_are_unique() {
        let all = Case::all(Distribution::Kubeadm);
        let names: BTreeSet<String> = all.iter().map(Case::to_string).collect();
        assert_eq!(names.len(), all.len());
    }
}
