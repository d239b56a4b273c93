//! Builds the result of an order, and formats it for the logs of the agent and the coordinator.

use crate::action::APPLY_MANIFESTS;
use crate::v1::{OrderResult, OrderStatus, Problem};

/// The longest reason in a log line, in characters.
const MAX_REASON: usize = 600;

impl OrderResult {
    pub fn unsuccessful(id: &str, status: OrderStatus, problem: Problem) -> Self {
        OrderResult {
            id: id.to_owned(),
            status: status.into(),
            problem: Some(problem),
            ..OrderResult::default()
        }
    }

    /// The texts that may quote another program.
    pub fn texts_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let findings = self.findings.iter_mut();
        let problems = findings.filter_map(|finding| finding.problem.as_mut());
        problems
            .chain(&mut self.problem)
            .flat_map(|problem| [&mut problem.what, &mut problem.r#where, &mut problem.cause])
            .chain(&mut self.log_tail)
    }

    pub fn outcome(&self) -> &'static str {
        match self.status() {
            OrderStatus::Unspecified => "unknown",
            OrderStatus::Succeeded => "succeeded",
            OrderStatus::Failed => "failed",
            OrderStatus::Refused => "refused",
            OrderStatus::Interrupted => "interrupted",
        }
    }
}

impl Problem {
    /// The reason why an order of this kind has failed. That of the add-ons lacks its cause, which may quote an application's log.
    pub fn reason_of_order(&self, kind: &str) -> String {
        match kind == APPLY_MANIFESTS {
            true => self.clone().because("").reason(),
            false => self.reason(),
        }
    }

    /// The code, the failure and its cause in one bounded line.
    pub fn reason(&self) -> String {
        let mut text = format!("{}: {}", self.code, self.what);
        if !self.cause.is_empty() {
            text = format!("{text}: {}", self.cause);
        }
        let words: Vec<&str> = text.split_whitespace().collect();
        words.join(" ").chars().take(MAX_REASON).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_is_one_bounded_line() {
        let problem = Problem::unlisted("crash", "etcd exited").because("first\n  second");
        assert_eq!(problem.reason(), "crash: etcd exited: first second");
        assert_eq!(
            problem.reason_of_order(APPLY_MANIFESTS),
            "crash: etcd exited"
        );
        let long = problem.because("ü".repeat(5_000)).reason();
        assert_eq!(long.chars().count(), MAX_REASON);
    }
}
