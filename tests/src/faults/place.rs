//! The cases of the fault matrix: which fault hits which operation, and when.

use super::distribution::Distribution;
use super::operation::Operation;
use super::strike::{Span, Strike};
use super::transitions;
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    pub strike: Strike,
    pub operation: Operation,
    pub moment: Moment,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// When an agent has journaled the operation's n-th order of this kind. That node is the fault's target.
    Order(&'static str, usize),
    /// At a daemon's n-th write, counted from 1, and repeatedly after that.
    Write(usize),
    Throughout,
}

impl Place {
    pub fn new(strike: Strike, operation: Operation, moment: Moment) -> Self {
        Place {
            strike,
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
    pub fn all(distribution: Distribution) -> Vec<Place> {
        let mut all = Vec::new();
        for strike in Strike::ALL {
            for operation in Operation::ALL {
                let moments = moments(strike, &operation.steps(distribution)).into_iter();
                all.extend(
                    moments
                        .map(|it| Place::new(strike, operation, it))
                        .enumerate(),
                );
            }
        }
        all.sort_by_key(|(turn, _)| *turn);
        all.into_iter().map(|(_, place)| place).collect()
    }
}

fn moments(strike: Strike, steps: &[Moment]) -> Vec<Moment> {
    match strike.span() {
        Span::EachStep => steps.to_vec(),
        Span::OneStep => steps[..1].to_vec(),
        Span::EachWrite => (1..=transitions::LIFE).map(Moment::Write).collect(),
        Span::SomeWrites => vec![Moment::Write(transitions::LIFE / 2)],
        Span::Throughout => vec![Moment::Throughout],
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Moment::Order(kind, 1) => f.write_str(kind),
            Moment::Order(kind, number) => write!(f, "{kind} {number}"),
            Moment::Write(number) => write!(f, "from write {number}"),
            Moment::Throughout => f.write_str("throughout"),
        }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (fault, operation) = (self.strike.name(), self.operation.name());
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
        let all = Place::all(Distribution::Kubeadm);
        let names: BTreeSet<String> = all.iter().map(Place::to_string).collect();
        assert_eq!(names.len(), all.len());
    }
}
